/* Admits a device that repeats an allowed login, without a request.
 *
 * A node says whether and for how long it would decide the same. The plugin keeps that response under the client ID,
 * with a keyed hash of the request. It counts only while the polls confirm its lease. Any other login with that client
 * ID ends it, so a guesser gets no answers that the nodes have not counted. */

#include "logins.h"
#include "sessions.h"

/* A readmission takes about 700 bytes and its list. Beyond this size, the least recently used ones are dropped. */
#define MAX_READMISSION_BYTES (128 << 20)
/* Further logins are not reported. Only a long outage collects so many. */
#define MAX_UNREPORTED_BYTES (16 << 20)
/* A node reads at most 1 MiB, and the poll can also list suspects and leases. */
#define MAX_REPORT_BYTES 200000
/* During an outage, a device is admitted only if its list lasts this much longer. */
#define MIN_LIST_MS 2000

struct readmission {
    const char *id;
    unsigned char request[SHA256_DIGEST_LENGTH];
    const char *response;
    int64_t answered_at;
    int64_t until;
    /* Since the login, the session has queued a message, or the nodes were told to forget it. */
    bool prefers_node;
    struct list_node by_use;
    size_t bytes;
    char text[];
};

struct readmissions {
    /* Each struct readmission is in this tree, and in the list. The least recently used one comes first. */
    void *by_id;
    struct list by_use;
    size_t bytes;
    /* Readmissions count until the first time, and during an outage until the second. */
    int64_t window_end;
    int64_t outage_window_end;
    /* The notes of the logins that no poll has taken yet, and those of the poll in flight. */
    cJSON *unreported;
    size_t unreported_bytes;
    cJSON *report;
    bool is_reporting;
};

/* Keeping */

static int compare_ids(const void *one, const void *other) {
    return strcmp(((const struct readmission *)one)->id, ((const struct readmission *)other)->id);
}

static struct readmission *find_readmission(const struct readmissions *state, const char *id) {
    struct readmission **found = tfind(&(struct readmission){.id = id}, &state->by_id, compare_ids);
    return found ? *found : NULL;
}

static void free_readmission(struct readmissions *state, struct readmission *readmission) {
    if (!readmission) {
        return;
    }
    tdelete(readmission, &state->by_id, compare_ids);
    list_remove(&readmission->by_use);
    state->bytes -= readmission->bytes;
    free(readmission);
}

void end_readmission(struct plugin *plugin, const char *id) {
    free_readmission(plugin->readmissions, find_readmission(plugin->readmissions, id));
}

void keep_readmission_for_outages(struct plugin *plugin, const char *id) {
    struct readmission *readmission = find_readmission(plugin->readmissions, id);
    if (readmission) {
        readmission->prefers_node = true;
    }
}

/* Only polls can confirm a readmission, and only a lease can tell which changes concern it. */
bool wants_readmissions(const struct plugin *plugin) {
    return plugin->options.readmits && plugin->options.cache_ms && plugin->has_ticks;
}

/* Returns NULL if memory is short. */
static struct readmission *new_readmission(const char *id, const char *text) {
    size_t bytes = text ? sizeof(struct readmission) + strlen(id) + strlen(text) + 2 : 0;
    struct readmission *readmission = text ? calloc(1, bytes) : NULL;
    if (readmission) {
        readmission->id = readmission->text;
        readmission->response = strcpy(stpcpy(readmission->text, id) + 1, text);
        readmission->bytes = bytes;
    }
    return readmission;
}

/* Takes the decision of a node about a client ID, in place of the earlier one. */
void keep_readmission(struct plugin *plugin, const char *id, const struct login *login) {
    struct readmissions *state = plugin->readmissions;
    end_readmission(plugin, id);
    int64_t for_ms = millis_in(cJSON_GetObjectItemCaseSensitive(login->response, "readmission"), "for_ms", 0);
    if (!for_ms || !is_allowed(login->response) || login->is_exchange || !wants_readmissions(plugin)) {
        return;
    }
    while (state->bytes > MAX_READMISSION_BYTES) {
        free_readmission(state, list_first(&state->by_use));
    }
    struct readmission *readmission = new_readmission(id, login->response_text);
    if (!readmission || !tsearch(readmission, &state->by_id, compare_ids)) {
        free(readmission);
        return;
    }
    memcpy(readmission->request, login->key.request, SHA256_DIGEST_LENGTH);
    readmission->answered_at = now_ms();
    readmission->until = login->started + for_ms;
    list_append(&state->by_use, &readmission->by_use, readmission);
    state->bytes += readmission->bytes;
}

