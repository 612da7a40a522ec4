/* Sends logins to the nodes, and limits the time that the broker waits for them.
 *
 * The broker waits for a login while its budget lasts. After that the request continues in the background, and the
 * login is delayed or abandoned. A delayed client gets its CONNACK later. An abandoned one is refused, but the node
 * remembers the verified password, so the client's retry is quick. Only a node's response to a connection's own request
 * admits it. */

#include "plugin.h"

/* Requests in flight. Clients that have logged in before have twice as many, so they do not queue behind first logins.
 */
#define MAX_REQUESTS 32
#define SLOTS (2 * MAX_REQUESTS)
#define MAX_QUEUED 1024
/* The timeout of one request, and the time after which a login gets no further request. */
#define REQUEST_TIMEOUT_MS 5000
#define DEADLINE_MS 30000
#define DELAYED_RETRY_MS 1000
/* This much of a decided login is not charged to the budget. A hash of `password_file` can take as long. */
#define FREE_US 1000
/* The part of the budget that only clients that have logged in before may use. */
#define RESERVE_US 50000
#define KNOWN_SLOTS (1 << 18)

enum login_state {
    AWAITED,
    DELAYED,
    ABANDONED
};

struct login {
    enum login_state state;
    char *body;
    /* A hash of the user name and the password. */
    uint64_t tag;
    int64_t started;
    int64_t retry_at;
    /* One bit for each node that this round has asked, and whether one of them has responded. */
    unsigned asked_nodes;
    bool has_reached_node;
    /* Whether the round has ended. `response` is then NULL if no node has decided. */
    bool has_ended;
    cJSON *response;
    /* Of a delayed login. The connection is only a key, because Mosquitto does not report its end. */
    char *client_id;
    struct mosquitto *connection;
    uint64_t number;
    struct login *next;
};

struct login_queue {
    struct login *first;
    struct login *last;
    int length;
};

struct slot {
    /* NULL if the slot is free. */
    struct login *login;
    struct transfer transfer;
};

struct logins {
    CURLM *multi;
    struct slot slots[SLOTS];
    int used_slots;
    struct login_queue queued;
    /* Delayed logins whose result the next tick passes to Mosquitto. */
    struct login_queue finished;
    struct transfer probe;
    bool is_probing;
    int64_t last_poll;
    /* A token bucket: how long the broker may still wait for logins. */
    int64_t budget_us;
    int64_t refilled_at_us;
    /* Parts of the tags of allowed logins. They decide who may wait, never who is admitted. */
    uint32_t known[KNOWN_SLOTS];
    long refusals;
    int64_t next_warning;
};

/* A tree of the delayed logins by client ID. Mosquitto knows them only by that ID, so the plugins of all listeners
 * share it. */
static void *delayed_logins;

static int compare_client_ids(const void *one, const void *other) {
    return strcmp(((const struct login *)one)->client_id, ((const struct login *)other)->client_id);
}

static void abandon(struct login *login) {
    if (login->state == DELAYED) {
        tdelete(login, &delayed_logins, compare_client_ids);
    }
    login->state = ABANDONED;
}

static void free_login(struct login *login) {
    abandon(login);
    cJSON_free(login->body);
    cJSON_Delete(login->response);
    free(login->client_id);
    free(login);
}

static void push(struct login_queue *queue, struct login *login) {
    login->next = NULL;
    if (queue->first) {
        queue->last->next = login;
    } else {
        queue->first = login;
    }
    queue->last = login;
    queue->length++;
}

static struct login *pop(struct login_queue *queue) {
    struct login *login = queue->first;
    if (!login) {
        return NULL;
    }
    queue->first = login->next;
    queue->length--;
    return login;
}

/* Clients that have logged in before */

static uint64_t tag_of(const cJSON *request) {
    uint64_t tag = 0;
    const char *fields[] = {text_of(request, "username"), text_of(request, "password")};
    for (int i = 0; i < 2; i++) {
        uint64_t hash[SHA256_DIGEST_LENGTH / sizeof tag] = {0};
        SHA256((const unsigned char *)fields[i], strlen(fields[i]), (unsigned char *)hash);
        tag ^= hash[i];
    }
    return tag;
}

