/* Keeps the clients connected when Mosquitto reloads its configuration.
 *
 * During a reload, Mosquitto repeats the password check for each session, also for offline ones and for those that have
 * used SCRAM. The nodes cannot decide these again: the broker would wait too long, and a password or token may only
 * have been valid at the login. The event looks like that of a new connection, and a new connection can get the memory
 * of an earlier one. */

#include "plugin.h"

/* Mosquitto 2.0 reloads further plugins and its own files only after MOSQ_ERR_PLUGIN_DEFER. 2.1 takes that for an
 * error, and stops. */
int begin_reload(struct plugin *plugin) {
    plugin->reloads.count++;
    plugin->reloads.is_running = true;
    return is_mosquitto_2_1() ? MOSQ_ERR_SUCCESS : MOSQ_ERR_PLUGIN_DEFER;
}

/* Call it from each tick. No event reports the end of a reload. */
void end_reload(struct plugin *plugin) {
    plugin->has_ticks = true;
    plugin->reloads.is_running = false;
}

/* A reload disconnects a client whose user name is NULL without asking the plugin, unless the broker has
 * `allow_anonymous true`. */
int ensure_username(struct mosquitto *connection) {
    return mosquitto_client_username(connection) ? MOSQ_ERR_SUCCESS : mosquitto_set_username(connection, "");
}

static void hash_password(const char *password, unsigned char hash[SHA256_DIGEST_LENGTH]) {
    if (!password) {
        password = "";
    }
    SHA256((const unsigned char *)password, strlen(password), hash);
}

/* Records what the next reload needs to recognise an allowed login. */
void note_password(struct plugin *plugin, struct client *client, const char *password) {
    hash_password(password, client->password_hash);
    client->may_be_offline = has_left_before_reload(plugin, client);
}

/* Whether the state of Mosquitto proves that it has accepted this connection earlier. */
static bool has_session(const struct plugin *plugin, struct mosquitto *connection) {
    /* Mosquitto 2.1 finds a connection by its ID only after the login. */
    if (is_mosquitto_2_1()) {
        return is_known_by_id(connection, mosquitto_client_id(connection));
    }
    if (!plugin->reloads.is_running) {
        return false;
    }
    /* Between a reload and the next tick, Mosquitto 2.0 reads only from WebSockets. */
    if (plugin->has_ticks && mosquitto_client_protocol(connection) == mp_mqtt) {
        return true;
    }
    /* A new connection has no subscriptions. Only a session from the persistence file has no address. */
    return mosquitto_client_sub_count(connection) > 0 || !mosquitto_client_address(connection);
}

static bool has_name(const struct client *client, const char *field, const char *value) {
    return !strcmp(text_of(client->names, field), value ? value : "");
}

static struct client *find_admitted_client(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = find_client(plugin, connection);
    if (!client || !client->is_admitted) {
        return NULL;
    }
    if (!has_name(client, "client_id", mosquitto_client_id(connection))) {
        return NULL;
    }
    if (!has_name(client, "peer_host", mosquitto_client_address(connection))) {
        return NULL;
    }
    return client;
}

/* The record alone decides for WebSockets of Mosquitto 2.0, and for a broker without ticks. 2.0 reports the end of each
 * admitted connection, which removes its record. A record also counts only once for each reload, and only with the
 * credentials of its login. */
static bool repeats_login(
    const struct plugin *plugin, const struct client *client, const struct mosquitto_evt_basic_auth *event
) {
    if (is_mosquitto_2_1() || !plugin->reloads.is_running || client->last_reload == plugin->reloads.count) {
        return false;
    }
    if (client->may_be_offline || !has_name(client, "username", event->username)) {
        return false;
    }
    if (client->auth_method) {
        return true;
    }
    unsigned char hash[SHA256_DIGEST_LENGTH];
    hash_password(event->password, hash);
    return now_ms() < client->expires_at && !CRYPTO_memcmp(hash, client->password_hash, sizeof hash);
}

/* A session without a record is offline, or an earlier plugin has admitted its client and no longer does. A kick ends
 * only the latter. */
static void disconnect_unless_offline(struct plugin *plugin, struct mosquitto *connection) {
    const char *id = mosquitto_client_id(connection);
    if (!id || !mosquitto_client_address(connection)) {
        return;
    }
    plugin->reloads.keeps_subscriptions = true;
    mosquitto_kick_client_by_clientid(id, true);
    plugin->reloads.keeps_subscriptions = false;
}

/* Returns true if the password check is part of a reload, and must succeed without a login. */
bool keep_session(struct plugin *plugin, const struct mosquitto_evt_basic_auth *event) {
    struct client *client = find_admitted_client(plugin, event->client);
    if (client) {
        if (!has_session(plugin, event->client) && !repeats_login(plugin, client, event)) {
            return false;
        }
        client->last_reload = plugin->reloads.count;
        return true;
    }
    if (!has_session(plugin, event->client)) {
        return false;
    }
    /* After a denial, Mosquitto would put an offline session into its list of expiring sessions a second time. */
    disconnect_unless_offline(plugin, event->client);
    return true;
}
