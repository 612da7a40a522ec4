/* A plugin for Mosquitto 2.0 and 2.1 that lets Portcullis decide logins and permissions. docs/brokers.md lists its options.
 *
 * Mosquitto calls it on its only thread. So each request has a short timeout, the broker waits only for the start of an
 * outage, and decisions about topics are cached for a few seconds. */

#define _GNU_SOURCE
#include <search.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cjson/cJSON.h>
#include <curl/curl.h>
#include <mosquitto.h>
#if LIBMOSQUITTO_VERSION_NUMBER < 2001000
#include <mosquitto_broker.h>
#include <mosquitto_plugin.h>
#endif
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <openssl/x509.h>

#define MAX_NODES 8
#define MAX_RESPONSE_BYTES 32768
#define CACHE_SLOTS 65536
/* A node that has not responded is avoided at most this many times as long as the broker has waited for it. */
#define BACKOFF_FACTOR 10
#define RETRY_INTERVAL_MS 20
/* After this time without a failed request, the next one begins a new outage. */
#define OUTAGE_GAP_MS 10000
/* How often the plugin looks for expired clients at most, and how long it may take to disconnect one. */
#define EXPIRY_INTERVAL_MS 100
#define EXPIRY_MARGIN_MS 1000
#define NEVER INT64_MAX
/* Mosquitto 2.1 sends this in place of MOSQ_EVT_DISCONNECT if the session remains. 2.0 does not know it. */
#define EVT_CLIENT_OFFLINE 28

struct node {
    const char *url;
    /* The start of the first of the requests without a response; 0 if the last one had a response. */
    int64_t silent_since;
    int64_t avoided_until;
};

/* A connection that logs in or has logged in. */
struct client {
    /* Only a key: Mosquitto does not report the end of every session. */
    struct mosquitto *connection;
    /* Differs for each login, because a new token can have other rules than the cached ones. */
    uint64_t login;
    /* The state of a SCRAM exchange, or NULL. */
    char *auth_method;
    char *exchange;
    /* Set if the login expires. The client is then in the list of such clients. */
    char *id;
    int64_t expires_at;
    struct client *next, **link;
};

struct cached_decision {
    unsigned char request_hash[SHA256_DIGEST_LENGTH];
    uint64_t login;
    int64_t expires_at;
    int result;
};

struct plugin {
    mosquitto_plugin_id_t *id;
    CURL *curl;
    struct curl_slist *headers;
    char *urls;
    struct node nodes[MAX_NODES];
    int node_count;
    int current_node;
    char *listener;
    long timeout_ms;
    long pause_ms;
    long cache_ms;
    long stale_ms;
    bool filter_subscriptions;
    /* The broker waits for a node until then. */
    int64_t pause_end;
    /* 0 if the last request got a decision. */
    int64_t last_failure;
    int64_t next_warning;
    /* A tree of struct client. */
    void *clients;
    struct client *expiring;
    int64_t next_expiry;
    bool is_disconnecting;
    uint64_t logins;
    char response[MAX_RESPONSE_BYTES];
    size_t response_bytes;
    struct cached_decision cache[CACHE_SLOTS];
};

static int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int64_t earlier(int64_t one, int64_t other)
{
    return one < other ? one : other;
}

/* Requests */

static size_t receive(char *data, size_t size, size_t count, void *userdata)
{
    struct plugin *plugin = userdata;
    size_t bytes = size * count;
    if (bytes >= MAX_RESPONSE_BYTES - plugin->response_bytes) return 0;
    memcpy(plugin->response + plugin->response_bytes, data, bytes);
    plugin->response_bytes += bytes;
    return bytes;
}

