/* A plugin for Mosquitto 2.0 and 2.1 that lets Portcullis decide logins and permissions. docs/mosquitto.md lists its
 * options.
 *
 * Mosquitto calls it on its only thread. So the broker waits only briefly for a node, slow logins continue in the
 * background, and the plugin decides about messages by itself. This file has the events and the options. */

#include "leases.h"

/* The time until the next tick while logins are in the background. Builds with WebSockets ignore it, and tick every 100
 * ms. */
#define TICK_MS 5
/* An idle Mosquitto 2.1 would otherwise sleep for seconds, and let its leases run out. */
#define IDLE_TICK_MS 100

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
    const char *claimed = mosquitto_client_username(connection), *proven = text_of(response, "username");
    return *proven && !(claimed && *claimed) ? mosquitto_set_username(connection, proven) : MOSQ_ERR_SUCCESS;
}

/* Events */

static int on_tick(struct plugin *plugin, struct mosquitto_evt_tick *event) {
    end_reload(plugin);
    disconnect_expired_clients(plugin);
    bool is_busy = follow_revocations(plugin);
    is_busy |= continue_logins(plugin);
    int next_tick_ms = is_busy ? TICK_MS : IDLE_TICK_MS;
    /* Mosquitto 2.1 adds the time to this field. If a packet woke it before that, it would skip the tick and sleep for
     * seconds. */
    event->now_s = 0;
#if LIBMOSQUITTO_VERSION_NUMBER < 2001000
    /* Mosquitto 2.0 does not read this field. 2.1 calls it `next_ms`. */
    event->next_ns = next_tick_ms;
#else
    event->next_ms = next_tick_ms;
#endif
    return MOSQ_ERR_SUCCESS;
}

/* The reason code of MQTT 5 for a denial. */
static int reason_of(const cJSON *response) {
    const char *reason = text_of(response, "reason");
    if (!strcmp(reason, "LOCKED") || !strcmp(reason, "BANNED")) {
        return ERR_BANNED;
    }
    return strcmp(reason, "RATE_LIMITED") ? MOSQ_ERR_AUTH : ERR_CONNECTION_RATE_EXCEEDED;
}

static int on_password(struct plugin *plugin, struct mosquitto_evt_basic_auth *event) {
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

    cJSON *request = new_request(plugin, names_of(event->client)), *response;
    add_text(request, "password", event->password);
    /* A delayed login cannot set the user name. */
    if (add_certificate(request, event->client) && !event->username) {
        may_delay = false;
    }
    int result = log_in(plugin, request, may_delay ? event->client : NULL, &response);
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
            admit_client(plugin, client, response);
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
    if (length == 0 || !(event->data_out = malloc(length))) {
        return;
    }
    int bytes = EVP_DecodeBlock(event->data_out, (const unsigned char *)base64, (int)length);
    int padding = (int)(length - strcspn(base64, "="));
    event->data_out_len = (uint16_t)(bytes > padding ? bytes - padding : 0);
}

