/* Disconnects clients that an operator has revoked. The broker never waits for these requests.
 *
 * The plugin asks every node for new revocations, so a frozen one delays nothing. A revocation makes the clients with
 * its name suspects. The next request lists them, and the node says which are revoked. The same requests renew and
 * fetch leases. */

#include "leases.h"

#define POLL_TIMEOUT_MS 1000
/* After a response that is no list, as from a node of release 0.1.0. */
#define REFUSED_INTERVAL_MS 10000
#define MIN_TICK_MS 4
/* A node that has not heard from a quorum for this time can lack changes that the others have. */
#define MAX_STALENESS_MS 2000
#define MAX_BATCH 500
/* A node reads at most 1 MiB, and a user name can be a token. */
#define MAX_BATCH_BYTES 400000

struct suspect {
    struct mosquitto *connection;
    uint64_t login;
};

/* The requests to one node. */
struct watch {
    struct transfer transfer;
    /* Set while a request is in flight. */
    char *body;
    double after;
    int64_t next_poll;
    /* Whether it has answered its last request, and has no other one. */
    bool is_current;
    /* Whether its last response has shown that it issues leases, and whether its request fetches some. */
    bool issues_leases;
    bool has_lease_batch;
    bool has_undecided_report;
    bool has_readmission_report;
    struct suspect batch[MAX_BATCH];
    int batch_length;
};

struct revocations {
    CURLM *multi;
    struct watch watches[MAX_NODES];
    /* All revocations up to this revision have made their suspects. Negative: none is known. */
    double revision;
    int64_t last_tick;
    /* The end of the last long gap between two ticks. */
    int64_t stood_still_until;
};

/* Finding suspects */

struct search {
    /* Sorted; NULL means everybody. */
    const char **names;
    size_t count;
};

static int compare_names(const void *one, const void *other) {
    return strcmp(*(const char *const *)one, *(const char *const *)other);
}

static void suspect_if_named(struct client *client, const struct search *search) {
    if (client->pending_address) {
        return;
    }
    /* A session is the revision, the ticket or the authenticator, and the proven name, with spaces between them. */
    const char *authenticator = strchr(text_of(client->names, "session"), ' ');
    const char *subject = authenticator ? strchr(authenticator + 1, ' ') : NULL;
    const char *own[] = {client->id, text_of(client->names, "username"), subject ? subject + 1 : ""};
    for (int i = 0; i < 3; i++) {
        client->is_suspect |=
            !search->names || bsearch(&own[i], search->names, search->count, sizeof *own, compare_names);
    }
}

static void find_suspects(struct plugin *plugin, const cJSON *response) {
    const cJSON *names = cJSON_GetObjectItem(response, "names");
    struct search search = {0};
    if (!cJSON_IsTrue(cJSON_GetObjectItem(response, "everybody"))) {
        if (!cJSON_GetArraySize(names)) {
            return;
        }
        search.names = calloc((size_t)cJSON_GetArraySize(names), sizeof *search.names);
        const cJSON *name;
        cJSON_ArrayForEach(name, names) {
            if (search.names && cJSON_IsString(name)) {
                search.names[search.count++] = name->valuestring;
            }
        }
        if (search.names) {
            qsort((void *)search.names, search.count, sizeof *search.names, compare_names);
        }
    }
    for (struct client *client = list_first(&plugin->clients.all); client; client = list_next(&client->among_all)) {
        suspect_if_named(client, &search);
    }
    free((void *)search.names);
    plugin->clients.has_suspects = true;
}

/* Requests */

/* Moves suspects into a request. Returns whether some are left. */
static bool add_suspects(struct plugin *plugin, struct watch *watch, cJSON *request) {
    cJSON *clients = cJSON_AddArrayToObject(request, "clients");
    size_t bytes = 0;
    for (struct client *client = list_first(&plugin->clients.all); client; client = list_next(&client->among_all)) {
        if (!client->is_suspect) {
            continue;
        }
        bytes += json_bytes(client->names);
        bool is_full = watch->batch_length == MAX_BATCH || (watch->batch_length && bytes > MAX_BATCH_BYTES);
        if (is_full || !cJSON_AddItemReferenceToArray(clients, client->names)) {
            return true;
        }
        client->is_suspect = false;
        watch->batch[watch->batch_length++] = (struct suspect){client->connection, client->login};
    }
    return false;
}

static void read_positions(const cJSON *response, const char *name, bool is_named[MAX_BATCH]) {
    const cJSON *position;
    cJSON_ArrayForEach(position, cJSON_GetObjectItem(response, name)) {
        if (position->valueint >= 0 && position->valueint < MAX_BATCH) {
            is_named[position->valueint] = true;
        }
    }
}