/* Returns the response of one node, or NULL if it has no decision. The status is 0 if it has not responded. */
static cJSON *ask_node(struct plugin *plugin, struct node *node, const char *endpoint, const char *body, long *status)
{
    char url[2048];
    int64_t started = now_ms();
    snprintf(url, sizeof url, "%s/mosquitto/%s", node->url, endpoint);
    curl_easy_setopt(plugin->curl, CURLOPT_URL, url);
    curl_easy_setopt(plugin->curl, CURLOPT_POSTFIELDS, body);
    plugin->response_bytes = 0;
    CURLcode error = curl_easy_perform(plugin->curl);
    plugin->response[plugin->response_bytes] = '\0';
    int64_t now = now_ms();
    *status = 0;
    if (error) {
        if (!node->silent_since) node->silent_since = started;
        /* A short pause must not become a long one. */
        node->avoided_until = now + earlier(BACKOFF_FACTOR * (now - started), (now - node->silent_since) / 2);
    } else {
        node->silent_since = node->avoided_until = 0;
        curl_easy_getinfo(plugin->curl, CURLINFO_RESPONSE_CODE, status);
        if (*status == 200) return cJSON_Parse(plugin->response);
    }
    if (now >= plugin->next_warning) {
        const char *why = error ? curl_easy_strerror(error) : plugin->response;
        mosquitto_log_printf(MOSQ_LOG_WARNING, "portcullis: %s: %.*s", node->url, (int)strcspn(why, "\r\n"), why);
        plugin->next_warning = now + 1000;
    }
    return NULL;
}

/* Asks the nodes in turn. It begins with the last one that decided, because that one knows the newest logins.
 *
 * At the start of an outage it keeps asking for `pause_ms`. Mosquitto cannot postpone a delivery, so giving up loses a message. */
static cJSON *ask(struct plugin *plugin, const char *endpoint, const char *body)
{
    int64_t started = now_ms();
    if (!plugin->last_failure || started - plugin->last_failure > OUTAGE_GAP_MS) plugin->pause_end = started + plugin->pause_ms;
    for (bool is_retry = false; body; is_retry = true) {
        bool is_refused = false;
        for (int attempt = 0; attempt < plugin->node_count; attempt++) {
            int index = (plugin->current_node + attempt) % plugin->node_count;
            int64_t now = now_ms();
            if (now - started > plugin->timeout_ms / 10 && (is_refused || now >= plugin->pause_end)) break;
            if (now < plugin->nodes[index].avoided_until && !is_retry) continue;
            long status;
            cJSON *response = ask_node(plugin, &plugin->nodes[index], endpoint, body, &status);
            if (response) {
                plugin->current_node = index;
                plugin->last_failure = 0;
                return response;
            }
            /* A login also gets 503 from a working node, for a slow hash or a failed backend. */
            is_refused |= status && (status != 503 || !strcmp(endpoint, "login"));
        }
        if (is_refused) break;
        if (now_ms() >= plugin->pause_end) {
            plugin->last_failure = now_ms();
            break;
        }
        nanosleep(&(struct timespec){.tv_nsec = RETRY_INTERVAL_MS * 1000000L}, NULL);
    }
    return NULL;
}

static void add_text(cJSON *request, const char *name, const char *text)
{
    if (text) cJSON_AddStringToObject(request, name, text);
}

/* Empty if the field is missing. */
static const char *text_of(const cJSON *response, const char *name)
{
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItem(response, name));
    return text ? text : "";
}

static cJSON *new_request(struct plugin *plugin, struct mosquitto *connection)
{
    cJSON *request = cJSON_CreateObject();
    add_text(request, "listener", plugin->listener);
    add_text(request, "username", mosquitto_client_username(connection));
    add_text(request, "client_id", mosquitto_client_id(connection));
    add_text(request, "peer_host", mosquitto_client_address(connection));
    return request;
}

/* After MOSQ_ERR_UNKNOWN, Mosquitto closes the connection without blaming the client. */
static int result_of(const cJSON *response, int denied)
{
    const char *result = text_of(response, "result");
    if (!strcmp(result, "allow")) return MOSQ_ERR_SUCCESS;
    return strcmp(result, "deny") ? MOSQ_ERR_UNKNOWN : denied;
}

/* Clients */

static int compare_clients(const void *one, const void *other)
{
    const struct client *a = one, *b = other;
    return memcmp(&a->connection, &b->connection, sizeof a->connection);
}