/* Using */

/* Takes the response to a poll that has reported all changes. */
void open_readmission_window(struct plugin *plugin, const cJSON *response, int64_t asked_at) {
    struct readmissions *state = plugin->readmissions;
    const cJSON *window = cJSON_GetObjectItemCaseSensitive(response, "readmission_window");
    int64_t window_ms = least(millis_in(window, "ms", 0), plugin->options.cache_ms);
    int64_t lists_last_ms = plugin->options.cache_ms + plugin->options.stale_ms - MIN_LIST_MS;
    state->window_end = greatest(state->window_end, asked_at + window_ms);
    state->outage_window_end = asked_at + least(millis_in(window, "outage_ms", 0), lists_last_ms);
}

/* A list can lack a change of the last second. That must not release a whole queue while a node can decide. */
static bool is_window_open(const struct plugin *plugin, const struct readmission *readmission, int64_t now) {
    const struct readmissions *state = plugin->readmissions;
    if (now < state->window_end && !readmission->prefers_node) {
        return true;
    }
    return now < state->outage_window_end && do_all_polls_fail(plugin);
}

static size_t bytes_of_note(const char *note) {
    return strlen(note) + strlen("\"\",");
}

static void note_use(struct readmissions *state, const cJSON *response) {
    const char *note = text_of(cJSON_GetObjectItemCaseSensitive(response, "readmission"), "note");
    if (state->unreported_bytes > MAX_UNREPORTED_BYTES) {
        return;
    }
    if (cJSON_AddItemToArray(state->unreported, cJSON_CreateString(note))) {
        state->unreported_bytes += bytes_of_note(note);
    }
}

/* Returns the earlier response to this login, or NULL if a node must decide. */
cJSON *readmit(struct plugin *plugin, const char *id, const struct login *login) {
    struct readmissions *state = plugin->readmissions;
    struct readmission *readmission = find_readmission(state, id);
    if (!readmission) {
        return NULL;
    }
    int64_t now = now_ms();
    if (CRYPTO_memcmp(readmission->request, login->key.request, SHA256_DIGEST_LENGTH) || now >= readmission->until) {
        free_readmission(state, readmission);
        return NULL;
    }
    /* A node must first have the answers about the queued topics. */
    if (login->has_history || !is_window_open(plugin, readmission, now)) {
        return NULL;
    }
    cJSON *response = cJSON_Parse(readmission->response);
    bool holds = is_lease_untouched(plugin->leases, cJSON_GetObjectItemCaseSensitive(response, "lease"));
    if (!holds || !cJSON_AddNumberToObject(response, "age_ms", (double)(now - readmission->answered_at))) {
        cJSON_Delete(response);
        free_readmission(state, readmission);
        return NULL;
    }
    list_remove(&readmission->by_use);
    list_append(&state->by_use, &readmission->by_use, readmission);
    note_use(state, response);
    if (readmission->prefers_node) {
        cJSON_AddTrueToObject(response, "prefers_node");
    }
    return response;
}

bool is_readmission(const cJSON *response) {
    return cJSON_GetObjectItemCaseSensitive(response, "age_ms") != NULL;
}

/* The durations in the response to a login count from this time. */
int64_t time_of_response(const cJSON *response) {
    return now_ms() - millis_in(response, "age_ms", 0);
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
    list_init(&state->by_use);
    state->unreported = cJSON_CreateArray();
    state->report = cJSON_CreateArray();
    return state->unreported && state->report;
}

void free_readmissions(struct plugin *plugin) {
    struct readmissions *state = plugin->readmissions;
    if (!state) {
        return;
    }
    while (list_first(&state->by_use)) {
        free_readmission(state, list_first(&state->by_use));
    }
    cJSON_Delete(state->unreported);
    cJSON_Delete(state->report);
    free(state);
}
