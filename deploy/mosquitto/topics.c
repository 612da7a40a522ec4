/* Decides about topics. The client's lease decides about messages. A node decides about subscriptions, and where no
 * lease does. */

#include "leases.h"
#include "matcher.h"

/* How long the plugin may take to disconnect a client whose login has expired. */
#define EXPIRY_MARGIN_MS 1000
/* Some denials of a list go to a node: one of each client in this interval, and so many publications and deliveries of
 * all clients. */
#define REPORT_INTERVAL_MS 1000
#define MAX_REPORTS 20
/* This part of the budget is kept for the first denied topics of clients, so that clients that keep trying cannot hide
 * them. */
#define RESERVED_REPORTS 10
/* A rule source has failed. The node works, so the plugin refuses this one access and does not remember that. */
#define UNDECIDED_BY_SOURCE (-100)

#define CACHE_SLOTS 65536

struct cached_decision {
    unsigned char request_hash[SHA256_DIGEST_LENGTH];
    uint64_t login;
    /* The revision of the client's lease. A newer lease can mean other rights. */
    double revision;
    int64_t expires_at;
    int result;
};

/* Limits the denials that go to a node although a list has decided. */
struct report_budget {
    int left;
    int64_t refill_at;
};

struct topics {
    struct cached_decision cache[CACHE_SLOTS];
    struct report_budget publication_reports;
    struct report_budget delivery_reports;
    /* Whether Mosquitto has asked about the sender of a retained message. By default it does not, despite its manual.
     */
    bool checks_retain_source;
    int64_t next_warning;
};

struct question {
    const struct mosquitto_evt_acl_check *event;
    /* NULL if the client has no connection. Mosquitto then asks about its will, its queue or its retained messages. */
    struct client *client;
    /* NULL if no lease applies. */
    struct lease *lease;
    /* The rules of an expired token still apply. */
    bool is_offline;
    int64_t asked_at;
};

bool start_topics(struct plugin *plugin) {
    plugin->topics = calloc(1, sizeof *plugin->topics);
    return plugin->topics != NULL;
}

/* Leases */

/* Whether a node has confirmed the list within `max_age_ms`. */
static bool has_list(const struct plugin *plugin, const struct lease *lease, int64_t now, int64_t max_age_ms) {
    return lease && lease->list && now < lease->expires_at
        && now < last_confirmation(plugin->leases, lease) + max_age_ms;
}

static double revision_of(const struct lease *lease) {
    return lease ? lease->revision : 0;
}

static enum verdict match_list(const struct question *question) {
    const struct mosquitto_evt_acl_check *event = question->event;
    if (event->access == MOSQ_ACL_SUBSCRIBE) {
        return ASK_NODE;
    }
    struct message message = {
        .topic = event->topic,
        .is_delivery = event->access == MOSQ_ACL_READ,
        .qos = event->qos,
        .retain = event->retain,
    };
    return match_message(question->lease->list->text, &message);
}

static enum verdict ask_list(
    const struct plugin *plugin, const struct question *question, int64_t now, int64_t max_age_ms
) {
    return has_list(plugin, question->lease, now, max_age_ms) ? match_list(question) : ASK_NODE;
}

static int result_of_verdict(enum verdict verdict) {
    return verdict == ALLOW ? MOSQ_ERR_SUCCESS : MOSQ_ERR_ACL_DENIED;
}

static struct lease *find_lease(struct plugin *plugin, const struct question *question) {
    struct client_names names = names_of(question->event->client);
    if (question->client) {
        return lease_of_client(plugin, question->client, names);
    }
    if (question->event->access == MOSQ_ACL_SUBSCRIBE) {
        return NULL;
    }
    struct lease *lease = offline_lease(plugin, names);
    bool is_will = question->event->access == MOSQ_ACL_WRITE && *names.address;
    if (lease && !is_will) {
        lease->is_kept = true;
    }
    if (question->event->access == MOSQ_ACL_WRITE && !is_will) {
        plugin->topics->checks_retain_source = true;
    }
    return lease;
}

/* Nodes */

/* Returns NULL if memory is short. */
static char *print_question(struct plugin *plugin, const struct question *question, bool wants_lease) {
    const struct mosquitto_evt_acl_check *event = question->event;
    bool is_subscription = event->access == MOSQ_ACL_SUBSCRIBE;
    cJSON *request = new_request(plugin, names_of(event->client));
    add_text(request, "action", event->access == MOSQ_ACL_READ ? "receive" : is_subscription ? "subscribe" : "publish");
    add_text(request, "topic", event->topic);
    if (question->client) {
        add_text(request, "session", text_of(question->client->names, "session"));
    }
    cJSON_AddNumberToObject(request, "qos", event->qos);
    cJSON_AddBoolToObject(request, "retain", event->retain);
    if (is_subscription && plugin->options.filter_subscriptions) {
        cJSON_AddTrueToObject(request, "filters_deliveries");
    }
    if (question->is_offline) {
        cJSON_AddTrueToObject(request, "is_offline");
    }
    if (wants_lease) {
        cJSON_AddTrueToObject(request, "wants_lease");
    }
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(plugin->options.timeout_ms * 3 / 4));
    char *body = cJSON_PrintUnformatted(request);
    cJSON_Delete(request);
    return body;
}