static struct client *find_client(struct plugin *plugin, struct mosquitto *connection)
{
    struct client **found = tfind(&(struct client){.connection = connection}, &plugin->clients, compare_clients);
    return found ? *found : NULL;
}

static void free_client(void *pointer)
{
    struct client *client = pointer;
    free(client->auth_method);
    free(client->exchange);
    free(client->id);
    free(client);
}

static void clear_expiry(struct client *client)
{
    if (client->link) *client->link = client->next;
    if (client->next) client->next->link = client->link;
    client->next = NULL;
    client->link = NULL;
    client->expires_at = NEVER;
}

/* Takes the expiry from the response to a login. It must not be early, or the client could reconnect with the same token. */
static int set_expiry(struct plugin *plugin, struct client *client, const cJSON *response)
{
    const cJSON *time_left = cJSON_GetObjectItem(response, "expires_in_ms");
    const char *id = mosquitto_client_id(client->connection);
    clear_expiry(client);
    if (!id || !cJSON_IsNumber(time_left) || !(time_left->valuedouble >= 0 && time_left->valuedouble < 1e15)) return MOSQ_ERR_SUCCESS;
    free(client->id);
    if (!(client->id = strdup(id))) return MOSQ_ERR_NOMEM;
    client->expires_at = now_ms() + (int64_t)time_left->valuedouble;
    plugin->next_expiry = earlier(plugin->next_expiry, client->expires_at);
    if ((client->next = plugin->expiring)) client->next->link = &client->next;
    client->link = &plugin->expiring;
    plugin->expiring = client;
    return MOSQ_ERR_SUCCESS;
}

static void forget_client(struct plugin *plugin, struct mosquitto *connection)
{
    struct client *client = find_client(plugin, connection);
    if (!client) return;
    tdelete(client, &plugin->clients, compare_clients);
    clear_expiry(client);
    free_client(client);
}

static struct client *new_client(struct plugin *plugin, struct mosquitto *connection)
{
    forget_client(plugin, connection);
    struct client *client = malloc(sizeof *client);
    if (!client) return NULL;
    *client = (struct client){.connection = connection, .login = ++plugin->logins, .expires_at = NEVER};
    if (tsearch(client, &plugin->clients, compare_clients)) return client;
    free(client);
    return NULL;
}

/* Whether Mosquitto asks in the name of a client that has no connection: for its will, its queue or its retained messages. */
static bool is_offline(const struct client *client, struct mosquitto *connection)
{
    if (client) return false;
    /* A client whose certificate gives its name is connected without a login. */
    X509 *certificate = mosquitto_client_certificate(connection);
    X509_free(certificate);
    return !certificate;
}

/* Events */

/* Disconnects the clients whose login has expired. They send their will, and their session queues messages. */
static int on_tick(struct plugin *plugin)
{
    int64_t now = now_ms(), next_expiry = NEVER;
    if (now < plugin->next_expiry) return MOSQ_ERR_SUCCESS;
    struct client *expired = NULL;
    for (struct client *client = plugin->expiring, *next; client; client = next) {
        next = client->next;
        if (now < client->expires_at) {
            next_expiry = earlier(next_expiry, client->expires_at);
            continue;
        }
        tdelete(client, &plugin->clients, compare_clients);
        clear_expiry(client);
        client->next = expired;
        expired = client;
    }
    plugin->next_expiry = next_expiry > now + EXPIRY_INTERVAL_MS ? next_expiry : now + EXPIRY_INTERVAL_MS;
    /* Only after the walk, because Mosquitto calls the plugin while it disconnects a client. */
    while (expired) {
        struct client *client = expired;
        expired = client->next;
        mosquitto_log_printf(MOSQ_LOG_NOTICE, "portcullis: the login of client %s has expired", client->id);
        /* Mosquitto then checks the client's subscriptions again, and removes those that are denied. */
        plugin->is_disconnecting = true;
        mosquitto_kick_client_by_clientid(client->id, true);
        plugin->is_disconnecting = false;
        free_client(client);
    }
    return MOSQ_ERR_SUCCESS;
}

