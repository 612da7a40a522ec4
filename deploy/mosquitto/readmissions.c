/* Admits a device that repeats an allowed login, without a request.
 *
 * A node says whether and for how long it would decide the same. That is a part of the login's lease, with a keyed hash
 * of the request. Any other login with that client ID ends it, so a guesser gets no answers that the nodes have not
 * counted. */

#include "sessions.h"

/* Further logins are not reported. Only a long outage collects so many. */
#define MAX_UNREPORTED_BYTES (16 << 20)
/* A node reads at most 1 MiB, and the poll can also list suspects and leases. */
#define MAX_REPORT_BYTES 200000

struct readmissions {
    /* The notes of the logins that no poll has taken yet, and those of the poll in flight. */
    cJSON *unreported;
    size_t unreported_bytes;
    cJSON *report;
    bool is_reporting;
};

/* Only polls can confirm a readmission, and only a lease can tell which changes concern it. */
bool wants_readmissions(const struct plugin *plugin) {
    return plugin->options.readmits && plugin->options.cache_ms && plugin->has_ticks;
}

static size_t bytes_of_note(const char *note) {
    return strlen(note) + strlen("\"\",");
}

static void note_use(struct readmissions *state, const char *note) {
    if (state->unreported_bytes > MAX_UNREPORTED_BYTES) {
        return;
    }
    if (cJSON_AddItemToArray(state->unreported, cJSON_CreateString(note))) {
        state->unreported_bytes += bytes_of_note(note);
    }
}

static bool may_readmit(struct plugin *plugin, const struct lease *lease, bool resumes_session, int64_t now) {
    enum weight weight = power_of_lease(&plugin->leases->common, &lease->terms, TO_READMIT, now).allows;
    if (weight == NOT_AT_ALL || (weight == IN_OUTAGE && !do_all_polls_fail(plugin))) {
        return false;
    }
    return !resumes_session || can_check_queue(plugin, lease);
}

/* Returns what a node would respond to this login, without the lease; or NULL if a node must decide. */
cJSON *readmit(struct plugin *plugin, struct mosquitto *connection, const struct login_key *key, int64_t now) {
    struct lease *lease = find_readmitting_lease(plugin->leases, names_of(connection).id);
    if (!lease || CRYPTO_memcmp(lease->readmission.request, key->request, SHA256_DIGEST_LENGTH)) {
        end_readmission(plugin->leases, lease);
        return NULL;
    }
    if (!may_readmit(plugin, lease, !mosquitto_client_clean_session(connection), now)) {
        return NULL;
    }
    int64_t login_end = lease->readmission.login_ends_at;
    cJSON *response = cJSON_CreateObject();
    bool is_whole = cJSON_AddStringToObject(response, "result", "allow")
        && cJSON_AddStringToObject(response, "username", lease->names.username)
        && cJSON_AddStringToObject(response, "session", lease->session)
        && (login_end == NEVER
            || cJSON_AddNumberToObject(response, "expires_in_ms", (double)greatest(0, login_end - now)));
    if (!is_whole) {
        cJSON_Delete(response);
        return NULL;
    }
    note_use(plugin->readmissions, lease->readmission.note);
    return response;
}

/* Reporting */

/* Whether the next poll should not wait for its time. */
bool has_full_readmission_report(const struct plugin *plugin) {
    return !plugin->readmissions->is_reporting && plugin->readmissions->unreported_bytes >= MAX_REPORT_BYTES;
}

static void fill_report(struct readmissions *state) {
    size_t bytes = 0;
    while (state->unreported->child && bytes < MAX_REPORT_BYTES) {
        cJSON *note = cJSON_DetachItemViaPointer(state->unreported, state->unreported->child);
        bytes += bytes_of_note(note->valuestring);
        cJSON_AddItemToArray(state->report, note);
    }
    state->unreported_bytes -= bytes;
}

/* Adds the admitted logins to a poll. Call `end_readmission_report` after that poll if this returns true. */
bool begin_readmission_report(struct plugin *plugin, cJSON *poll) {
    struct readmissions *state = plugin->readmissions;
    if (state->is_reporting) {
        return false;
    }
    /* A report that has not arrived is sent again. */
    if (!state->report->child) {
        fill_report(state);
    }
    state->is_reporting = state->report->child && cJSON_AddItemReferenceToObject(poll, "readmitted", state->report);
    return state->is_reporting;
}

void end_readmission_report(struct plugin *plugin, bool has_arrived) {
    struct readmissions *state = plugin->readmissions;
    state->is_reporting = false;
    if (has_arrived) {
        cJSON_Delete(state->report->child);
        state->report->child = NULL;
    }
}

/* Start and stop */

bool start_readmissions(struct plugin *plugin) {
    struct readmissions *state = calloc(1, sizeof *state);
    plugin->readmissions = state;
    if (!state) {
        return false;
    }
    state->unreported = cJSON_CreateArray();
    state->report = cJSON_CreateArray();
    return state->unreported && state->report;
}

void free_readmissions(struct plugin *plugin) {
    struct readmissions *state = plugin->readmissions;
    if (!state) {
        return;
    }
    cJSON_Delete(state->unreported);
    cJSON_Delete(state->report);
    free(state);
}