/* Returns MOSQ_ERR_UNKNOWN if no node has decided, or UNDECIDED_BY_SOURCE. */
static int ask_node(struct plugin *plugin, const struct question *question, bool wants_lease, enum patience patience) {
    /* The lease of a connection must not lose its expiry. */
    bool takes_lease = question->lease && !(question->client && question->is_offline);
    char *body = print_question(plugin, question, wants_lease && takes_lease);
    cJSON *response = body ? ask_about_topic(plugin, body, patience) : NULL;
    cJSON_free(body);
    const cJSON *lease = cJSON_GetObjectItemCaseSensitive(response, "lease");
    read_lease(plugin, question->lease, lease, question->asked_at);
    /* No revocation announces that a user has expired, or that the nodes have forgotten a login. */
    if (question->client && cJSON_IsTrue(cJSON_GetObjectItem(response, "is_cut_off"))) {
        suspect_client(plugin, question->client);
    }
    int result = result_of(response, MOSQ_ERR_ACL_DENIED);
    if (is_older_lease(question->lease, lease) && match_list(question) == DENY) {
        result = MOSQ_ERR_ACL_DENIED;
    }
    if (cJSON_IsTrue(cJSON_GetObjectItem(response, "is_undecided"))) {
        result = UNDECIDED_BY_SOURCE;
    }
    cJSON_Delete(response);
    return result;
}

/* Takes a recent decision about the same question, or asks a node. During an outage, older lists and decisions count.
 */
static int decide_without_list(struct plugin *plugin, const struct question *question) {
    int64_t now = question->asked_at;
    struct cached_decision decision = {
        .login = question->client ? question->client->login : 0, .expires_at = now + plugin->options.cache_ms};
    unsigned char *hash = decision.request_hash;
    char *body = print_question(plugin, question, false);
    bool is_hashed = body && SHA256((const unsigned char *)body, strlen(body), hash);
    cJSON_free(body);
    if (!is_hashed) {
        return MOSQ_ERR_NOMEM;
    }
    struct cached_decision *slot = &plugin->topics->cache[(hash[0] << 8 | hash[1]) % CACHE_SLOTS];
    bool is_cached = slot->login == decision.login && !memcmp(slot->request_hash, hash, SHA256_DIGEST_LENGTH);
    if (is_cached && now < slot->expires_at && slot->revision == revision_of(question->lease)) {
        return slot->result;
    }

    /* A rule that has just allowed a subscription must also allow the retained messages that follow it. */
    bool wants_lease = question->event->access == MOSQ_ACL_SUBSCRIBE
        || !has_list(plugin, question->lease, now, plugin->options.cache_ms);
    decision.result = ask_node(plugin, question, wants_lease, WITH_PAUSE);
    if (decision.result == UNDECIDED_BY_SOURCE) {
        return MOSQ_ERR_ACL_DENIED;
    }
    if (decision.result != MOSQ_ERR_UNKNOWN) {
        decision.revision = revision_of(question->lease);
        /* A cached decision must not outlive the list that has come with it. */
        if (ask_list(plugin, question, now, plugin->options.cache_ms) == ASK_NODE) {
            *slot = decision;
        }
        return decision.result;
    }
    if (!plugin->nodes.last_failure || !plugin->options.cache_ms) {
        return MOSQ_ERR_UNKNOWN;
    }
    enum verdict stale = ask_list(plugin, question, now_ms(), plugin->options.cache_ms + plugin->options.stale_ms);
    if (stale != ASK_NODE) {
        return result_of_verdict(stale);
    }
    return is_cached && now_ms() < slot->expires_at + plugin->options.stale_ms ? slot->result : MOSQ_ERR_UNKNOWN;
}

/* Returns true once for each of the first topics to which the client may not publish. */
static bool take_first_report(struct lease *lease, const char *topic) {
    if (lease->first_report_count == MAX_FIRST_REPORTS) {
        return false;
    }
    uint32_t hash = 0;
    for (const char *letter = topic; *letter; letter++) {
        hash = hash * 257 + (unsigned char)*letter;
    }
    for (int index = 0; index < lease->first_report_count; index++) {
        if (lease->first_reports[index] == hash) {
            return false;
        }
    }
    lease->first_reports[lease->first_report_count++] = hash;
    return true;
}

/* Takes a report from the budgets of the client and the broker. Filtered deliveries are frequent, so they have a budget
 * of their own. */