/* Sends a login and deletes the request. */
static cJSON *log_in(struct plugin *plugin, cJSON *request)
{
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(plugin->timeout_ms * 3 / 4));
    char *body = cJSON_PrintUnformatted(request);
    cJSON *response = ask(plugin, "login", body);
    cJSON_free(body);
    cJSON_Delete(request);
    return response;
}

static int on_password(struct plugin *plugin, struct mosquitto_evt_basic_auth *event)
{
    cJSON *request = new_request(plugin, event->client);
    add_text(request, "password", event->password);
    cJSON *response = log_in(plugin, request);
    int result = result_of(response, MOSQ_ERR_AUTH);
    if (result == MOSQ_ERR_SUCCESS) {
        struct client *client = new_client(plugin, event->client);
        result = client ? set_expiry(plugin, client, response) : MOSQ_ERR_NOMEM;
    }
    cJSON_Delete(response);
    return result;
}

/* Sets the message for the client. Mosquitto frees it. */
static void set_auth_data(struct mosquitto_evt_extended_auth *event, const char *base64)
{
    size_t length = strlen(base64);
    if (length == 0 || !(event->data_out = malloc(length))) return;
    int bytes = EVP_DecodeBlock(event->data_out, (const unsigned char *)base64, (int)length);
    int padding = (int)(length - strcspn(base64, "="));
    event->data_out_len = (uint16_t)(bytes > padding ? bytes - padding : 0);
}

static int on_exchange(struct plugin *plugin, struct mosquitto_evt_extended_auth *event, bool is_start)
{
    static unsigned char auth_data[UINT16_MAX / 3 * 4 + 1];
    struct client *client = is_start ? new_client(plugin, event->client) : find_client(plugin, event->client);
    if (client && is_start) client->auth_method = strdup(event->auth_method);
    if (!client || !client->auth_method) return MOSQ_ERR_AUTH;

    EVP_EncodeBlock(auth_data, event->data_in, event->data_in_len);
    cJSON *request = new_request(plugin, event->client);
    add_text(request, "auth_method", client->auth_method);
    add_text(request, "auth_data", (const char *)auth_data);
    add_text(request, "exchange", client->exchange);
    cJSON *response = log_in(plugin, request);
    set_auth_data(event, text_of(response, "auth_data"));
    free(client->exchange);
    client->exchange = NULL;

    int result = result_of(response, MOSQ_ERR_AUTH);
    const char *claimed = mosquitto_client_username(event->client), *proven = text_of(response, "username");
    if (!strcmp(text_of(response, "result"), "continue")) {
        client->exchange = strdup(text_of(response, "exchange"));
        result = MOSQ_ERR_AUTH_CONTINUE;
    } else if (result != MOSQ_ERR_SUCCESS) {
        forget_client(plugin, event->client);
    } else {
        result = set_expiry(plugin, client, response);
        if (!result && *proven && !(claimed && *claimed)) result = mosquitto_set_username(event->client, proven);
    }
    cJSON_Delete(response);
    return result;
}

static int authorize(struct plugin *plugin, const char *body, uint64_t login)
{
    struct cached_decision decision = {.login = login, .expires_at = now_ms() + plugin->cache_ms};
    unsigned char *hash = decision.request_hash;
    if (!body || !SHA256((const unsigned char *)body, strlen(body), hash)) return MOSQ_ERR_NOMEM;
    struct cached_decision *slot = &plugin->cache[(hash[0] << 8 | hash[1]) % CACHE_SLOTS];
    bool is_cached = slot->login == login && !memcmp(slot->request_hash, hash, SHA256_DIGEST_LENGTH);
    if (is_cached && now_ms() < slot->expires_at) return slot->result;
    cJSON *response = ask(plugin, "authorize", body);
    bool is_outage = !response && plugin->last_failure;
    if (is_outage && is_cached && plugin->cache_ms && now_ms() < slot->expires_at + plugin->stale_ms) return slot->result;
    decision.result = result_of(response, MOSQ_ERR_ACL_DENIED);
    if (response) *slot = decision;
    cJSON_Delete(response);
    return decision.result;
}

