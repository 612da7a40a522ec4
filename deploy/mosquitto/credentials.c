/* Turns the credentials of a client into a login, and the response of the node into the answer for Mosquitto. */

#include "plugin.h"

/* Adds the certificate whose key the client has proved in the TLS handshake. Returns whether it has one. */
static bool add_certificate(cJSON *request, struct mosquitto *connection) {
    X509 *certificate = mosquitto_client_certificate(connection);
    if (!certificate) {
        return false;
    }
    unsigned char *der = NULL;
    int length = i2d_X509(certificate, &der);
    unsigned char *base64 = length > 0 ? malloc((size_t)length / 3 * 4 + 5) : NULL;
    if (base64) {
        EVP_EncodeBlock(base64, der, length);
    }
    add_text(request, "certificate", (const char *)base64);
    free(base64);
    OPENSSL_free(der);
    X509_free(certificate);
    return true;
}

/* A client that has proved a name need not send it. */
static int take_proven_name(struct mosquitto *connection, const cJSON *response) {
    const char *claimed = mosquitto_client_username(connection);
    const char *proven = text_of(response, "username");
    return *proven && !(claimed && *claimed) ? mosquitto_set_username(connection, proven) : MOSQ_ERR_SUCCESS;
}

/* The reason code of MQTT 5 for a denial. */
static int reason_of(const cJSON *response) {
    const char *reason = text_of(response, "reason");
    if (!strcmp(reason, "LOCKED") || !strcmp(reason, "BANNED")) {
        return ERR_BANNED;
    }
    return strcmp(reason, "RATE_LIMITED") ? MOSQ_ERR_AUTH : ERR_CONNECTION_RATE_EXCEEDED;
}

int on_password(struct plugin *plugin, struct mosquitto_evt_basic_auth *event) {
    if (keep_session(plugin, event)) {
        return MOSQ_ERR_SUCCESS;
    }
    if (ensure_username(event->client)) {
        return MOSQ_ERR_NOMEM;
    }
    bool is_2_1 = is_mosquitto_2_1();
    bool is_mqtt_5 = mosquitto_client_protocol_version(event->client) == 5;
    /* Mosquitto 2.0 sends no reason codes. For MQTT 3, 2.1 would turn each of them into "not authorized". */
    bool has_reason_codes = is_2_1 && is_mqtt_5;
    /* Mosquitto 2.1.2 uses freed memory if a client with a Will Delay Interval disconnects while its login is delayed.
     * A plugin cannot see the will, so it must not delay MQTT 5. */
    bool may_delay = is_2_1 && !is_mqtt_5;

    cJSON *request = new_request(plugin, names_of(event->client));
    add_text(request, "password", event->password);
    /* A delayed login cannot set the user name. */
    if (add_certificate(request, event->client) && !event->username) {
        may_delay = false;
    }
    struct login_answer answer;
    int result = log_in(plugin, request, event->client, may_delay, &answer);
    cJSON *response = answer.response;
    if (result) {
        return result == ERR_AUTH_DELAYED || has_reason_codes ? result : MOSQ_ERR_UNKNOWN;
    }
    result = result_of(response, has_reason_codes ? reason_of(response) : MOSQ_ERR_AUTH);
    if (result == MOSQ_ERR_SUCCESS) {
        result = take_proven_name(event->client, response);
    }
    if (result == MOSQ_ERR_SUCCESS) {
        struct client *client = new_client(plugin, event->client, false);
        if (client) {
            note_password(plugin, client, event->password);
            admit_client(plugin, client, &answer);
        } else {
            result = MOSQ_ERR_NOMEM;
        }
    }
    cJSON_Delete(response);
    return result;
}

/* Sets the message for the client. Mosquitto frees it. */
static void set_auth_data(struct mosquitto_evt_extended_auth *event, const char *base64) {
    size_t length = strlen(base64);
    if (length == 0) {
        return;
    }
    event->data_out = malloc(length);
    if (!event->data_out) {
        return;
    }
    int bytes = EVP_DecodeBlock(event->data_out, (const unsigned char *)base64, (int)length);
    int padding = (int)(length - strcspn(base64, "="));
    event->data_out_len = (uint16_t)(bytes > padding ? bytes - padding : 0);
}

int on_exchange(struct plugin *plugin, struct mosquitto_evt_extended_auth *event, bool is_start) {
    static unsigned char auth_data[UINT16_MAX / 3 * 4 + 1];
    struct client *client = find_client(plugin, event->client);
    if (is_start) {
        bool is_reauthentication = client && client->auth_method && !client->pending_address;
        bool is_first_exchange = !client || !client->is_admitted;
        client = new_client(plugin, event->client, !is_reauthentication);
        if (client) {
            client->auth_method = strdup(event->auth_method);
            client->is_admitted = is_reauthentication;
            client->is_first_exchange = is_first_exchange;
        }
        if (client && is_reauthentication) {
            claim_client_id(client);
        }
    }
    if (!client || !client->auth_method) {
        return MOSQ_ERR_AUTH;
    }

    EVP_EncodeBlock(auth_data, event->data_in, event->data_in_len);
    cJSON *request = new_request(plugin, names_of(event->client));
    add_text(request, "auth_method", client->auth_method);
    add_text(request, "auth_data", (const char *)auth_data);
    add_text(request, "exchange", client->exchange);
    struct login_answer answer;
    log_in(plugin, request, event->client, false, &answer);
    cJSON *response = answer.response;
    set_auth_data(event, text_of(response, "auth_data"));
    free(client->exchange);
    client->exchange = NULL;

    int result = result_of(response, MOSQ_ERR_AUTH);
    if (!strcmp(text_of(response, "result"), "continue")) {
        client->exchange = strdup(text_of(response, "exchange"));
        result = MOSQ_ERR_AUTH_CONTINUE;
    } else if (result != MOSQ_ERR_SUCCESS) {
        forget_client(plugin, event->client);
    } else {
        admit_client(plugin, client, &answer);
        result = take_proven_name(event->client, response);
    }
    cJSON_Delete(response);
    return result;
}
