/* Finds the answer to a question about a topic. The client's lease decides about messages. A node decides about
 * subscriptions, and where no lease does. If it cannot, the last list counts. */

#include "questions.h"

/* Some denials of a list go to a node: one of each client in this interval, and so many publications and deliveries of
 * all clients. */
#define REPORT_INTERVAL_MS 1000
#define MAX_REPORTS 20
/* This part of the budget is kept for the first denied topics of clients, so that clients that keep trying cannot hide
 * them. */
#define RESERVED_REPORTS 10

#define CACHE_SLOTS 65536

struct cached_decision {
    unsigned char request_hash[SHA256_DIGEST_LENGTH];
    uint64_t login;
    /* The revision of the client's rules. A newer one can mean other rights. */
    double revision;
    int64_t expires_at;
    enum answer answer;
};

/* Limits the denials that go to a node although a list has decided. */
struct report_budget {
    int left;
    int64_t refill_at;
};

struct decisions {
    struct cached_decision cache[CACHE_SLOTS];
    struct report_budget publication_reports;
    struct report_budget delivery_reports;
};

bool start_decisions(struct plugin *plugin) {
    plugin->decisions = calloc(1, sizeof *plugin->decisions);
    return plugin->decisions != NULL;
}

/* Leases */

static double revision_of(const struct lease *lease) {
    return lease ? lease->origin.rules_revision : 0;
}

/* The verdict of the list, however old that is. */
static enum verdict match_list(const struct plugin *plugin, const struct question *question) {
    const struct mosquitto_evt_acl_check *event = question->event;
    const struct topic_list *list = question->lease ? question->lease->list : NULL;
    if (!list) {
        return ASK_NODE;
    }
    if (event->access == MOSQ_ACL_SUBSCRIBE) {
        struct subscription subscription = {
            .filter = event->topic,
            .qos = event->qos,
            .may_be_partial = plugin->options.filter_subscriptions,
        };
        return match_subscription(list->subscriptions, &subscription);
    }
    struct message message = {
        .topic = event->topic,
        .is_delivery = event->access == MOSQ_ACL_READ,
        .qos = event->qos,
        .retain = event->retain,
    };
    return match_message(list->messages, &message);
}

static struct lease_power power_for(const struct plugin *plugin, const struct question *question) {
    if (!question->lease) {
        return (struct lease_power){NOT_AT_ALL, NOT_AT_ALL};
    }
    return power_of_lease(&plugin->leases->common, &question->lease->terms, question->use, question->asked_at);
}

/* The verdict of the lease if it has at least this weight, and otherwise ASK_NODE. */
enum verdict ask_lease(const struct plugin *plugin, const struct question *question, enum weight least_weight) {
    struct lease_power power = power_for(plugin, question);
    enum verdict verdict = power.allows >= least_weight ? match_list(plugin, question) : ASK_NODE;
    return verdict == DENY && power.denies < least_weight ? ASK_NODE : verdict;
}

static enum answer answer_of(enum verdict verdict) {
    return verdict == ALLOW ? ALLOWED : DENIED;
}

struct lease *find_lease(struct plugin *plugin, const struct question *question) {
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
        plugin->topics.checks_retain_source = true;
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
    if (!question->client && !is_subscription) {
        cJSON_AddTrueToObject(request, "is_stored");
        cJSON_AddBoolToObject(request, "is_will", is_own_request(question));
    }
    if (wants_lease) {
        cJSON_AddTrueToObject(request, "wants_lease");
        add_text(request, "readmission", question->lease->readmission.note);
    }
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(plugin->options.timeout_ms * 3 / 4));
    char *body = cJSON_PrintUnformatted(request);
    cJSON_Delete(request);
    return body;
}