/* Disconnects the revoked clients of a request. Without a response they all stay suspects. */
static void end_batch(struct plugin *plugin, struct watch *watch, const cJSON *response) {
    bool is_revoked[MAX_BATCH] = {false};
    bool must_log_in[MAX_BATCH] = {false};
    read_positions(response, "revoked", is_revoked);
    read_positions(response, "must_log_in", must_log_in);
    for (int i = 0; i < watch->batch_length; i++) {
        struct client *client = find_client(plugin, watch->batch[i].connection);
        if (!client || client->login != watch->batch[i].login) {
            continue;
        }
        if (!response) {
            suspect_client(plugin, client);
        }
        if (is_revoked[i]) {
            disconnect_client(plugin, client, must_log_in[i] ? LOGIN_ENDED : REVOKED);
        }
    }
    watch->batch_length = 0;
    if (watch->has_lease_batch) {
        end_lease_batch(plugin, response, watch->transfer.started);
    }
    watch->has_lease_batch = false;
    if (watch->has_undecided_report) {
        end_undecided_report(plugin, response != NULL);
    }
    watch->has_undecided_report = false;
    if (watch->has_readmission_report) {
        end_readmission_report(plugin, response != NULL);
    }
    watch->has_readmission_report = false;
}

/* Leases come from the node that decides the logins, because it has the answers of the rule sources. */
static bool can_fetch_leases(const struct plugin *plugin, int index) {
    const struct watch *watch = &plugin->revocations->watches[index];
    bool is_preferred = index == plugin->nodes.current || plugin->nodes.all[plugin->nodes.current].is_doubtful;
    return is_preferred && watch->is_current && watch->issues_leases && needs_lease_batch(plugin->leases);
}

static void begin_request(struct plugin *plugin, int index) {
    struct revocations *state = plugin->revocations;
    struct watch *watch = &state->watches[index];
    cJSON *request = cJSON_CreateObject();
    watch->after = state->revision;
    watch->next_poll = now_ms() + POLL_INTERVAL_MS;
    if (watch->after >= 0) {
        cJSON_AddNumberToObject(request, "after", watch->after);
    }
    if (plugin->clients.has_suspects && watch->is_current) {
        plugin->clients.has_suspects = add_suspects(plugin, watch, request);
    }
    if (plugin->options.cache_ms) {
        cJSON_AddTrueToObject(request, "wants_lease");
    }
    if (wants_readmissions(plugin)) {
        cJSON_AddTrueToObject(request, "wants_readmission");
    }
    watch->has_lease_batch = can_fetch_leases(plugin, index);
    if (watch->has_lease_batch) {
        begin_lease_batch(plugin, request);
    }
    watch->has_undecided_report = watch->is_current && begin_undecided_report(plugin, request);
    watch->has_readmission_report = watch->is_current && begin_readmission_report(plugin, request);
    if (watch->is_current) {
        report_ended_sessions(plugin, request);
    }
    watch->is_current = false;
    watch->body = cJSON_PrintUnformatted(request);
    cJSON_Delete(request);
    if (watch->body
        && prepare_transfer(
            plugin, &watch->transfer, &plugin->nodes.all[index], "revocations", watch->body, POLL_TIMEOUT_MS
        )
        && !curl_multi_add_handle(state->multi, watch->transfer.curl)) {
        return;
    }
    cJSON_free(watch->body);
    watch->body = NULL;
    end_batch(plugin, watch, NULL);
}

/* A poll also times out if the broker has not read its response, or if the node is busy with the broker's logins. That
 * is no outage, in which a revoked device could return. */
static bool is_timeout_an_outage(const struct revocations *state, const struct transfer *poll) {
    if (poll->node->silent_since) {
        return true;
    }
    return state->stood_still_until <= poll->started && poll->node->last_response <= poll->started;
}

