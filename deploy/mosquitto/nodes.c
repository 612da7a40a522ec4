/* Sends requests to the nodes, and records which nodes respond. */

#include "plugin.h"

#include <inttypes.h>

/* src/server/adapters/mosquitto/query.rs says what each number adds. Earlier nodes ignore the query. */
#define PROTOCOL 3
/* A node that has not responded is avoided at most this many times as long as the broker has waited for it. */
#define BACKOFF_FACTOR 10
/* After this time without a failed request, the next one begins a new outage. */
#define OUTAGE_GAP_MS 10000
/* A wait ends this long before the list of a subscriber, but a healthy node still gets time for its response. */
#define TICK_MARGIN_MS 500
#define SHORTEST_WAIT_MS 50
/* New connections use a changed file of CAs after this time. By default, libcurl keeps the file for a day. */
#define CA_CACHE_SECONDS 5L

void start_nodes(struct plugin *plugin) {
    plugin->nodes.count = plugin->options.url_count;
    for (int index = 0; index < plugin->nodes.count; index++) {
        plugin->nodes.all[index].url = plugin->options.urls[index];
    }
}

static size_t receive(char *data, size_t size, size_t count, void *userdata) {
    struct transfer *transfer = userdata;
    size_t bytes = size * count;
    if (bytes >= MAX_RESPONSE_BYTES - transfer->response_bytes) {
        return 0;
    }
    char *response = realloc(transfer->response, transfer->response_bytes + bytes + 1);
    if (!response) {
        return 0;
    }
    memcpy(response + transfer->response_bytes, data, bytes);
    transfer->response = response;
    transfer->response_bytes += bytes;
    response[transfer->response_bytes] = '\0';
    return bytes;
}

static CURL *new_handle(struct plugin *plugin, struct transfer *transfer) {
    CURL *curl = curl_easy_init();
    if (!curl) {
        return NULL;
    }
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, plugin->options.headers);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, receive);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, transfer);
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    if (plugin->options.ca_file) {
        curl_easy_setopt(curl, CURLOPT_CAINFO, plugin->options.ca_file);
    }
    /* Passwords must not go to a proxy that the environment names. */
    curl_easy_setopt(curl, CURLOPT_PROXY, "");
    /* A resumed TLS session would skip the check of the certificate, also after its CA was withdrawn. */
    curl_easy_setopt(curl, CURLOPT_SSL_SESSIONID_CACHE, 0L);
#if LIBCURL_VERSION_NUM >= 0x075700
    curl_easy_setopt(curl, CURLOPT_CA_CACHE_TIMEOUT, CA_CACHE_SECONDS);
    /* Otherwise a slow DNS lookup can outlast the timeout. */
    curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L);
    /* With a folder of CAs beside the file, curl reads the file again for each connection. A system's file takes 70 ms.
     */
    if (plugin->options.ca_file || curl_version_info(CURLVERSION_NOW)->cainfo) {
        curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    }
#endif
    return curl;
}

/* `endpoint` can have a query. `body` must last until the transfer ends. Returns false if memory is short. */
bool prepare_transfer(
    struct plugin *plugin,
    struct transfer *transfer,
    struct node *node,
    const char *endpoint,
    const char *body,
    long timeout_ms
) {
    if (!transfer->curl) {
        transfer->curl = new_handle(plugin, transfer);
    }
    if (!transfer->curl) {
        return false;
    }
    char url[2048];
    snprintf(
        url,
        sizeof url,
        "%s/mosquitto/%s%cprotocol=%d&seen=%" PRId64,
        node->url,
        endpoint,
        strchr(endpoint, '?') ? '&' : '?',
        PROTOCOL,
        (int64_t)plugin->nodes.seen_revision
    );
    curl_easy_setopt(transfer->curl, CURLOPT_POSTFIELDS, body);
    curl_easy_setopt(transfer->curl, CURLOPT_TIMEOUT_MS, timeout_ms);
    transfer->node = node;
    transfer->started = now_ms();
    transfer->status = 0;
    transfer->response_bytes = 0;
    return !curl_easy_setopt(transfer->curl, CURLOPT_URL, url);
}

/* Only these three functions let libcurl use TLS. It leaves errors in OpenSSL's queue, which it shares with Mosquitto.
 * Up to 2.0.18, Mosquitto would take them for errors of the next TLS client that it serves, and disconnect that client.
 */