static int on_exchange(struct plugin *plugin, struct mosquitto_evt_extended_auth *event, bool is_start) {
    static unsigned char auth_data[UINT16_MAX / 3 * 4 + 1];
    struct client *client = find_client(plugin, event->client);
    if (is_start) {
        bool is_reauthentication = client && client->auth_method && !client->pending_address;
        client = new_client(plugin, event->client, !is_reauthentication);
        if (client) {
            client->auth_method = strdup(event->auth_method);
            client->is_admitted = is_reauthentication;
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
    cJSON *response;
    log_in(plugin, request, NULL, &response);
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
        admit_client(plugin, client, response);
        result = take_proven_name(event->client, response);
    }
    cJSON_Delete(response);
    return result;
}

static const int EVENTS[] = {
    MOSQ_EVT_BASIC_AUTH,
    MOSQ_EVT_EXT_AUTH_START,
    MOSQ_EVT_EXT_AUTH_CONTINUE,
    MOSQ_EVT_ACL_CHECK,
    MOSQ_EVT_DISCONNECT,
    MOSQ_EVT_TICK,
    MOSQ_EVT_RELOAD,
    EVT_CLIENT_OFFLINE,
};

static int on_event(int kind, void *event, void *plugin) {
    switch (kind) {
        case MOSQ_EVT_BASIC_AUTH:
            return on_password(plugin, event);
        case MOSQ_EVT_EXT_AUTH_START:
            return on_exchange(plugin, event, true);
        case MOSQ_EVT_EXT_AUTH_CONTINUE:
            return on_exchange(plugin, event, false);
        case MOSQ_EVT_ACL_CHECK:
            return on_topic(plugin, event);
        case MOSQ_EVT_TICK:
            return on_tick(plugin, event);
        case MOSQ_EVT_RELOAD:
            return begin_reload(plugin);
        case MOSQ_EVT_DISCONNECT:
        case EVT_CLIENT_OFFLINE:
            /* Both events begin with the same fields. */
            end_connection(plugin, ((struct mosquitto_evt_disconnect *)event)->client);
            return MOSQ_ERR_SUCCESS;
        default:
            return MOSQ_ERR_UNKNOWN;
    }
}

/* Start and stop */

static bool read_number(const char *text, long min, long max, long *number) {
    char *end;
    *number = strtol(text, &end, 10);
    return !*end && min <= *number && *number <= max;
}

/* Returns what is wrong with the option, or NULL. */
static const char *set_option(struct plugin *plugin, const char *name, const char *value) {
    if (!strcmp(name, "url") && !plugin->urls) {
        char *rest = plugin->urls = strdup(value);
        for (char *url; rest && (url = strtok_r(rest, " ", &rest));) {
            if (plugin->node_count == MAX_NODES) {
                return "may have at most 8 addresses";
            }
            if (url[strlen(url) - 1] == '/') {
                url[strlen(url) - 1] = '\0';
            }
            plugin->nodes[plugin->node_count++].url = url;
        }
    } else if (!strcmp(name, "api_key") && !plugin->headers) {
        char header[256];
        snprintf(header, sizeof header, "X-Portcullis-Key: %s", value);
        plugin->headers = curl_slist_append(NULL, header);
    } else if (!strcmp(name, "listener") && !plugin->listener) {
        plugin->listener = strdup(value);
    } else if (!strcmp(name, "namespace") && !plugin->namespace) {
        if (!(plugin->namespace = strdup(value))) {
            return "does not fit into memory";
        }
    } else if (!strcmp(name, "ca_file")) {
        free(plugin->ca_file);
        if (!(plugin->ca_file = strdup(value))) {
            return "does not fit into memory";
        }
    } else if (!strcmp(name, "timeout_ms")) {
        if (!read_number(value, 10, 60000, &plugin->timeout_ms)) {
            return "must be between 10 and 60000";
        }
    } else if (!strcmp(name, "login_ms_per_second")) {
        if (!read_number(value, 10, 1000, &plugin->login_ms_per_second)) {
            return "must be between 10 and 1000";
        }
    } else if (!strcmp(name, "cache_ms")) {
        if (!read_number(value, 0, 3600000, &plugin->cache_ms)) {
            return "must be between 0 and 3600000";
        }
    } else if (!strcmp(name, "pause_ms")) {
        if (!read_number(value, 0, 60000, &plugin->pause_ms)) {
            return "must be between 0 and 60000";
        }
    } else if (!strcmp(name, "stale_ms")) {
        if (!read_number(value, 0, 3600000, &plugin->stale_ms)) {
            return "must be between 0 and 3600000";
        }
    } else if (!strcmp(name, "shared_subscriptions")) {
        plugin->refuses_shared = !strcmp(value, "false");
        if (!plugin->refuses_shared && strcmp(value, "true")) {
            return "must be true or false";
        }
    } else if (!strcmp(name, "filter_subscriptions")) {
        plugin->filter_subscriptions = !strcmp(value, "true");
        if (!plugin->filter_subscriptions && strcmp(value, "false")) {
            return "must be true or false";
        }
    } else {
        return "is unknown or repeated";
    }
    return NULL;
}

int mosquitto_plugin_version(int count, const int *versions) {
    for (int i = 0; i < count; i++) {
        if (versions[i] == 5) {
            return 5;
        }
    }
    return -1;
}

int mosquitto_plugin_init(mosquitto_plugin_id_t *id, void **userdata, struct mosquitto_opt *options, int count) {
    struct plugin *plugin = *userdata = calloc(1, sizeof *plugin);
    if (!plugin) {
        return MOSQ_ERR_NOMEM;
    }
    plugin->id = id;
    plugin->timeout_ms = 250;
    plugin->login_ms_per_second = 250;
    plugin->pause_ms = 1000;
    plugin->cache_ms = 5000;
    plugin->stale_ms = 10000;
    plugin->next_expiry = NEVER;
    list_init(&plugin->all_clients);
    list_init(&plugin->expiring);
    if (!inspect_broker()) {
        return MOSQ_ERR_NOMEM;
    }
    for (int i = 0; i < count; i++) {
        const char *why = set_option(plugin, options[i].key, options[i].value);
        if (why) {
            mosquitto_log_printf(MOSQ_LOG_ERR, "portcullis: plugin_opt_%s %s", options[i].key, why);
            return MOSQ_ERR_INVAL;
        }
    }
    if (!plugin->node_count || !plugin->headers) {
        mosquitto_log_printf(MOSQ_LOG_ERR, "portcullis: set plugin_opt_url and plugin_opt_api_key");
        return MOSQ_ERR_INVAL;
    }
    plugin->headers = curl_slist_append(plugin->headers, "Content-Type: application/json");
    if (!plugin->headers || curl_global_init(CURL_GLOBAL_DEFAULT) || !start_logins(plugin)
        || !start_revocations(plugin)) {
        return MOSQ_ERR_NOMEM;
    }
    if (!start_leases(plugin)) {
        return MOSQ_ERR_NOMEM;
    }
    for (size_t i = 0; i < sizeof EVENTS / sizeof *EVENTS; i++) {
        int error = mosquitto_callback_register(id, EVENTS[i], on_event, NULL, plugin);
        if (error && EVENTS[i] != EVT_CLIENT_OFFLINE) {
            return error;
        }
    }
    return MOSQ_ERR_SUCCESS;
}

int mosquitto_plugin_cleanup(void *userdata, struct mosquitto_opt *options, int count) {
    (void)options, (void)count;
    struct plugin *plugin = userdata;
    if (!plugin) {
        return MOSQ_ERR_SUCCESS;
    }
    for (size_t i = 0; i < sizeof EVENTS / sizeof *EVENTS; i++) {
        mosquitto_callback_unregister(plugin->id, EVENTS[i], on_event, NULL);
    }
    free_logins(plugin);
    free_revocations(plugin);
    free_leases(plugin);
    free_clients(plugin);
    forget_departures(plugin);
    free_transfer(&plugin->topic_transfer);
    curl_slist_free_all(plugin->headers);
    free(plugin->ca_file);
    free(plugin->urls);
    free(plugin->listener);
    free(plugin->namespace);
    free(plugin);
    return MOSQ_ERR_SUCCESS;
}