static int on_topic(struct plugin *plugin, struct mosquitto_evt_acl_check *event)
{
    if (event->access == MOSQ_ACL_UNSUBSCRIBE) return MOSQ_ERR_SUCCESS;
    bool is_delivery = event->access == MOSQ_ACL_READ, is_subscription = event->access == MOSQ_ACL_SUBSCRIBE;
    struct client *client = find_client(plugin, event->client);
    int64_t now = now_ms();
    bool has_expired = client && now >= client->expires_at;
    /* Around the expiry only this clock decides, because a message that the node denies before the disconnect is lost. */
    bool is_ending = client && now >= client->expires_at - EXPIRY_MARGIN_MS;
    /* The next tick disconnects the client. Mosquitto 2.0.11 has no ticks with `per_listener_settings`. */
    if (has_expired && !is_delivery) return MOSQ_ERR_UNKNOWN;
    if (has_expired && now - client->expires_at > EXPIRY_MARGIN_MS) return MOSQ_ERR_ACL_DENIED;

    cJSON *request = new_request(plugin, event->client);
    add_text(request, "action", is_delivery ? "receive" : is_subscription ? "subscribe" : "publish");
    add_text(request, "topic", event->topic);
    cJSON_AddNumberToObject(request, "qos", event->qos);
    cJSON_AddBoolToObject(request, "retain", event->retain);
    if (is_subscription && plugin->filter_subscriptions) cJSON_AddTrueToObject(request, "filters_deliveries");
    bool is_leaving = !client && plugin->is_disconnecting;
    if (is_leaving || (!is_subscription && (is_ending || is_offline(client, event->client)))) {
        cJSON_AddTrueToObject(request, "is_offline");
    }
    char *body = cJSON_PrintUnformatted(request);
    int result = authorize(plugin, body, client ? client->login : 0);
    cJSON_free(body);
    cJSON_Delete(request);
    /* An error in a delivery would disconnect the sender. */
    return is_delivery && result != MOSQ_ERR_SUCCESS ? MOSQ_ERR_ACL_DENIED : result;
}

static const int EVENTS[] = {
    MOSQ_EVT_BASIC_AUTH, MOSQ_EVT_EXT_AUTH_START, MOSQ_EVT_EXT_AUTH_CONTINUE, MOSQ_EVT_ACL_CHECK,
    MOSQ_EVT_DISCONNECT, MOSQ_EVT_TICK, EVT_CLIENT_OFFLINE,
};

static int on_event(int kind, void *event, void *plugin)
{
    switch (kind) {
    case MOSQ_EVT_BASIC_AUTH: return on_password(plugin, event);
    case MOSQ_EVT_EXT_AUTH_START: return on_exchange(plugin, event, true);
    case MOSQ_EVT_EXT_AUTH_CONTINUE: return on_exchange(plugin, event, false);
    case MOSQ_EVT_ACL_CHECK: return on_topic(plugin, event);
    case MOSQ_EVT_TICK: return on_tick(plugin);
    case MOSQ_EVT_DISCONNECT:
    case EVT_CLIENT_OFFLINE:
        /* Both events begin with the same fields. */
        forget_client(plugin, ((struct mosquitto_evt_disconnect *)event)->client);
        return MOSQ_ERR_SUCCESS;
    default: return MOSQ_ERR_UNKNOWN;
    }
}

/* Start and stop */

static bool read_number(const char *text, long min, long max, long *number)
{
    char *end;
    *number = strtol(text, &end, 10);
    return !*end && min <= *number && *number <= max;
}