CURLcode run_transfer(struct transfer *transfer) {
    CURLcode error = curl_easy_perform(transfer->curl);
    ERR_clear_error();
    return error;
}

/* Sends and receives what it can without waiting. */
void advance_transfers(CURLM *multi) {
    int running;
    curl_multi_perform(multi, &running);
    ERR_clear_error();
}

void remove_transfer(CURLM *multi, struct transfer *transfer) {
    curl_multi_remove_handle(multi, transfer->curl);
    ERR_clear_error();
}

void free_transfer(struct transfer *transfer) {
    curl_easy_cleanup(transfer->curl);
    free(transfer->response);
}

/* A proxy has not reached its node. */
static bool is_gateway_failure(long status) {
    return status == 502 || status == 504;
}

bool is_outage_status(long status) {
    return status == 503 || is_gateway_failure(status);
}

bool has_node_without_leases(const struct plugin *plugin) {
    for (int index = 0; index < plugin->nodes.count; index++) {
        if (plugin->nodes.all[index].predates_leases) {
            return true;
        }
    }
    return false;
}

/* A node that refuses the API key is no outage. */
bool do_all_polls_fail(const struct plugin *plugin) {
    for (int index = 0; index < plugin->nodes.count; index++) {
        if (!plugin->nodes.all[index].has_failed_poll) {
            return false;
        }
    }
    return true;
}

/* Records whether the node has responded to a transfer that has ended. */
void record_response(struct plugin *plugin, struct transfer *transfer, CURLcode error) {
    struct node *node = transfer->node;
    int64_t now = now_ms();
    long status = 0;
    curl_easy_getinfo(transfer->curl, CURLINFO_RESPONSE_CODE, &status);
    if (error || is_gateway_failure(status)) {
        /* The broker has not waited for the rest of a request in the background. */
        int64_t started = greatest(transfer->started, now - plugin->options.timeout_ms);
        if (!node->silent_since) {
            node->silent_since = started;
        }
        /* A short pause must not become a long one. */
        node->avoided_until = now + least(BACKOFF_FACTOR * (now - started), (now - node->silent_since) / 2);
    } else {
        node->silent_since = 0;
        node->avoided_until = 0;
        node->last_response = now;
        transfer->status = status;
    }
}

static const char *response_text(const struct transfer *transfer) {
    return transfer->response_bytes ? transfer->response : "";
}

/* Returns NULL unless the response is JSON with status 200. */
cJSON *parse_response(const struct transfer *transfer) {
    return transfer->status == 200 ? cJSON_Parse(response_text(transfer)) : NULL;
}

static const char *reason_of_failure(const struct transfer *transfer, CURLcode error) {
    if (error) {
        return curl_easy_strerror(error);
    }
    return transfer->status ? response_text(transfer) : "the proxy reaches no node";
}

/* Returns the response to a transfer that has ended, or NULL if it has no decision. */
cJSON *read_decision(struct plugin *plugin, struct transfer *transfer, CURLcode error) {
    record_response(plugin, transfer, error);
    cJSON *response = parse_response(transfer);
    if (response) {
        /* The next request goes to this node, because it knows the newest logins. */
        plugin->nodes.current = (int)(transfer->node - plugin->nodes.all);
        plugin->nodes.last_failure = 0;
        transfer->node->has_failed_poll = false;
    } else if (now_ms() >= plugin->nodes.next_warning) {
        const char *why = reason_of_failure(transfer, error);
        log_line(MOSQ_LOG_WARNING, "%s: %.*s", transfer->node->url, (int)strcspn(why, "\r\n"), why);
        plugin->nodes.next_warning = now_ms() + 1000;
    }
    return response;
}

/* Turns away from a node that is down, behind or without a quorum, if the polls have found a better one. */
void prefer_sound_node(struct plugin *plugin) {
    struct nodes *nodes = &plugin->nodes;
    for (int attempt = 0; attempt < nodes->count; attempt++) {
        int index = (nodes->current + attempt) % nodes->count;
        if (!nodes->all[index].is_doubtful && (attempt == 0 || nodes->all[index].last_poll_response)) {
            nodes->current = index;
            return;
        }
    }
}