static bool is_known(const struct logins *logins, uint64_t tag) {
    return logins->known[tag % KNOWN_SLOTS] == tag >> 32;
}

static void set_known(struct logins *logins, uint64_t tag, bool value) {
    if (value || is_known(logins, tag)) {
        logins->known[tag % KNOWN_SLOTS] = value ? (uint32_t)(tag >> 32) : 0;
    }
}

/* Requests */

/* The node to ask next, or NULL if the round is over. Avoided nodes are asked only if no other one has responded. */
static struct node *next_node(struct plugin *plugin, const struct login *login) {
    struct node *avoided = NULL;
    for (int attempt = 0; attempt < plugin->nodes.count; attempt++) {
        int index = (plugin->nodes.current + attempt) % plugin->nodes.count;
        if (login->asked_nodes & 1u << index) {
            continue;
        }
        if (now_ms() >= plugin->nodes.all[index].avoided_until) {
            return &plugin->nodes.all[index];
        }
        if (!avoided && !login->has_reached_node) {
            avoided = &plugin->nodes.all[index];
        }
    }
    return avoided;
}

/* The timeout of a request for which the broker need not wait. */
long request_timeout_ms(const struct plugin *plugin) {
    return (long)greatest(plugin->options.timeout_ms, REQUEST_TIMEOUT_MS);
}

static void end_round(struct plugin *plugin, struct slot *slot) {
    struct logins *logins = plugin->logins;
    struct login *login = slot->login;
    slot->login = NULL;
    logins->used_slots--;
    login->has_ended = true;
    if (login->response) {
        set_known(logins, login->tag, is_allowed(login->response));
    }
    if (login->state == ABANDONED) {
        free_login(login);
    } else if (login->state == DELAYED) {
        /* Mosquitto would report a failure as "not authorized", after which some clients give up. */
        login->retry_at = now_ms() + DELAYED_RETRY_MS;
        push(login->response ? &logins->finished : &logins->queued, login);
    }
}

static void ask_next_node(struct plugin *plugin, struct slot *slot) {
    struct login *login = slot->login;
    struct node *node = now_ms() - login->started < DEADLINE_MS ? next_node(plugin, login) : NULL;
    if (node && prepare_transfer(plugin, &slot->transfer, node, "login", login->body, request_timeout_ms(plugin))
        && !curl_multi_add_handle(plugin->logins->multi, slot->transfer.curl)) {
        login->asked_nodes |= 1u << (node - plugin->nodes.all);
    } else {
        end_round(plugin, slot);
    }
}

/* Begins to ask the nodes in turn. A slot must be free. */
static void begin_round(struct plugin *plugin, struct login *login) {
    struct slot *slot = plugin->logins->slots;
    while (slot->login) {
        slot++;
    }
    slot->login = login;
    plugin->logins->used_slots++;
    login->asked_nodes = 0;
    login->has_reached_node = false;
    login->has_ended = false;
    ask_next_node(plugin, slot);
}

static void end_request(struct plugin *plugin, struct slot *slot, CURLcode error) {
    remove_transfer(plugin->logins->multi, &slot->transfer);
    slot->login->response = read_decision(plugin, &slot->transfer, error);
    slot->login->has_reached_node |= slot->transfer.status != 0;
    if (slot->login->response) {
        end_round(plugin, slot);
    } else {
        ask_next_node(plugin, slot);
    }
}

/* A slow hash and a node that hangs look the same. A request that needs no work tells them apart: any status will do.
 */
static void probe_quiet_node(struct plugin *plugin) {
    struct logins *logins = plugin->logins;
    if (logins->is_probing || !logins->used_slots || plugin->nodes.count == 1) {
        return;
    }
    int64_t now = now_ms();
    for (struct slot *slot = logins->slots; slot < logins->slots + SLOTS; slot++) {
        if (!slot->login) {
            continue;
        }
        struct node *node = slot->transfer.node;
        if (now - greatest(slot->transfer.started, node->last_response) < plugin->options.timeout_ms / 2) {
            continue;
        }
        if (now < node->avoided_until) {
            continue;
        }
        logins->is_probing = prepare_transfer(plugin, &logins->probe, node, "probe", "", plugin->options.timeout_ms)
            && !curl_multi_add_handle(logins->multi, logins->probe.curl);
        return;
    }
}

