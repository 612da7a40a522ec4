/* Disconnects clients, and decides which subscriptions their sessions keep.
 *
 * Mosquitto disconnects whatever has a client ID. If that is an offline session and its will is to be dropped, 2.0 puts
 * it into its list of expiring sessions a second time, and crashes later. So the plugin names an ID only while its own
 * record is the live connection with that ID. */

#include "sessions.h"

/* How often the plugin looks for expired clients at most. */
#define EXPIRY_INTERVAL_MS 100

/* Whether the plugin is disconnecting this client now. */
bool is_disconnecting(const struct plugin *plugin, struct mosquitto *connection) {
    const char *id = plugin->disconnects.running_id;
    return id && !strcmp(id, names_of(connection).id);
}

/* Mosquitto checks each subscription of a client that is disconnected, and removes it after any answer but a yes. A
 * client that finds its session present does not subscribe again, and each delivery is checked anyway. So only a share
 * is removed, because it would take messages from the other members. */
bool keeps_subscription(struct plugin *plugin, const char *filter) {
    if (!is_share(filter)) {
        return true;
    }
    const struct disconnects *state = &plugin->disconnects;
    return state->running_cause != REVOKED && !has_lost_share(plugin, state->running_id, filter);
}

static void log_disconnect(const char *id, enum cause cause) {
    switch (cause) {
        case REVOKED:
        case LOGIN_ENDED:
            log_line(MOSQ_LOG_NOTICE, "client %s is revoked", id);
            break;
        case EXPIRED:
            log_line(MOSQ_LOG_NOTICE, "the login of client %s has expired", id);
            break;
        case UNDECIDED:
            log_line(MOSQ_LOG_NOTICE, "client %s must reconnect, because its messages cannot be decided now", id);
            break;
        case LOST_SHARE:
            log_line(MOSQ_LOG_NOTICE, "client %s has lost the right to a shared subscription", id);
            break;
        case QUEUE_CHECKED:
            log_line(MOSQ_LOG_NOTICE, "client %s must reconnect, because some of its queued messages were denied", id);
            break;
    }
}

static void kick(struct plugin *plugin, const char *id, enum cause cause, bool sends_will) {
    plugin->disconnects.running_id = id;
    plugin->disconnects.running_cause = cause;
    mosquitto_kick_client_by_clientid(id, sends_will);
    plugin->disconnects.running_id = NULL;
    log_disconnect(id, cause);

    struct session *session = find_session(plugin, id);
    if (!session) {
        return;
    }
    session->was_checked |= cause == QUEUE_CHECKED;
    if (cause == REVOKED) {
        forget_shares(plugin, session);
    } else {
        forget_lost_shares(plugin, session);
    }
}

/* Frees the record. Call it from a tick only. */
void disconnect_client(struct plugin *plugin, struct client *client, enum cause cause) {
    char *id = holds_client_id(client) ? strdup(client->id) : NULL;
    /* A client that has its name from a certificate can have replaced a WebSocket and left, all without an event. */
    bool is_websocket = is_websocket_of_2_0(client);
    /* Where Mosquitto cannot safely drop a will, the plugin denies it. */
    bool sends_will = !drops_will(cause) || is_websocket || client->is_unproven;
    struct mosquitto *connection = client->connection;
    if (drops_will(cause)) {
        end_readmission(plugin->leases, client->lease);
    }
    if (id) {
        note_disconnect(plugin, client);
    }
    /* The list decides about the will and the queue. After a revocation, the session gets a new one. */
    if (id && client->lease && cause != REVOKED) {
        client->lease->terms.must_log_in |= cause == LOGIN_ENDED;
        take_lease_offline(plugin, client->lease, client->may_have_subscriptions);
    }
    forget_client(plugin, connection);
    if (!id) {
        return;
    }
    if (drops_will(cause) && is_websocket) {
        make_stranger(plugin, connection);
    }
    kick(plugin, id, cause, sends_will);
    /* Otherwise the next lease of the session says whether its client can be locked out. */
    if (cause == LOGIN_ENDED && !plugin->options.cache_ms) {
        await_member(plugin, find_session(plugin, id));
    }
    free(id);
}

/* A kick with the will does nothing to an offline session but check its subscriptions. */
static void remove_lost_shares(struct plugin *plugin, struct session *session) {
    list_remove(&session->among_losers);
    char *id = session->offline ? strdup(session->id) : NULL;
    if (id) {
        kick(plugin, id, LOST_SHARE, true);
    }
    free(id);
}

/* The clients send their will, and their session queues messages. */
static void find_expired_clients(struct plugin *plugin, int64_t now) {
    if (now < plugin->clients.next_expiry) {
        return;
    }
    int64_t next_expiry = NEVER;
    for (struct client *client = list_first(&plugin->clients.expiring); client;
         client = list_next(&client->among_expiring)) {
        if (now < client->expires_at) {
            next_expiry = least(next_expiry, client->expires_at);
        } else {
            disconnect_soon(plugin, client, EXPIRED);
        }
    }
    plugin->clients.next_expiry = greatest(next_expiry, now + EXPIRY_INTERVAL_MS);
}

/* Call it from a tick only. Mosquitto calls the plugin during each disconnect, which can change both lists. */
void disconnect_due_clients(struct plugin *plugin, int64_t now) {
    find_expired_clients(plugin, now);
    while (list_first(&plugin->disconnects.due)) {
        struct client *client = list_first(&plugin->disconnects.due);
        disconnect_client(plugin, client, client->due_for);
    }
    give_up_on_members(plugin, now);
    while (list_first(&plugin->sessions.with_lost_shares)) {
        remove_lost_shares(plugin, list_first(&plugin->sessions.with_lost_shares));
    }
}