/* Returns what is wrong with the option, or NULL. */
static const char *set_option(struct plugin *plugin, const char *name, const char *value)
{
    if (!strcmp(name, "url") && !plugin->urls) {
        char *rest = plugin->urls = strdup(value);
        for (char *url; rest && (url = strtok_r(rest, " ", &rest));) {
            if (plugin->node_count == MAX_NODES) return "may have at most 8 addresses";
            if (url[strlen(url) - 1] == '/') url[strlen(url) - 1] = '\0';
            plugin->nodes[plugin->node_count++].url = url;
        }
    } else if (!strcmp(name, "api_key") && !plugin->headers) {
        char header[256];
        snprintf(header, sizeof header, "X-Portcullis-Key: %s", value);
        plugin->headers = curl_slist_append(NULL, header);
    } else if (!strcmp(name, "listener") && !plugin->listener) {
        plugin->listener = strdup(value);
    } else if (!strcmp(name, "ca_file")) {
        curl_easy_setopt(plugin->curl, CURLOPT_CAINFO, value);
    } else if (!strcmp(name, "timeout_ms")) {
        if (!read_number(value, 10, 60000, &plugin->timeout_ms)) return "must be between 10 and 60000";
    } else if (!strcmp(name, "cache_ms")) {
        if (!read_number(value, 0, 3600000, &plugin->cache_ms)) return "must be between 0 and 3600000";
    } else if (!strcmp(name, "pause_ms")) {
        if (!read_number(value, 0, 60000, &plugin->pause_ms)) return "must be between 0 and 60000";
    } else if (!strcmp(name, "stale_ms")) {
        if (!read_number(value, 0, 3600000, &plugin->stale_ms)) return "must be between 0 and 3600000";
    } else if (!strcmp(name, "filter_subscriptions")) {
        plugin->filter_subscriptions = !strcmp(value, "true");
        if (!plugin->filter_subscriptions && strcmp(value, "false")) return "must be true or false";
    } else {
        return "is unknown or repeated";
    }
    return NULL;
}

int mosquitto_plugin_version(int count, const int *versions)
{
    for (int i = 0; i < count; i++) {
        if (versions[i] == 5) return 5;
    }
    return -1;
}

int mosquitto_plugin_init(mosquitto_plugin_id_t *id, void **userdata, struct mosquitto_opt *options, int count)
{
    struct plugin *plugin = *userdata = calloc(1, sizeof *plugin);
    if (!plugin || !(plugin->curl = curl_easy_init())) return MOSQ_ERR_NOMEM;
    plugin->id = id;
    plugin->timeout_ms = 250;
    plugin->pause_ms = 1000;
    plugin->cache_ms = 5000;
    plugin->stale_ms = 10000;
    plugin->next_expiry = NEVER;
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
    curl_easy_setopt(plugin->curl, CURLOPT_HTTPHEADER, plugin->headers);
    curl_easy_setopt(plugin->curl, CURLOPT_WRITEFUNCTION, receive);
    curl_easy_setopt(plugin->curl, CURLOPT_WRITEDATA, plugin);
    curl_easy_setopt(plugin->curl, CURLOPT_TIMEOUT_MS, plugin->timeout_ms);
    curl_easy_setopt(plugin->curl, CURLOPT_NOSIGNAL, 1L);
    /* Passwords must not go to a proxy that the environment names. */
    curl_easy_setopt(plugin->curl, CURLOPT_PROXY, "");
#if LIBCURL_VERSION_NUM >= 0x075700
    /* Otherwise a slow DNS lookup can outlast the timeout. */
    curl_easy_setopt(plugin->curl, CURLOPT_QUICK_EXIT, 1L);
#endif
    for (size_t i = 0; i < sizeof EVENTS / sizeof *EVENTS; i++) {
        int error = mosquitto_callback_register(id, EVENTS[i], on_event, NULL, plugin);
        if (error && EVENTS[i] != EVT_CLIENT_OFFLINE) return error;
    }
    return MOSQ_ERR_SUCCESS;
}

int mosquitto_plugin_cleanup(void *userdata, struct mosquitto_opt *options, int count)
{
    (void)options, (void)count;
    struct plugin *plugin = userdata;
    if (!plugin) return MOSQ_ERR_SUCCESS;
    for (size_t i = 0; i < sizeof EVENTS / sizeof *EVENTS; i++) {
        mosquitto_callback_unregister(plugin->id, EVENTS[i], on_event, NULL);
    }
    tdestroy(plugin->clients, free_client);
    curl_easy_cleanup(plugin->curl);
    curl_slist_free_all(plugin->headers);
    free(plugin->urls);
    free(plugin->listener);
    free(plugin);
    return MOSQ_ERR_SUCCESS;
}
