/* Records which sessions are offline. Mosquitto asks about them as about a connected client. */

#include "sessions.h"

/* Mosquitto does not report the end of every session. Beyond this size, the least recently used records are dropped. */
#define MAX_SESSION_BYTES (64 << 20)

void start_sessions(struct plugin *plugin) {
    list_init(&plugin->sessions.by_use);
    list_init(&plugin->sessions.connected_members);
    list_init(&plugin->sessions.awaited_members);
    list_init(&plugin->sessions.with_lost_shares);
}

static int compare_sessions(const void *one, const void *other) {
    return strcmp(((const struct session *)one)->id, ((const struct session *)other)->id);
}

struct session *find_session(struct plugin *plugin, const char *id) {
    struct session **found = tfind(&(struct session){.id = id}, &plugin->sessions.by_id, compare_sessions);
    return found ? *found : NULL;
}

static void free_session(struct plugin *plugin, struct session *session) {
    tdelete(session, &plugin->sessions.by_id, compare_sessions);
    list_remove(&session->by_use);
    list_remove(&session->among_members);
    list_remove(&session->among_losers);
    plugin->sessions.bytes -= session->bytes;
    cJSON_Delete(session->shares);
    cJSON_Delete(session->queued);
    free(session);
}

void free_sessions(struct plugin *plugin) {
    while (list_first(&plugin->sessions.by_use)) {
        free_session(plugin, list_first(&plugin->sessions.by_use));
    }
}

/* About the memory of a list of topics. Each is an object with up to three fields. */
static size_t memory_of(const cJSON *topics) {
    return topics ? json_bytes(topics) + (size_t)cJSON_GetArraySize(topics) * 4 * sizeof(cJSON) : 0;
}

/* Call it after each change of the lists of a session. */
void measure_session(struct plugin *plugin, struct session *session) {
    plugin->sessions.bytes -= session->bytes;
    session->bytes = sizeof *session + strlen(session->id) + memory_of(session->shares) + memory_of(session->queued);
    plugin->sessions.bytes += session->bytes;
}

void forget_shares(struct plugin *plugin, struct session *session) {
    cJSON_Delete(session->shares);
    session->shares = NULL;
    session->return_by = 0;
    list_remove(&session->among_members);
    list_remove(&session->among_losers);
    measure_session(plugin, session);
}

/* Call it before the record of a client is freed. */
void note_absent_member(struct plugin *plugin, const struct client *client) {
    struct session *session = list_first(&plugin->sessions.connected_members) ? find_session(plugin, client->id) : NULL;
    if (session && session->login == client->login && !session->return_by) {
        list_remove(&session->among_members);
    }
}

static void touch(struct plugin *plugin, struct session *session) {
    list_remove(&session->by_use);
    list_append(&plugin->sessions.by_use, &session->by_use, session);
}

/* Finds or creates a record. It can free other records, and returns NULL if memory is short. */
struct session *use_session(struct plugin *plugin, const char *id) {
    struct session *session = find_session(plugin, id);
    if (session) {
        touch(plugin, session);
        return session;
    }
    while (plugin->sessions.bytes > MAX_SESSION_BYTES) {
        free_session(plugin, list_first(&plugin->sessions.by_use));
    }
    session = calloc(1, sizeof *session + strlen(id) + 1);
    if (!session) {
        return NULL;
    }
    session->id = strcpy(session->text, id);
    if (!tsearch(session, &plugin->sessions.by_id, compare_sessions)) {
        free(session);
        return NULL;
    }
    touch(plugin, session);
    measure_session(plugin, session);
    return session;
}

static void free_if_empty(struct plugin *plugin, struct session *session) {
    if (!session->offline && !session->shares && !session->queued && !session->was_checked) {
        free_session(plugin, session);
    }
}

/* Whether it is certain that a message for this client only enters a queue. Only a restored session has no address. */
bool is_offline(struct plugin *plugin, struct mosquitto *connection) {
    if (!mosquitto_client_address(connection)) {
        return true;
    }
    struct session *session = find_session(plugin, names_of(connection).id);
    if (!session || session->offline != connection) {
        return false;
    }
    /* The session can have expired, and a connection without a login can have got its memory. */
    if (session->has_ended && has_certificate(connection)) {
        return false;
    }
    touch(plugin, session);
    return true;
}

/* A connection takes the session of its ID. */
void begin_session(struct plugin *plugin, struct client *client) {
    struct session *session = find_session(plugin, client->id);
    if (!session) {
        return;
    }
    if (session->offline == client->connection) {
        session->offline = NULL;
    }
    if (client->starts_clean) {
        forget_shares(plugin, session);
    }
    session->was_checked = false;
    cJSON_Delete(session->queued);
    session->queued = NULL;
    measure_session(plugin, session);
    free_if_empty(plugin, session);
}

/* The plugin disconnects a client. Mosquitto 2.0 reports the end of a WebSocket only later, and queues its messages
 * meanwhile. */
void note_disconnect(struct plugin *plugin, const struct client *client) {
    struct session *session = use_session(plugin, client->id);
    if (session) {
        session->offline = client->connection;
        session->has_ended = false;
    }
}

/* Mosquitto 2.0 does not tell whether a session of MQTT 5 outlasts its connection. Its Clean Start says nothing about
 * that. */
bool may_outlast(struct mosquitto *connection, int event_kind) {
    if (is_mosquitto_2_1()) {
        return event_kind == EVT_CLIENT_OFFLINE;
    }
    return mosquitto_client_protocol_version(connection) == 5 || !mosquitto_client_clean_session(connection);
}

/* Records the end of a connection that was admitted. Returns whether its session can get messages from now on. */
bool leave_session(struct plugin *plugin, struct mosquitto *connection, int event_kind) {
    const char *id = mosquitto_client_id(connection);
    if (!id) {
        return false;
    }
    struct session *session = find_session(plugin, id);
    bool is_own = session && session->offline == connection;
    /* A newer connection that takes the session takes its subscriptions too. 2.0.11 does not count shared ones. */
    bool has_subscriptions = mosquitto_client_sub_count(connection) > 0;
    bool stays = may_outlast(connection, event_kind) && (has_subscriptions || (session && session->shares));
    if (stays && !(is_own && session->has_ended)) {
        session = use_session(plugin, id);
        if (session) {
            session->offline = connection;
            session->has_ended = true;
        }
        return true;
    }
    if (is_own) {
        session->offline = NULL;
    }
    if (session && has_subscriptions) {
        free_session(plugin, session);
    } else if (session) {
        free_if_empty(plugin, session);
    }
    return false;
}
