/* Records which connections have logged in. */

#include "sessions.h"

void start_clients(struct plugin *plugin) {
    list_init(&plugin->clients.all);
    list_init(&plugin->clients.expiring);
    list_init(&plugin->disconnects.due);
    plugin->clients.next_expiry = NEVER;
}

bool has_certificate(struct mosquitto *connection) {
    X509 *certificate = mosquitto_client_certificate(connection);
    bool is_present = certificate != NULL;
    X509_free(certificate);
    return is_present;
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
        end_queue_check(plugin);
    }
    clear_expiry(client);
    release_client_id(client);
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
static void read_expiry(struct plugin *plugin, struct client *client, const cJSON *response) {
    const cJSON *time_left = cJSON_GetObjectItem(response, "expires_in_ms");
    clear_expiry(client);
    if (!cJSON_IsNumber(time_left) || !(time_left->valuedouble >= 0 && time_left->valuedouble < 1e15)) {
        return;
    }
    client->expires_at = time_of_response(response) + (int64_t)time_left->valuedouble;
    plugin->clients.next_expiry = least(plugin->clients.next_expiry, client->expires_at);
    list_append(&plugin->clients.expiring, &client->among_expiring, client);
}

/* Completes a login with the node's response. */
void admit_client(struct plugin *plugin, struct client *client, const cJSON *response) {
    bool is_first_login = !client->is_admitted;
    free(client->pending_address);
    client->pending_address = NULL;
    client->is_admitted = true;
    claim_client_id(client);
    if (!*text_of(client->names, "username") && *text_of(response, "username")) {
        cJSON_DeleteItemFromObject(client->names, "username");
        add_text(client->names, "username", text_of(response, "username"));
    }
    add_text(client->names, "session", text_of(response, "session"));
    /* The polls have shown that no revocation concerns a readmission. */
    if (!is_readmission(response)) {
        note_login(plugin, client);
    } else if (has_flag(response, "prefers_node")) {
        /* A node that has forgotten the login takes it from the ticket in this check. */
        suspect_client(plugin, client);
    }
    read_expiry(plugin, client, response);
    if (is_first_login) {
        begin_session(plugin, client);
    } else {
        client->may_have_subscriptions = true;
    }
    if (is_first_login && plugin->has_ticks && !is_readmission(response) && has_flag(response, "is_first_session")) {
        begin_first_session(plugin, client);
    }
    begin_lease(plugin, client, response);
    check_shares_soon(plugin, client->lease);
}

/* The record of a connection that is admitted, or NULL. */
struct client *find_connected_client(struct plugin *plugin, struct mosquitto *connection) {
    struct client *client = find_client(plugin, connection);
    const char *id = mosquitto_client_id(connection);
    /* A record with another ID is that of an earlier connection in the same memory. */
    return client && !client->pending_address && (!id || !strcmp(id, client->id)) ? client : NULL;
}

/* The record of a connection that Mosquitto asks about, or NULL if the question can be about a client that has left.
 *
 * With `use_identity_as_username`, or by another plugin, a client is connected without a login, and the plugin first
 * hears of it now. It gets a record too, so that a revocation disconnects it. */
struct client *find_asking_client(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct mosquitto *connection = event->client;
    struct client *client = find_connected_client(plugin, connection);
    if (client) {
        return client;
    }
    forget_client(plugin, connection);
    bool is_ending = is_disconnecting(plugin, connection) || has_just_left(plugin, connection);
    if (!mosquitto_client_id(connection) || is_ending || !are_readable(names_of(connection))) {
        return NULL;
    }
    /* Without a certificate, a publication can be a will or a retained message. */
    bool is_proven = has_certificate(connection);
    if (!is_proven && (event->access == MOSQ_ACL_WRITE || !mosquitto_client_address(connection))) {
        return NULL;
    }
    client = new_client(plugin, connection, false);
    if (client) {
        client->is_unproven = !is_proven;
        claim_client_id(client);
        suspect_client(plugin, client);
        begin_session(plugin, client);
        follow_queue_check(plugin, event);
    }
    return client;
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

/* Empties the client ID of a connection that ends in the middle of its login.
 *
 * Up to 2.0.12, Mosquitto would take the session of that ID out of its table, whoever owns it. Mosquitto clears the ID
 * of a refused login for this reason, but offers a plugin no function for that, and does not tell its version. The text
 * is the connection's own memory, and no table has it as a key yet. */
static void empty_claimed_id(struct client *client) {
    char *id = (char *)mosquitto_client_id(client->connection);
    if (is_mosquitto_2_1() || !client->is_first_exchange || !id || strcmp(id, client->id)) {
        return;
    }
    *id = '\0';
    *client->id = '\0';
}

void end_connection(struct plugin *plugin, struct mosquitto *connection, int event_kind) {
    note_departure(plugin, connection);
    struct client *client = find_client(plugin, connection);
    /* A login that has not ended only claims its client ID. */
    bool only_claims_id = client && client->pending_address && !client->is_revoked;
    bool keeps_session = !only_claims_id && leave_session(plugin, connection, event_kind);
    if (client) {
        leave_first_session(plugin, client, !may_outlast(connection, event_kind));
    }
    if (client && client->lease) {
        hand_over_lease(plugin, client->lease, keeps_session);
    }
    /* A delayed login gets this event only with its denial, and then has no will. */
    bool may_have_will = client && client->pending_address && (client->auth_method || client->is_revoked);
    if (may_have_will && !client->has_left) {
        client->has_left = true;
        empty_claimed_id(client);
    } else {
        forget_client(plugin, connection);
    }
}
