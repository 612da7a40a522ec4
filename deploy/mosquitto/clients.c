/* Records which connections have logged in, and which of them must be checked or disconnected. */

#include "sessions.h"

void start_clients(struct plugin *plugin) {
    list_init(&plugin->clients.all);
    list_init(&plugin->clients.expiring);
    list_init(&plugin->disconnects.due);
    plugin->clients.next_expiry = NEVER;
}

/* Mosquitto 2.0 reports the end of a replaced WebSocket only when it can write to it, which can take minutes. This tree
 * has the clients of WebSockets by their ID. The plugins of all listeners share it, as their clients share the IDs. */
static void *websocket_clients;

static int compare_client_ids(const void *one, const void *other) {
    return strcmp(((const struct client *)one)->id, ((const struct client *)other)->id);
}

static struct client *websocket_client_with_id_of(const struct client *client) {
    struct client **found = tfind(client, &websocket_clients, compare_client_ids);
    return found ? *found : NULL;
}

bool is_websocket_of_2_0(const struct client *client) {
    return websocket_client_with_id_of(client) == client;
}

static void release_client_id(struct client *client) {
    if (is_websocket_of_2_0(client)) {
        tdelete(client, &websocket_clients, compare_client_ids);
    }
}

/* Records that Mosquitto knows this client by its ID from now on. 2.1 can be asked for that instead. */
void claim_client_id(struct client *client) {
    if (is_mosquitto_2_1()) {
        return;
    }
    struct client *earlier = websocket_client_with_id_of(client);
    if (earlier && earlier != client) {
        earlier->is_replaced = true;
        release_client_id(earlier);
    }
    if (mosquitto_client_protocol(client->connection) == mp_websockets) {
        tsearch(client, &websocket_clients, compare_client_ids);
    }
}

bool holds_client_id(const struct client *client) {
    return is_mosquitto_2_1() ? is_known_by_id(client->connection, client->id) : !client->is_replaced;
}

/* The holder of a stolen device has chosen its will. */
bool drops_will(enum cause cause) {
    return cause == REVOKED || cause == LOGIN_ENDED;
}

/* Mosquitto must not disconnect a client while it asks about a message, so the next tick does. */
void disconnect_soon(struct plugin *plugin, struct client *client, enum cause cause) {
    if (!is_listed(&client->among_due)) {
        list_append(&plugin->disconnects.due, &client->among_due, client);
        client->due_for = cause;
    } else if (drops_will(cause)) {
        client->due_for = cause;
    }
}

/* The next poll asks whether this client is revoked. */
void suspect_client(struct plugin *plugin, struct client *client) {
    client->is_suspect = true;
    plugin->clients.has_suspects = true;
}

static int compare_clients(const void *one, const void *other) {
    const struct client *a = one;
    const struct client *b = other;
    return memcmp(&a->connection, &b->connection, sizeof a->connection);
}

/* Mosquitto's record of a connection has more than 512 bytes, so neighbours in memory get different slots. */
static struct client **recent_slot(struct plugin *plugin, const struct mosquitto *connection) {
    return &plugin->clients.recent[(uintptr_t)connection / 512 % RECENT_CLIENT_SLOTS];
}

struct client *find_client(struct plugin *plugin, struct mosquitto *connection) {
    struct client **recent = recent_slot(plugin, connection);
    if (*recent && (*recent)->connection == connection) {
        return *recent;
    }
    struct client **found =
        tfind(&(struct client){.connection = connection}, &plugin->clients.by_connection, compare_clients);
    if (!found) {
        return NULL;
    }
    *recent = *found;
    return *found;
}

static void free_client(struct client *client) {
    free(client->id);
    free(client->pending_address);
    free(client->auth_method);
    free(client->exchange);
    cJSON_Delete(client->names);
    free(client);
}

static void clear_expiry(struct client *client) {
    list_remove(&client->among_expiring);
    client->expires_at = NEVER;
}

void forget_client(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = find_client(plugin, connection);
    if (!client) {
        return;
    }
    *recent_slot(plugin, connection) = NULL;
    tdelete(client, &plugin->clients.by_connection, compare_clients);
    list_remove(&client->among_all);
    list_remove(&client->among_due);
    if (plugin->queues.checked_client == client) {
        plugin->queues.checked_client = NULL;
    }
    clear_expiry(client);
    release_client_id(client);
    note_absent_member(plugin, client);
    leave_first_session(plugin, client, false);
    free_lease(plugin, client->lease);
    free_client(client);
}

void free_clients(struct plugin *plugin) {
    while (list_first(&plugin->clients.all)) {
        struct client *client = list_first(&plugin->clients.all);
        forget_client(plugin, client->connection);
    }
}

/* Replaces the record of a connection. Returns NULL if memory is short. */
struct client *new_client(struct plugin *plugin, struct mosquitto *connection, bool is_pending) {
    const char *id = mosquitto_client_id(connection);
    const char *address = mosquitto_client_address(connection);
    forget_client(plugin, connection);
    struct client *client = malloc(sizeof *client);
    if (!client) {
        return NULL;
    }
    *client = (struct client){
        .connection = connection,
        .id = strdup(id ? id : ""),
        .login = ++plugin->clients.login_count,
        .pending_address = is_pending ? strdup(address ? address : "") : NULL,
        .starts_clean = mosquitto_client_clean_session(connection),
        .last_reload = plugin->reloads.count,
        .expires_at = NEVER,
        .names = new_request(plugin, names_of(connection)),
    };
    if (client->id && client->names && (client->pending_address || !is_pending)
        && tsearch(client, &plugin->clients.by_connection, compare_clients)) {
        list_append(&plugin->clients.all, &client->among_all, client);
        return client;
    }
    free_client(client);
    return NULL;
}

/* The expiry must not be early, or the client could reconnect with the same token. */
void read_expiry(struct plugin *plugin, struct client *client, const cJSON *response) {
    const cJSON *time_left = cJSON_GetObjectItem(response, "expires_in_ms");
    clear_expiry(client);
    if (!cJSON_IsNumber(time_left) || !(time_left->valuedouble >= 0 && time_left->valuedouble < 1e15)) {
        return;
    }
    client->expires_at = now_ms() + (int64_t)time_left->valuedouble;
    plugin->clients.next_expiry = least(plugin->clients.next_expiry, client->expires_at);
    list_append(&plugin->clients.expiring, &client->among_expiring, client);
}

/* The record of a connection that is admitted, or NULL. */
struct client *find_connected_client(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = find_client(plugin, connection);
    const char *id = mosquitto_client_id(connection);
    /* A record with another ID is that of an earlier connection in the same memory. */
    return client && !client->pending_address && (!id || !strcmp(id, client->id)) ? client : NULL;
}

/* Whether a connection has begun a login and not completed it, or is a revoked WebSocket.
 *
 * Mosquitto publishes the will of such a client when it disconnects, under the name that it has claimed. So its record
 * stays until another connection gets the same memory. That one may have no login, if its certificate gives its name.
 */
bool is_stranger(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = find_client(plugin, connection);
    if (!client || !client->pending_address) {
        return false;
    }
    const char *id = mosquitto_client_id(connection);
    const char *address = mosquitto_client_address(connection);
    if ((!id || !strcmp(id, client->id)) && (!address || !strcmp(address, client->pending_address))) {
        return true;
    }
    forget_client(plugin, connection);
    return false;
}

/* Denies all further topics of a connection, also its will, whoever logs in with its names later. */
void make_stranger(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = new_client(plugin, connection, true);
    if (client) {
        client->is_revoked = true;
    }
}
