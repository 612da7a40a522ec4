/* Tells the records of clients, sessions and leases that a connection begins or ends. */

#include "sessions.h"

/* A connection takes the session of its ID. Without a login, the plugin learns of that only at its first topic. */
static void take_session(struct plugin *plugin, struct client *client) {
    keep_login(plugin, client->id);
    client->may_have_subscriptions = !client->starts_clean;
    if (!client->starts_clean) {
        begin_queue_check(plugin, client, find_session(plugin, client->id));
    }
    take_shares(plugin, client);
    begin_session(plugin, client);
}

/* Completes an allowed login. */
void admit_client(struct plugin *plugin, struct client *client, const struct login_answer *answer) {
    const cJSON *response = answer->response;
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
    read_expiry(plugin, client, response);
    if (is_first_login) {
        take_session(plugin, client);
    } else {
        client->may_have_subscriptions = true;
        take_shares(plugin, client);
    }
    if (is_first_login && plugin->has_ticks && has_flag(response, "is_first_session")) {
        begin_first_session(plugin, client);
    }

    struct lease *lease = begin_lease(plugin, client, answer->is_readmission);
    if (lease && !answer->is_readmission) {
        read_lease_of_login(plugin, lease, answer);
    }
    check_shares_soon(plugin, lease);
    /* A node that lags can admit a client whose revocation the plugin has seen already. */
    bool is_behind =
        !answer->is_readmission && strtoll(text_of(response, "session"), NULL, 10) < plugin->nodes.seen_revision;
    if (is_behind) {
        suspect_client(plugin, client);
    }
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
        take_session(plugin, client);
        follow_queue_check(plugin, event);
    }
    return client;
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
        take_lease_offline(plugin, client->lease, keeps_session);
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