/* If the node hangs and another one may work, its logins move on. */
static void end_probe(struct plugin *plugin, CURLcode error) {
    struct logins *logins = plugin->logins;
    struct node *node = logins->probe.node;
    remove_transfer(logins->multi, &logins->probe);
    logins->is_probing = false;
    if (error && node->last_response > logins->probe.started) {
        return;
    }
    record_response(plugin, &logins->probe, error);
    for (int index = 0; error && index < plugin->nodes.count; index++) {
        if (plugin->nodes.all[index].silent_since) {
            continue;
        }
        plugin->nodes.current = index;
        for (struct slot *slot = logins->slots; slot < logins->slots + SLOTS; slot++) {
            if (slot->login && slot->transfer.node == node) {
                end_request(plugin, slot, error);
            }
        }
        return;
    }
}

static void send_queued(struct plugin *plugin) {
    struct logins *logins = plugin->logins;
    int64_t now = now_ms();
    while (logins->queued.first) {
        const struct login *login = logins->queued.first;
        if (now - login->started >= DEADLINE_MS) {
            push(&logins->finished, pop(&logins->queued));
        } else if (logins->used_slots < MAX_REQUESTS && now >= login->retry_at) {
            begin_round(plugin, pop(&logins->queued));
        } else {
            break;
        }
    }
}

/* Sends and receives what it can without waiting. */
static void poll_requests(struct plugin *plugin) {
    struct logins *logins = plugin->logins;
    advance_transfers(logins->multi);
    int count;
    for (CURLMsg *message; (message = curl_multi_info_read(logins->multi, &count));) {
        if (message->easy_handle == logins->probe.curl) {
            end_probe(plugin, message->data.result);
            continue;
        }
        struct slot *slot = logins->slots;
        while (slot->transfer.curl != message->easy_handle) {
            slot++;
        }
        end_request(plugin, slot, message->data.result);
    }
    probe_quiet_node(plugin);
    logins->last_poll = now_ms();
}

static bool has_requests(const struct logins *logins) {
    return logins->used_slots || logins->queued.length || logins->is_probing;
}

/* Advances the requests in the background, at most once in a millisecond. */
static void poll_background(struct plugin *plugin) {
    if (!has_requests(plugin->logins) || now_ms() == plugin->logins->last_poll) {
        return;
    }
    poll_requests(plugin);
    int used_slots = plugin->logins->used_slots;
    send_queued(plugin);
    if (plugin->logins->used_slots > used_slots) {
        poll_requests(plugin);
    }
}

/* Waiting */

/* How long the broker may wait for a login that begins now.
 *
 * In a series of slow logins, each gets half of what is left. So a quick login between them still has time. */
static int64_t allowed_wait_ms(struct plugin *plugin, int64_t now, bool has_priority) {
    struct logins *logins = plugin->logins;
    int64_t capacity = plugin->options.timeout_ms * 1000 + RESERVE_US;
    int64_t refill = (now - logins->refilled_at_us) * plugin->options.login_ms_per_second / 1000;
    logins->budget_us = least(capacity, logins->budget_us + refill);
    logins->refilled_at_us = now;
    if (logins->budget_us == capacity) {
        return plugin->options.timeout_ms;
    }
    return least(plugin->options.timeout_ms, (logins->budget_us - (has_priority ? 0 : RESERVE_US)) / 2 / 1000);
}

/* Blocks the broker until the login's round has ended, or until `end`. While no node responds, it retries for
 * `pause_ms`. */