static enum answer read_answer(const struct plugin *plugin, const struct question *question, const cJSON *response) {
    int result = result_of(response, MOSQ_ERR_ACL_DENIED);
    if (result == MOSQ_ERR_UNKNOWN) {
        return UNDECIDED_BY_NODES;
    }
    if (has_flag(response, "is_undecided")) {
        return UNDECIDED_BY_SOURCE;
    }
    if (question->client && has_flag(response, "must_log_in")) {
        return MUST_LEAVE;
    }
    /* A connection without a record can be ended only in this way. For a will, that is the same as a denial. */
    if (!question->client && is_own_request(question) && has_flag(response, "is_cut_off")) {
        return MUST_LEAVE;
    }
    const cJSON *lease = cJSON_GetObjectItemCaseSensitive(response, "lease");
    if (is_older_lease(question->lease, lease) && match_list(plugin, question) == DENY) {
        return DENIED;
    }
    /* The next login checks the queue with the client's real rights. */
    if (!question->client && question->event->access == MOSQ_ACL_READ && has_flag(response, "is_guess")) {
        return UNDECIDED_BY_SOURCE;
    }
    return result == MOSQ_ERR_SUCCESS ? ALLOWED : DENIED;
}

static cJSON *ask_within_budget(
    struct plugin *plugin, const struct question *question, const char *body, enum patience patience
) {
    /* The answer to a report does not matter, so it never waits for a source. */
    bool may_wait = patience != FOR_REPORT && may_wait_for_source(plugin, question->event->access == MOSQ_ACL_READ);
    int64_t started_us = now_us();
    cJSON *response = ask_about_topic(plugin, may_wait ? "authorize" : "authorize?waits_ms=0", body, patience);
    if (response && may_wait) {
        charge_source_wait(plugin, now_us() - started_us);
    }
    return response;
}

static enum answer ask_node(
    struct plugin *plugin, const struct question *question, bool wants_lease, enum patience patience
) {
    /* The lease of a login must lose neither its expiry nor its ticket. */
    bool takes_lease = question->lease && (question->client ? !question->is_offline : !*question->lease->session);
    char *body = print_question(plugin, question, wants_lease && takes_lease);
    cJSON *response = body ? ask_within_budget(plugin, question, body, patience) : NULL;
    cJSON_free(body);
    const cJSON *lease = cJSON_GetObjectItemCaseSensitive(response, "lease");
    double earlier_revision = revision_of(question->lease);
    read_lease(plugin, question->lease, lease, question->asked_at);
    if (revision_of(question->lease) != earlier_revision) {
        check_shares_soon(plugin, question->lease);
    }
    /* No revocation announces that a user has expired, or that the nodes have forgotten a login. */
    if (question->client && has_flag(response, "is_cut_off")) {
        suspect_client(plugin, question->client);
        end_readmission(plugin->leases, question->lease);
    }
    enum answer answer = read_answer(plugin, question, response);
    cJSON_Delete(response);
    return answer;
}

/* While no node can decide, older lists and decisions count. `earlier` is NULL if there is no decision. */
static enum answer decide_from_memory(
    struct plugin *plugin, const struct question *question, const struct cached_decision *earlier, enum answer failure
) {
    /* A node that refuses the API key is no outage. */
    if (!plugin->options.cache_ms || (failure == UNDECIDED_BY_NODES && !plugin->nodes.last_failure)) {
        return failure;
    }
    enum verdict stale = ask_lease(plugin, question, IN_OUTAGE);
    if (stale != ASK_NODE) {
        return answer_of(stale);
    }
    if (!earlier || question->use == TO_QUEUE || now_ms() >= earlier->expires_at + plugin->options.stale_ms) {
        return failure;
    }
    const struct lease *lease = question->lease;
    bool is_outdated = lease
        && (lease->terms.must_log_in || (failure == UNDECIDED_BY_SOURCE && earlier->revision != revision_of(lease)));
    return is_outdated ? failure : earlier->answer;
}

/* Whether a tick will disconnect the client in a moment. */
static bool is_about_to_leave(const struct plugin *plugin, const struct client *client) {
    return plugin->has_ticks && (is_listed(&client->among_due) || now_ms() >= client->expires_at - EXPIRY_MARGIN_MS);
}