static void end_request(struct plugin *plugin, struct watch *watch, CURLcode error) {
    struct revocations *state = plugin->revocations;
    long status = 0;
    curl_easy_getinfo(watch->transfer.curl, CURLINFO_RESPONSE_CODE, &status);
    remove_transfer(state->multi, &watch->transfer);
    cJSON_free(watch->body);
    watch->body = NULL;
    cJSON *response = !error && status == 200
        ? cJSON_ParseWithLength(watch->transfer.response, watch->transfer.response_bytes)
        : NULL;
    const cJSON *revision = cJSON_GetObjectItem(response, "revision");
    bool is_list = cJSON_IsNumber(revision);
    bool has_failed = error || is_outage_status(status);
    if (!is_list && !has_failed) {
        watch->next_poll = now_ms() + REFUSED_INTERVAL_MS;
        log_line(MOSQ_LOG_WARNING, "%s reports no revocations (status %ld)", watch->transfer.node->url, status);
    }
    /* A broker without a valid key misses all changes, also in a later outage. */
    if (status == 401 || status == 403) {
        plugin->leases->common.outage_window_end = 0;
    }
    /* A node goes back only if the cluster was restored from a backup. */
    bool is_restored = is_list && revision->valuedouble < watch->after;
    bool is_latest = is_restored || (is_list && revision->valuedouble >= state->revision);
    if (is_latest) {
        renew_leases(plugin, response, state->revision, watch->transfer.started);
    }
    if (is_restored || (is_list && revision->valuedouble > state->revision)) {
        find_suspects(plugin, response);
        state->revision = revision->valuedouble;
        plugin->nodes.seen_revision = state->revision > 0 && state->revision < 1e18 ? (int64_t)state->revision : 0;
        if (cJSON_IsTrue(cJSON_GetObjectItem(response, "has_more"))) {
            watch->next_poll = 0;
        }
    }
    watch->is_current = is_list;
    if (error != CURLE_OPERATION_TIMEDOUT || is_timeout_an_outage(state, &watch->transfer)) {
        watch->transfer.node->has_failed_poll = has_failed;
    }
    watch->issues_leases = cJSON_HasObjectItem(response, "changes");
    watch->transfer.node->predates_leases = is_list ? !watch->issues_leases : !error && status == 404;
    if (is_list) {
        watch->transfer.node->last_poll_response = now_ms();
    }
    const cJSON *staleness = cJSON_GetObjectItem(response, "staleness_ms");
    watch->transfer.node->is_doubtful =
        !is_list || (cJSON_IsNumber(staleness) && staleness->valuedouble > MAX_STALENESS_MS);
    prefer_sound_node(plugin);
    end_batch(plugin, watch, is_list ? response : NULL);
    cJSON_Delete(response);
}

/* Call it from a tick only. Returns whether the next tick should come soon. */
bool follow_revocations(struct plugin *plugin, int64_t now) {
    struct revocations *state = plugin->revocations;
    if (now - state->last_tick < MIN_TICK_MS) {
        return true;
    }
    if (now - state->last_tick > POLL_TIMEOUT_MS / 2) {
        state->stood_still_until = now;
    }
    state->last_tick = now;
    advance_transfers(state->multi);
    int count;
    for (CURLMsg *message; (message = curl_multi_info_read(state->multi, &count));) {
        struct watch *watch = state->watches;
        while (watch->transfer.curl != message->easy_handle) {
            watch++;
        }
        end_request(plugin, watch, message->data.result);
    }
    /* The node with the newest response gets the suspects, because an older one can have frozen since. */
    int newest = -1;
    for (int index = 0; index < plugin->nodes.count; index++) {
        struct watch *watch = &state->watches[index];
        if (watch->is_current && (newest < 0 || watch->next_poll > state->watches[newest].next_poll)) {
            newest = index;
        }
    }
    if (newest >= 0 && (plugin->clients.has_suspects || has_full_readmission_report(plugin))) {
        begin_request(plugin, newest);
    }
    int running = 0;
    for (int index = 0; index < plugin->nodes.count; index++) {
        struct watch *watch = &state->watches[index];
        if (!watch->body && (now >= watch->next_poll || can_fetch_leases(plugin, index))) {
            begin_request(plugin, index);
        }
        running += watch->body && now - watch->transfer.started < POLL_INTERVAL_MS / 4;
    }
    if (running) {
        advance_transfers(state->multi);
    }
    return running;
}

/* Start and stop */

bool start_revocations(struct plugin *plugin) {
    struct revocations *state = calloc(1, sizeof *state);
    plugin->revocations = state;
    if (!state) {
        return false;
    }
    state->multi = curl_multi_init();
    if (!state->multi) {
        return false;
    }
    curl_multi_setopt(state->multi, CURLMOPT_MAXCONNECTS, (long)MAX_NODES);
    state->revision = -1;
    return true;
}

void free_revocations(struct plugin *plugin) {
    struct revocations *state = plugin->revocations;
    if (!state) {
        return;
    }
    for (struct watch *watch = state->watches; watch < state->watches + MAX_NODES; watch++) {
        if (watch->body) {
            remove_transfer(state->multi, &watch->transfer);
        }
        free_transfer(&watch->transfer);
        cJSON_free(watch->body);
    }
    curl_multi_cleanup(state->multi);
    free(state);
}