/* While the broker waits, no tick can disconnect a subscriber before its list ends. */
static int64_t latest_wait_end(const struct plugin *plugin, int64_t now) {
    int64_t list_end = plugin->nodes.first_list_end;
    return now < list_end ? list_end - TICK_MARGIN_MS : NEVER;
}

/* Shortens a wait that begins now, if a tick must come earlier. */
int64_t limit_wait(const struct plugin *plugin, int64_t ms) {
    int64_t now = now_ms();
    return least(ms, greatest(SHORTEST_WAIT_MS, latest_wait_end(plugin, now) - now));
}

static bool prepare_question(struct plugin *plugin, struct node *node, const char *endpoint, const char *body) {
    long timeout_ms = (long)limit_wait(plugin, plugin->options.timeout_ms);
    return prepare_transfer(plugin, &plugin->nodes.topic_transfer, node, endpoint, body, timeout_ms);
}

void sleep_before_retry(void) {
    nanosleep(&(struct timespec){.tv_nsec = RETRY_INTERVAL_MS * 1000000L}, NULL);
}

/* Asks the first node that has responded since its last failure. */
static cJSON *ask_once(struct plugin *plugin, const char *endpoint, const char *body) {
    struct transfer *transfer = &plugin->nodes.topic_transfer;
    for (int attempt = 0; attempt < plugin->nodes.count; attempt++) {
        struct node *node = &plugin->nodes.all[(plugin->nodes.current + attempt) % plugin->nodes.count];
        if (node->silent_since && node->last_poll_response < node->avoided_until) {
            continue;
        }
        if (!prepare_question(plugin, node, endpoint, body)) {
            return NULL;
        }
        return read_decision(plugin, transfer, run_transfer(transfer));
    }
    return NULL;
}

/* The lists bridge the first seconds of an outage, so the polls can have noticed it long before the first question. */
static int64_t start_of_outage(const struct plugin *plugin, int64_t now) {
    int64_t last_response = 0;
    for (int index = 0; index < plugin->nodes.count; index++) {
        last_response = greatest(last_response, plugin->nodes.all[index].last_poll_response);
    }
    return last_response && do_all_polls_fail(plugin) ? least(now, last_response + POLL_INTERVAL_MS) : now;
}

/* Asks the nodes in turn, while the broker waits.
 *
 * At the start of an outage it keeps asking for `pause_ms`. Mosquitto cannot postpone a delivery, so giving up loses a
 * message. */
cJSON *ask_about_topic(struct plugin *plugin, const char *endpoint, const char *body, enum patience patience) {
    if (patience == FOR_REPORT) {
        return ask_once(plugin, endpoint, body);
    }
    struct transfer *transfer = &plugin->nodes.topic_transfer;
    int64_t started = now_ms();
    if (!plugin->nodes.last_failure || started - plugin->nodes.last_failure > OUTAGE_GAP_MS) {
        plugin->nodes.pause_end = start_of_outage(plugin, started) + plugin->options.pause_ms;
    }
    int64_t pause_end =
        patience == WITH_PAUSE ? least(plugin->nodes.pause_end, latest_wait_end(plugin, started)) : started;
    for (bool is_retry = false;; is_retry = true) {
        bool is_refused = false;
        for (int attempt = 0; attempt < plugin->nodes.count; attempt++) {
            struct node *node = &plugin->nodes.all[(plugin->nodes.current + attempt) % plugin->nodes.count];
            int64_t now = now_ms();
            if (now - started > plugin->options.timeout_ms / 10 && (is_refused || now >= pause_end)) {
                break;
            }
            if (now < node->avoided_until && !is_retry) {
                continue;
            }
            if (!prepare_question(plugin, node, endpoint, body)) {
                return NULL;
            }
            cJSON *response = read_decision(plugin, transfer, run_transfer(transfer));
            if (response) {
                return response;
            }
            is_refused |= transfer->status && !is_outage_status(transfer->status);
        }
        if (is_refused) {
            /* A node that refuses the API key is no outage, so old lists do not apply. */
            plugin->nodes.last_failure = 0;
            return NULL;
        }
        if (now_ms() >= pause_end) {
            plugin->nodes.last_failure = now_ms();
            plugin->nodes.has_waited_in_vain = plugin->has_ticks;
            return NULL;
        }
        sleep_before_retry();
    }
}
