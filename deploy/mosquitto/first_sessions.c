/* Tells the nodes which logins they can forget, so that random client IDs do not fill their table.
 *
 * Mosquitto asks about offline sessions and the senders of retained messages by their names, and the nodes remember
 * each login for that. They need not if the first session with these names has ended and left nothing behind. A report
 * that is lost only keeps the login longer. */

#include "leases.h"

/* The will of the client comes in this time, and it can be retained. */
#define REPORT_DELAY_MS 5000
/* Further ends are not reported. */
#define MAX_ENDED_BYTES (16 << 20)
/* A node reads at most 1 MiB, and the poll can also list suspects, leases and readmissions. */
#define MAX_REPORT_BYTES 100000

struct first_session {
    const char *id;
    /* The number of its login, as in struct client. */
    uint64_t login;
    /* The names and the ticket of its client. They are NULL until the session has ended. */
    char *report;
    int64_t ended_at;
    struct list_node among_ended;
    char text[];
};

void start_first_sessions(struct plugin *plugin) {
    list_init(&plugin->first_sessions.ended);
}

static int compare_ids(const void *one, const void *other) {
    return strcmp(((const struct first_session *)one)->id, ((const struct first_session *)other)->id);
}

static struct first_session *find(struct plugin *plugin, const char *id) {
    struct first_session **found = tfind(&(struct first_session){.id = id}, &plugin->first_sessions.by_id, compare_ids);
    return found ? *found : NULL;
}

static void forget(struct plugin *plugin, struct first_session *session) {
    if (!session) {
        return;
    }
    tdelete(session, &plugin->first_sessions.by_id, compare_ids);
    list_remove(&session->among_ended);
    plugin->first_sessions.ended_bytes -= session->report ? strlen(session->report) : 0;
    cJSON_free(session->report);
    free(session);
}

/* The login of this client ID is still needed: the ID has connected again, or has a retained message. */
void keep_login(struct plugin *plugin, const char *id) {
    forget(plugin, find(plugin, id));
}

/* The client ID must have no record. */
void begin_first_session(struct plugin *plugin, const struct client *client) {
    struct first_session *session = calloc(1, sizeof *session + strlen(client->id) + 1);
    if (!session) {
        return;
    }
    session->id = strcpy(session->text, client->id);
    session->login = client->login;
    if (!tsearch(session, &plugin->first_sessions.by_id, compare_ids)) {
        free(session);
    }
}

/* Call it before the record of a client is freed. Only the first call counts. */
void leave_first_session(struct plugin *plugin, const struct client *client, bool has_ended) {
    struct first_sessions *state = &plugin->first_sessions;
    struct first_session *session = find(plugin, client->id);
    if (!session || session->login != client->login || session->report) {
        return;
    }
    if (has_ended && state->ended_bytes < MAX_ENDED_BYTES) {
        session->report = cJSON_PrintUnformatted(client->names);
    }
    if (!session->report) {
        forget(plugin, session);
        return;
    }
    session->ended_at = now_ms();
    state->ended_bytes += strlen(session->report);
    list_append(&state->ended, &session->among_ended, session);
}

void report_ended_sessions(struct plugin *plugin, cJSON *poll) {
    cJSON *ended = NULL;
    for (size_t bytes = 0; bytes < MAX_REPORT_BYTES;) {
        struct first_session *session = list_first(&plugin->first_sessions.ended);
        if (!session || now_ms() - session->ended_at < REPORT_DELAY_MS) {
            return;
        }
        ended = ended ? ended : cJSON_AddArrayToObject(poll, "ended");
        if (!ended) {
            return;
        }
        cJSON_AddItemToArray(ended, cJSON_CreateRaw(session->report));
        bytes += strlen(session->report);
        struct lease *lease = find_readmitting_lease(plugin->leases, session->id);
        if (lease) {
            lease->is_dormant = true;
        }
        forget(plugin, session);
    }
}

/* Call it after the clients are freed. */
void free_first_sessions(struct plugin *plugin) {
    while (list_first(&plugin->first_sessions.ended)) {
        forget(plugin, list_first(&plugin->first_sessions.ended));
    }
}
