/* Records which connections have logged in, and disconnects them when their login expires. */

#include "leases.h"

/* How often the plugin looks for expired clients at most. */
#define EXPIRY_INTERVAL_MS 100

void start_clients(struct plugin *plugin) {
    list_init(&plugin->clients.all);
    list_init(&plugin->clients.expiring);
    plugin->clients.next_expiry = NEVER;
}

static const char *or_empty(const char *text) {
    return text ? text : "";
}

struct client_names names_of(struct mosquitto *connection) {
    return (struct client_names){
        .username = or_empty(mosquitto_client_username(connection)),
        .id = or_empty(mosquitto_client_id(connection)),
        .address = or_empty(mosquitto_client_address(connection)),
    };
}

cJSON *new_request(struct plugin *plugin, struct client_names names) {
    cJSON *request = cJSON_CreateObject();
    add_text(request, "listener", plugin->options.listener);
    add_text(request, "namespace", plugin->options.namespace);
    add_text(request, "username", names.username);
    add_text(request, "client_id", names.id);
    add_text(request, "peer_host", names.address);
    return request;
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

/* The caller frees the record. */
static void remove_client(struct plugin *plugin, struct client *client) {
    *recent_slot(plugin, client->connection) = NULL;
    tdelete(client, &plugin->clients.by_connection, compare_clients);
    list_remove(&client->among_all);
    clear_expiry(client);
    free_lease(plugin, client->lease);
}

void forget_client(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = find_client(plugin, connection);
    if (!client) {
        return;
    }
    remove_client(plugin, client);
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

/* Completes a login with the node's response. The expiry must not be early, or the client could reconnect with the same
 * token. */
void admit_client(struct plugin *plugin, struct client *client, const cJSON *response) {
    const cJSON *time_left = cJSON_GetObjectItem(response, "expires_in_ms");
    free(client->pending_address);
    client->pending_address = NULL;
    client->is_admitted = true;
    clear_expiry(client);
    if (!*text_of(client->names, "username") && *text_of(response, "username")) {
        cJSON_DeleteItemFromObject(client->names, "username");
        add_text(client->names, "username", text_of(response, "username"));
    }
    add_text(client->names, "session", text_of(response, "session"));
    note_login(plugin, client);
    begin_lease(plugin, client, response);
    if (!cJSON_IsNumber(time_left) || !(time_left->valuedouble >= 0 && time_left->valuedouble < 1e15)) {
        return;
    }
    client->expires_at = now_ms() + (int64_t)time_left->valuedouble;
    plugin->clients.next_expiry = least(plugin->clients.next_expiry, client->expires_at);
    list_append(&plugin->clients.expiring, &client->among_expiring, client);
}

/* The record of a connection that Mosquitto asks about, or NULL if the client is offline.
 *
 * With `use_identity_as_username`, a client is connected without a login, and the plugin first hears of it now. It gets
 * a record too, so that a revocation disconnects it. */
struct client *find_asking_client(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = find_client(plugin, connection);
    const char *id = mosquitto_client_id(connection);
    /* A record with another ID is that of an earlier connection in the same memory. */
    if (client && (!id || !strcmp(id, client->id))) {
        return client;
    }
    if (client) {
        forget_client(plugin, connection);
    }
    X509 *certificate = mosquitto_client_certificate(connection);
    X509_free(certificate);
    if (!certificate || !id || plugin->clients.is_disconnecting) {
        return NULL;
    }
    client = new_client(plugin, connection, false);
    if (client) {
        suspect_client(plugin, client);
    }
    return client;
}

/* Whether a connection has begun a login and not completed it.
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

void end_connection(struct plugin *plugin, struct mosquitto *connection) {
    note_departure(plugin, connection);
    struct client *client = find_client(plugin, connection);
    if (client && client->lease) {
        hand_over_lease(plugin, client->lease, !mosquitto_client_clean_session(connection));
    }
    /* A delayed login gets this event only with its denial, and then has no will. */
    bool may_have_will = client && client->pending_address && client->auth_method && !client->has_left;
    if (may_have_will) {
        client->has_left = true;
    } else {
        forget_client(plugin, connection);
    }
}

/* Without its will, which the holder of a stolen device has chosen. */
void disconnect_revoked_client(struct plugin *plugin, struct client *client) {
    char *id = strdup(client->id);
    if (!id) {
        return;
    }
    forget_client(plugin, client->connection);
    mosquitto_log_printf(MOSQ_LOG_NOTICE, "portcullis: client %s is revoked", id);
    plugin->clients.is_disconnecting = true;
    mosquitto_kick_client_by_clientid(id, false);
    plugin->clients.is_disconnecting = false;
    free(id);
}

/* The clients send their will, and their session queues messages. */
void disconnect_expired_clients(struct plugin *plugin) {
    int64_t now = now_ms();
    int64_t next_expiry = NEVER;
    if (now < plugin->clients.next_expiry) {
        return;
    }
    struct list expired;
    list_init(&expired);
    struct client *next;
    for (struct client *client = list_first(&plugin->clients.expiring); client; client = next) {
        next = list_next(&client->among_expiring);
        if (now < client->expires_at) {
            next_expiry = least(next_expiry, client->expires_at);
            continue;
        }
        remove_client(plugin, client);
        list_append(&expired, &client->among_expiring, client);
    }
    plugin->clients.next_expiry = greatest(next_expiry, now + EXPIRY_INTERVAL_MS);
    /* Only after the walk, because Mosquitto calls the plugin while it disconnects a client. */
    while (list_first(&expired)) {
        struct client *client = list_first(&expired);
        list_remove(&client->among_expiring);
        mosquitto_log_printf(MOSQ_LOG_NOTICE, "portcullis: the login of client %s has expired", client->id);
        /* Mosquitto then checks the client's subscriptions again, and removes those that are denied. */
        plugin->clients.is_disconnecting = true;
        mosquitto_kick_client_by_clientid(client->id, true);
        plugin->clients.is_disconnecting = false;
        free_client(client);
    }
}