static void wait_for(struct plugin *plugin, struct login *login, int64_t end) {
    for (;;) {
        poll_requests(plugin);
        int64_t now = now_ms();
        if (now >= end) {
            return;
        }
        if (!login->has_ended) {
            curl_multi_poll(plugin->logins->multi, NULL, 0, (int)least(end - now, RETRY_INTERVAL_MS), NULL);
        } else if (!login->has_reached_node && now + RETRY_INTERVAL_MS < least(end, login->started + plugin->options.pause_ms)) {
            sleep_before_retry();
            begin_round(plugin, login);
        } else {
            return;
        }
    }
}

static bool is_outage(const struct plugin *plugin) {
    for (int index = 0; index < plugin->nodes.count; index++) {
        if (!plugin->nodes.all[index].silent_since) {
            return false;
        }
    }
    return true;
}

/* Whether the same client's earlier attempt is still in the background. */
static bool is_repeated(const struct logins *logins, const struct login *login) {
    for (const struct login *other = logins->queued.first; other; other = other->next) {
        if (other->tag == login->tag && !strcmp(other->body, login->body)) {
            return true;
        }
    }
    for (const struct slot *slot = logins->slots; slot < logins->slots + SLOTS; slot++) {
        if (slot->login && slot->login->tag == login->tag && !strcmp(slot->login->body, login->body)) {
            return true;
        }
    }
    return false;
}

static bool delay(struct plugin *plugin, struct login *login, struct mosquitto *connection) {
    const char *id = mosquitto_client_id(connection);
    if (!id) {
        return false;
    }
    login->client_id = strdup(id);
    if (!login->client_id) {
        return false;
    }
    /* Mosquitto refuses an ID while it has a delayed login, so that client has left. Its result must not admit this
     * one. */
    struct login **earlier = tfind(login, &delayed_logins, compare_client_ids);
    if (earlier) {
        abandon(*earlier);
    }
    struct client *client = new_client(plugin, connection, true);
    if (!client || !tsearch(login, &delayed_logins, compare_client_ids)) {
        return false;
    }
    login->state = DELAYED;
    login->connection = connection;
    login->number = client->login;
    return true;
}

static void count_refusal(struct logins *logins) {
    logins->refusals++;
    if (now_ms() < logins->next_warning) {
        return;
    }
    log_line(
        MOSQ_LOG_WARNING,
        "logins take longer than plugin_opt_timeout_ms or plugin_opt_login_ms_per_second allow; "
        "clients must retry (%ld since the start)",
        logins->refusals
    );
    logins->next_warning = now_ms() + 1000;
}

/* Delays or abandons a login for which the broker cannot wait. */
static int send_to_background(struct plugin *plugin, struct login *login, bool is_sent, struct mosquitto *delayable) {
    struct logins *logins = plugin->logins;
    bool has_room = is_sent || logins->queued.length < MAX_QUEUED;
    bool is_unavailable = is_outage(plugin);
    bool is_delayed = has_room && delayable && !is_unavailable && delay(plugin, login, delayable);
    if (!is_delayed) {
        abandon(login);
    }
    if (!is_sent) {
        if (is_delayed || (has_room && !is_repeated(logins, login))) {
            push(&logins->queued, login);
        } else {
            free_login(login);
        }
    }
    if (is_delayed) {
        return ERR_AUTH_DELAYED;
    }
    if (is_unavailable) {
        return ERR_SERVER_UNAVAILABLE;
    }
    count_refusal(logins);
    return ERR_SERVER_BUSY;
}

/* Sends a login or a step of an exchange, and deletes the request. `delayable` is the connection if its login may be
 * delayed.
 *
 * Returns MOSQ_ERR_SUCCESS with the node's response, ERR_AUTH_DELAYED, ERR_SERVER_BUSY or ERR_SERVER_UNAVAILABLE. */
