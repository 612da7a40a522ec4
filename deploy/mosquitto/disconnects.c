/* Disconnects clients that are revoked, or whose login has expired.
 *
 * Mosquitto disconnects whatever has a client ID. If that is an offline session and its will is to be dropped, 2.0 puts
 * it into its list of expiring sessions a second time, and crashes later. So the plugin names an ID only while its own
 * record is the live connection with that ID. */

#include "plugin.h"

/* How often the plugin looks for expired clients at most. */
#define EXPIRY_INTERVAL_MS 100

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

void release_client_id(struct client *client) {
    if (websocket_client_with_id_of(client) == client) {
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

static bool holds_client_id(const struct client *client) {
    return is_mosquitto_2_1() ? is_known_by_id(client->connection, client->id) : !client->is_replaced;
}

enum cause {
    REVOKED,
    EXPIRED
};

/* Frees the record. Mosquitto checks the client's subscriptions again, and removes those that are denied. */
static void disconnect(struct plugin *plugin, struct client *client, enum cause cause) {
    char *id = holds_client_id(client) ? strdup(client->id) : NULL;
    /* A client that has its name from a certificate can have replaced a WebSocket and left, all without an event. */
    bool may_be_offline = websocket_client_with_id_of(client) == client;
    struct mosquitto *connection = client->connection;
    forget_client(plugin, connection);
    if (!id) {
        return;
    }
    if (cause == REVOKED) {
        log_line(MOSQ_LOG_NOTICE, "client %s is revoked", id);
    } else {
        log_line(MOSQ_LOG_NOTICE, "the login of client %s has expired", id);
    }
    /* The holder of a stolen device has chosen its will. Where Mosquitto cannot safely drop it, the plugin denies it.
     */
    bool sends_will = cause == EXPIRED || may_be_offline;
    if (cause == REVOKED && may_be_offline) {
        make_stranger(plugin, connection);
    }
    plugin->clients.is_disconnecting = true;
    mosquitto_kick_client_by_clientid(id, sends_will);
    plugin->clients.is_disconnecting = false;
    free(id);
}

void disconnect_revoked_client(struct plugin *plugin, struct client *client) {
    disconnect(plugin, client, REVOKED);
}

/* The clients send their will, and their session queues messages. */
void disconnect_expired_clients(struct plugin *plugin) {
    int64_t now = now_ms();
    if (now < plugin->clients.next_expiry) {
        return;
    }
    int64_t next_expiry = NEVER;
    struct list expired;
    list_init(&expired);
    struct client *next;
    for (struct client *client = list_first(&plugin->clients.expiring); client; client = next) {
        next = list_next(&client->among_expiring);
        if (now < client->expires_at) {
            next_expiry = least(next_expiry, client->expires_at);
            continue;
        }
        list_remove(&client->among_expiring);
        list_append(&expired, &client->among_expiring, client);
    }
    plugin->clients.next_expiry = greatest(next_expiry, now + EXPIRY_INTERVAL_MS);
    /* Only after the walk, because Mosquitto calls the plugin while it disconnects a client. */
    while (list_first(&expired)) {
        disconnect(plugin, list_first(&expired), EXPIRED);
    }
}
