/* Finds the answer to a question about a topic. The client's lease decides about messages. A node decides about
 * subscriptions, and where no lease does. */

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
    /* The revision of the client's lease. A newer lease can mean other rights. */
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

/* Mosquitto asks about the sender of a retained message without an address. */
bool is_own_request(const struct question *question) {
    return question->event->access != MOSQ_ACL_READ && mosquitto_client_address(question->event->client);
}

static double revision_of(const struct lease *lease) {
    return lease ? lease->revision : 0;
}

static enum verdict match_list(const struct question *question) {
    const struct mosquitto_evt_acl_check *event = question->event;
    if (event->access == MOSQ_ACL_SUBSCRIBE || (question->lease->must_log_in && is_own_request(question))) {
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

enum verdict ask_fresh_list(const struct plugin *plugin, const struct question *question) {
    return is_list_fresh(plugin, question->lease, question->asked_at) ? match_list(question) : ASK_NODE;
}

static enum verdict ask_stale_list(const struct plugin *plugin, const struct question *question) {
    return now_ms() < list_end(plugin, question->lease) ? match_list(question) : ASK_NODE;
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
    }
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(plugin->options.timeout_ms * 3 / 4));
    char *body = cJSON_PrintUnformatted(request);
    cJSON_Delete(request);
    return body;
}

static enum answer read_answer(const struct question *question, const cJSON *response) {
    int result = result_of(response, MOSQ_ERR_ACL_DENIED);
    if (result == MOSQ_ERR_UNKNOWN) {
        return UNDECIDED_BY_NODES;
    }
    if (has_flag(response, "is_undecided")) {
        return UNDECIDED_BY_SOURCE;
    }
    /* A connection without a record can be ended only in this way. For a will, that is the same as a denial. */
    if (is_own_request(question) && has_flag(response, question->client ? "must_log_in" : "is_cut_off")) {
        return MUST_LEAVE;
    }
    const cJSON *lease = cJSON_GetObjectItemCaseSensitive(response, "lease");
    if (is_older_lease(question->lease, lease) && match_list(question) == DENY) {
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
    bool may_wait = patience == WITH_PAUSE && may_wait_for_source(plugin, question->event->access == MOSQ_ACL_READ);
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
    /* The lease of a connection must not lose its expiry. */
    bool takes_lease = question->lease && !(question->client && question->is_offline);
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
        end_readmission(plugin, question->client->id);
    }
    enum answer answer = read_answer(question, response);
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
    enum verdict stale = ask_stale_list(plugin, question);
    if (stale != ASK_NODE) {
        return answer_of(stale);
    }
    if (!earlier || now_ms() >= earlier->expires_at + plugin->options.stale_ms) {
        return failure;
    }
    const struct lease *lease = question->lease;
    bool is_outdated =
        lease && (lease->must_log_in || (failure == UNDECIDED_BY_SOURCE && earlier->revision != lease->revision));
    return is_outdated ? failure : earlier->answer;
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
    bool wants_lease = question->event->access == MOSQ_ACL_SUBSCRIBE || !is_list_fresh(plugin, question->lease, now);
    decision.answer = ask_node(plugin, question, wants_lease, WITH_PAUSE);
    if (decision.answer == UNDECIDED_BY_SOURCE || decision.answer == UNDECIDED_BY_NODES) {
        return decide_from_memory(plugin, question, is_cached ? slot : NULL, decision.answer);
    }
    decision.revision = revision_of(question->lease);
    /* A cached decision must not outlive the list that has come with it. */
    if (decision.answer != MUST_LEAVE && ask_fresh_list(plugin, question) == ASK_NODE) {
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

/* The polls already try to get the rules of a source that is missing, and no change has touched the list. */
static bool only_lacks_source(const struct lease *lease) {
    return lease && lease->sources != SOURCES_ANSWER && lease->is_renewed;
}

enum answer decide(struct plugin *plugin, const struct question *question) {
    enum verdict verdict = ask_fresh_list(plugin, question);
    if (verdict == DENY && take_report(plugin, question)) {
        /* The node logs and lists the denial with its rule. It also sends the present list, so a new right applies at
         * once. */
        if (ask_node(plugin, question, true, WITHOUT_PAUSE) == MUST_LEAVE) {
            return MUST_LEAVE;
        }
        verdict = ask_fresh_list(plugin, question);
    }
    if (verdict == ASK_NODE && only_lacks_source(question->lease)) {
        verdict = ask_stale_list(plugin, question);
    }
    if (verdict != ASK_NODE) {
        return answer_of(verdict);
    }
    enum answer answer = decide_without_list(plugin, question);
    if (question->client && question->event->access == MOSQ_ACL_READ && answer != DENIED) {
        note_unlisted_delivery(plugin, question->event, answer == ALLOWED);
    }
    return answer;
}

/* Asks about a message for an offline session, for a broker that gets no lists in the background. */
bool denies_offline_delivery(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct question question = {.event = event, .is_offline = true, .asked_at = now_ms()};
    question.lease = find_lease(plugin, &question);
    return decide(plugin, &question) == DENIED && !(question.lease && question.lease->is_guess);
}