int log_in(struct plugin *plugin, cJSON *request, struct mosquitto *delayable, cJSON **response) {
    struct logins *logins = plugin->logins;
    struct login *login = calloc(1, sizeof *login);
    /* The steps of SCRAM need no slow hash. */
    bool is_exchange = *text_of(request, "auth_method");
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(request_timeout_ms(plugin) * 3 / 4));
    if (plugin->options.cache_ms) {
        cJSON_AddTrueToObject(request, "wants_lease");
    }
    if (login) {
        *login = (struct login){.body = cJSON_PrintUnformatted(request), .tag = tag_of(request), .started = now_ms()};
    }
    cJSON_Delete(request);
    *response = NULL;
    if (!login || !login->body) {
        free(login);
        return ERR_SERVER_UNAVAILABLE;
    }

    /* Mosquitto 2.0.11 has no ticks with `per_listener_settings`. */
    poll_background(plugin);
    bool has_priority = is_exchange || is_known(logins, login->tag);
    int64_t started_us = now_us();
    int64_t wait_ms = allowed_wait_ms(plugin, started_us, has_priority);
    bool is_next =
        logins->used_slots < MAX_REQUESTS && (!logins->queued.first || logins->queued.first->retry_at > now_ms());
    bool is_sent = wait_ms > 0 && (has_priority ? logins->used_slots < SLOTS : is_next);
    if (is_sent) {
        begin_round(plugin, login);
        wait_for(plugin, login, started_us / 1000 + wait_ms);
        logins->budget_us -= greatest(0, now_us() - started_us - (login->response ? FREE_US : 0));
    }
    if (!login->has_ended) {
        return send_to_background(plugin, login, is_sent, delayable);
    }
    *response = login->response;
    login->response = NULL;
    free_login(login);
    return *response ? MOSQ_ERR_SUCCESS : ERR_SERVER_UNAVAILABLE;
}

static void complete_delayed(struct plugin *plugin, struct login *login) {
    struct client *client = find_client(plugin, login->connection);
    bool is_admitted = client && client->login == login->number && is_allowed(login->response);
    /* First, because Mosquitto checks the messages of a resumed session before it returns. */
    if (is_admitted) {
        admit_client(plugin, client, login->response);
    }
    if (!login->response) {
        log_line(MOSQ_LOG_WARNING, "no node has decided about client %s", login->client_id);
    }
    complete_delayed_login(login->client_id, is_admitted ? MOSQ_ERR_SUCCESS : MOSQ_ERR_AUTH);
    /* The client has left. The expiry of its login must not disconnect another client with its ID. */
    if (is_admitted && !is_known_by_id(login->connection, login->client_id)) {
        forget_client(plugin, login->connection);
    }
}

/* Call it from a tick only. Returns whether logins remain in the background. */
bool continue_logins(struct plugin *plugin) {
    poll_background(plugin);
    while (plugin->logins->finished.first) {
        struct login *login = pop(&plugin->logins->finished);
        if (login->state == DELAYED) {
            complete_delayed(plugin, login);
        }
        free_login(login);
    }
    return has_requests(plugin->logins);
}

/* Start and stop */

bool start_logins(struct plugin *plugin) {
    struct logins *logins = calloc(1, sizeof *logins);
    plugin->logins = logins;
    if (!logins) {
        return false;
    }
    logins->multi = curl_multi_init();
    if (!logins->multi) {
        return false;
    }
    curl_multi_setopt(logins->multi, CURLMOPT_MAXCONNECTS, SLOTS + 1L);
    logins->budget_us = plugin->options.timeout_ms * 1000 + RESERVE_US;
    logins->refilled_at_us = now_us();
    return true;
}

void free_logins(struct plugin *plugin) {
    struct logins *logins = plugin->logins;
    if (!logins) {
        return;
    }
    for (struct slot *slot = logins->slots; slot < logins->slots + SLOTS; slot++) {
        if (slot->login) {
            remove_transfer(logins->multi, &slot->transfer);
        }
        free_transfer(&slot->transfer);
        if (slot->login) {
            free_login(slot->login);
        }
    }
    if (logins->is_probing) {
        remove_transfer(logins->multi, &logins->probe);
    }
    free_transfer(&logins->probe);
    while (logins->queued.first) {
        free_login(pop(&logins->queued));
    }
    while (logins->finished.first) {
        free_login(pop(&logins->finished));
    }
    curl_multi_cleanup(logins->multi);
    free(logins);
}