/* Takes a recent decision about the same question, or asks a node. */
static enum answer decide_without_list(struct plugin *plugin, const struct question *question) {
    int64_t now = question->asked_at;
    struct cached_decision decision = {
        .login = question->client ? question->client->login : 0, .expires_at = now + plugin->options.cache_ms};
    unsigned char *hash = decision.request_hash;
    char *body = print_question(plugin, question, false);
    bool is_hashed = body && SHA256((const unsigned char *)body, strlen(body), hash);
    cJSON_free(body);
    if (!is_hashed) {
        return UNDECIDED_BY_NODES;
    }
    struct cached_decision *slot = &plugin->decisions->cache[(hash[0] << 8 | hash[1]) % CACHE_SLOTS];
    bool is_cached = slot->login == decision.login && !memcmp(slot->request_hash, hash, SHA256_DIGEST_LENGTH);
    if (is_cached && now < slot->expires_at && slot->revision == revision_of(question->lease)) {
        return slot->answer;
    }

    /* A rule that has just allowed a subscription must also allow the retained messages that follow it. */
    bool wants_lease = power_for(plugin, question).denies != AT_ONCE;
    enum patience patience = ask_lease(plugin, question, IN_OUTAGE) == ASK_NODE ? WITH_PAUSE : WITHOUT_PAUSE;
    decision.answer = ask_node(plugin, question, wants_lease, patience);
    if (decision.answer == UNDECIDED_BY_SOURCE || decision.answer == UNDECIDED_BY_NODES) {
        return decide_from_memory(plugin, question, is_cached ? slot : NULL, decision.answer);
    }
    if (decision.answer == MUST_LEAVE) {
        /* A denial would delete a delivery that the client may get after its next login. */
        bool is_leaving = question->use == TO_DELIVER && is_about_to_leave(plugin, question->client);
        return is_leaving && ask_lease(plugin, question, IN_OUTAGE) == ALLOW ? ALLOWED : MUST_LEAVE;
    }
    decision.revision = revision_of(question->lease);
    /* A cached decision must not outlive the list that has come with it. */
    if (ask_lease(plugin, question, AT_ONCE) == ASK_NODE) {
        *slot = decision;
    }
    return decision.answer;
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
    struct report_budget *budget = question->event->access == MOSQ_ACL_READ ? &plugin->decisions->delivery_reports
                                                                            : &plugin->decisions->publication_reports;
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

/* The polls have shown that no node could decide, and they keep trying. */
static bool is_known_outage(const struct plugin *plugin, const struct lease *lease) {
    bool only_lacks_source = lease && lease->lacks_source && !lease->terms.is_touched && plugin->has_ticks;
    return only_lacks_source || do_all_polls_fail(plugin);
}

enum answer decide(struct plugin *plugin, const struct question *question) {
    enum verdict verdict = ask_lease(plugin, question, AT_ONCE);
    if (verdict == DENY && take_report(plugin, question)) {
        /* The node logs and lists the denial with its rule. It also sends the present list, so a new right applies at
         * once. */
        if (ask_node(plugin, question, true, FOR_REPORT) == MUST_LEAVE) {
            return MUST_LEAVE;
        }
        verdict = ask_lease(plugin, question, AT_ONCE);
    }
    if (verdict == ASK_NODE && is_known_outage(plugin, question->lease)) {
        verdict = ask_lease(plugin, question, IN_OUTAGE);
    }
    if (verdict != ASK_NODE) {
        return answer_of(verdict);
    }
    /* A failure for each message would keep the ticks from renewing the lists, so ever more messages would wait. */
    if (plugin->nodes.has_waited_in_vain && question->use != TO_SUBSCRIBE
        && ask_lease(plugin, question, IN_OUTAGE) == ALLOW) {
        return ALLOWED;
    }
    enum answer answer = decide_without_list(plugin, question);
    if (question->client && question->event->access == MOSQ_ACL_READ && answer != DENIED
        && match_list(plugin, question) == ASK_NODE) {
        note_unlisted_delivery(plugin, question->event, answer == ALLOWED);
    }
    return answer;
}