static bool take_report(struct plugin *plugin, const struct question *question) {
    struct report_budget *budget = question->event->access == MOSQ_ACL_READ ? &plugin->topics->delivery_reports
                                                                            : &plugin->topics->publication_reports;
    int64_t now = question->asked_at;
    if (now >= budget->refill_at) {
        *budget = (struct report_budget){.left = MAX_REPORTS, .refill_at = now + REPORT_INTERVAL_MS};
    }
    if (!budget->left) {
        return false;
    }
    bool is_publication = question->event->access == MOSQ_ACL_WRITE;
    bool is_first = is_publication && take_first_report(question->lease, question->event->topic);
    int reserved = is_publication ? RESERVED_REPORTS : 0;
    if (!is_first && (budget->left <= reserved || now < question->lease->next_report)) {
        return false;
    }
    budget->left--;
    question->lease->next_report = now + REPORT_INTERVAL_MS;
    return true;
}

static int decide(struct plugin *plugin, const struct question *question) {
    enum verdict verdict = ask_list(plugin, question, question->asked_at, plugin->options.cache_ms);
    if (verdict == DENY && take_report(plugin, question)) {
        /* The node logs and lists the denial with its rule. It also sends the present list, so a new right applies at
         * once. */
        ask_node(plugin, question, true, WITHOUT_PAUSE);
        verdict = ask_list(plugin, question, question->asked_at, plugin->options.cache_ms);
    }
    return verdict == ASK_NODE ? decide_without_list(plugin, question) : result_of_verdict(verdict);
}

/* No node can read the names of this client, so it has no rights. A lease would carry them into the polls, and spoil
 * these. */
static int refuse_unreadable(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    bool is_own_request = event->access != MOSQ_ACL_READ && has_certificate(event->client);
    if (!is_own_request) {
        return MOSQ_ERR_ACL_DENIED;
    }
    if (now_ms() >= plugin->topics->next_warning) {
        plugin->topics->next_warning = now_ms() + 1000;
        const char *id = names_of(event->client).id;
        log_line(MOSQ_LOG_WARNING, "client %s is refused, because the name in its certificate is not UTF-8", id);
    }
    /* This closes the connection, which no revocation could end. */
    return MOSQ_ERR_UNKNOWN;
}

/* A line of the plugin's log goes only to connected clients whose present list allows it. */
static int decide_about_log_line(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct client *client = find_client(plugin, event->client);
    if (!client || strcmp(client->id, names_of(event->client).id)) {
        return MOSQ_ERR_ACL_DENIED;
    }
    struct question question = {.event = event, .client = client, .lease = client->lease};
    return result_of_verdict(ask_list(plugin, &question, now_ms(), plugin->options.cache_ms));
}

int on_topic(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    bool is_delivery = event->access == MOSQ_ACL_READ;
    bool is_subscription = event->access == MOSQ_ACL_SUBSCRIBE;
    if (is_logging()) {
        return decide_about_log_line(plugin, event);
    }
    if (event->access == MOSQ_ACL_UNSUBSCRIBE) {
        return MOSQ_ERR_SUCCESS;
    }
    if (is_subscription && plugin->reloads.keeps_subscriptions) {
        return MOSQ_ERR_SUCCESS;
    }
    if (is_stranger(plugin, event->client)) {
        return MOSQ_ERR_ACL_DENIED;
    }
    if (is_subscription && plugin->options.refuses_shared && !strncmp(event->topic, "$share/", 7)) {
        return MOSQ_ERR_ACL_DENIED;
    }
    struct client *client = find_asking_client(plugin, event->client);
    if (!client && !are_readable(names_of(event->client))) {
        return refuse_unreadable(plugin, event);
    }
    int64_t now = now_ms();
    bool has_expired = client && now >= client->expires_at;
    /* The next tick disconnects the client. Mosquitto 2.0.11 has no ticks with `per_listener_settings`. */
    if (has_expired && !is_delivery) {
        return MOSQ_ERR_UNKNOWN;
    }
    if (has_expired && now - client->expires_at > EXPIRY_MARGIN_MS) {
        return MOSQ_ERR_ACL_DENIED;
    }

    /* Around the expiry only this clock decides, because a message that the node denies before the disconnect is lost.
     */
    bool is_ending = client && now >= client->expires_at - EXPIRY_MARGIN_MS;
    bool is_leaving = !client && plugin->clients.is_disconnecting;
    struct question question = {
        .event = event,
        .client = client,
        .is_offline = is_leaving || (!is_subscription && (is_ending || !client)),
        .asked_at = now,
    };
    question.lease = find_lease(plugin, &question);
    if (question.lease) {
        question.lease->used_at = now;
    }
    int result = decide(plugin, &question);

    /* With `check_retain_source`, Mosquitto asks before each delivery of a retained message about its sender, without
     * an address. */
    if (plugin->topics->checks_retain_source && client && event->access == MOSQ_ACL_WRITE && event->retain
        && result == MOSQ_ERR_SUCCESS) {
        struct client_names sender = names_of(event->client);
        sender.address = "";
        prepare_offline_lease(plugin, sender);
    }
    /* An error in a delivery would disconnect the sender. */
    return is_delivery && result != MOSQ_ERR_SUCCESS ? MOSQ_ERR_ACL_DENIED : result;
}
