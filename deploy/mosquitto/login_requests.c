/* Queues logins, and sends each to the nodes in turn until one decides. */

#include "logins.h"
#include "sessions.h"

#include <inttypes.h>

/* A tree of the delayed logins by client ID. Mosquitto knows them only by that ID, so the plugins of all listeners
 * share it. */
static void *delayed_logins;

static int compare_client_ids(const void *one, const void *other) {
    return strcmp(((const struct login *)one)->client_id, ((const struct login *)other)->client_id);
}

void abandon_login(struct login *login) {
    if (login->state == DELAYED) {
        tdelete(login, &delayed_logins, compare_client_ids);
    }
    login->state = ABANDONED;
}

void free_login(struct login *login) {
    abandon_login(login);
    cJSON_free(login->body);
    cJSON_Delete(login->response);
    free(login->client_id);
    free(login);
}

/* Returns false if memory is short. */
bool mark_as_delayed(struct login *login) {
    /* Mosquitto refuses an ID while it has a delayed login, so that client has left. Its result must not admit this
     * one. */
    struct login **earlier = tfind(login, &delayed_logins, compare_client_ids);
    if (earlier) {
        (*earlier)->deadline = now_ms();
        abandon_login(*earlier);
    }
    if (!tsearch(login, &delayed_logins, compare_client_ids)) {
        return false;
    }
    login->state = DELAYED;
    return true;
}

void push_login(struct login_queue *queue, struct login *login) {
    login->next = NULL;
    if (queue->first) {
        queue->last->next = login;
    } else {
        queue->first = login;
    }
    queue->last = login;
    queue->length++;
}

struct login *pop_login(struct login_queue *queue) {
    struct login *login = queue->first;
    if (!login) {
        return NULL;
    }
    queue->first = login->next;
    queue->length--;
    return login;
}

/* Clients that have logged in before */

bool is_known_tag(const struct logins *logins, uint64_t tag) {
    return logins->known[tag % KNOWN_SLOTS] == tag >> 32;
}

static void set_known(struct logins *logins, uint64_t tag, bool value) {
    if (value || is_known_tag(logins, tag)) {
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

/* A confirmation that nobody has waited for leaves the answer that it confirms. */
static void keep_answer(struct plugin *plugin, struct login *login) {
    if (login->is_exchange || !login->response || has_flag(login->response, "is_confirmation")) {
        return;
    }
    keep_late_answer(plugin, &login->key, login->response, login->seen_revision);
    login->response = NULL;
}

/* Mosquitto would report a failure as "not authorized", after which some clients give up. */
static void retry_delayed(struct plugin *plugin, struct login *login) {
    if (!login->is_counted) {
        struct client_names names = {.username = "", .id = login->client_id, .address = ""};
        count_undecided(plugin, UNDECIDED_LOGIN, login->has_reached_node ? KNOWN_TO_NODE : NO_NODE, names);
        login->is_counted = true;
    }
    note_undecided_return(plugin, login->client_id);
    login->retry_at = now_ms() + DELAYED_RETRY_MS;
    push_login(&plugin->logins->queued, login);
}

static void end_round(struct plugin *plugin, struct slot *slot) {
    struct logins *logins = plugin->logins;
    struct login *login = slot->login;
    slot->login = NULL;
    logins->used_slots--;
    login->has_ended = true;
    if (login->response) {
        set_known(logins, login->key.tag, is_allowed(login->response));
    }
    if (login->state == ABANDONED) {
        keep_answer(plugin, login);
        free_login(login);
    } else if (login->response) {
        forget_late_answer(plugin, &login->key);
        if (login->state == DELAYED) {
            push_login(&logins->finished, login);
        }
    } else if (login->state == DELAYED) {
        retry_delayed(plugin, login);
    }
}

static bool send_request(struct plugin *plugin, struct slot *slot, struct node *node) {
    const struct login *login = slot->login;
    char endpoint[64] = "login";
    /* The node keeps a backend's answer that comes after this time, and lets logins pass for which the broker waits. */
    if (!login->may_delay || login->state == ABANDONED) {
        snprintf(endpoint, sizeof endpoint, "login?waits_ms=%" PRId64, greatest(0, login->wait_end - now_ms()));
    }
    return prepare_transfer(plugin, &slot->transfer, node, endpoint, login->body, request_timeout_ms(plugin))
        && !curl_multi_add_handle(plugin->logins->multi, slot->transfer.curl);
}

static void ask_next_node(struct plugin *plugin, struct slot *slot) {
    struct login *login = slot->login;
    struct node *node = now_ms() < login->deadline ? next_node(plugin, login) : NULL;
    if (node && send_request(plugin, slot, node)) {
        login->asked_nodes |= 1u << (node - plugin->nodes.all);
    } else {
        end_round(plugin, slot);
    }
}

/* Begins to ask the nodes in turn. A slot must be free. */
void begin_round(struct plugin *plugin, struct login *login) {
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

static void send_queue(struct plugin *plugin, struct login_queue *queue) {
    struct logins *logins = plugin->logins;
    int64_t now = now_ms();
    while (queue->first) {
        if (now >= queue->first->deadline) {
            push_login(&logins->finished, pop_login(queue));
        } else if (logins->used_slots < MAX_REQUESTS && now >= queue->first->retry_at) {
            begin_round(plugin, pop_login(queue));
        } else {
            break;
        }
    }
}

static void free_abandoned(struct login_queue *queue) {
    while (queue->first && queue->first->state == ABANDONED) {
        free_login(pop_login(queue));
    }
}

static void send_queued(struct plugin *plugin) {
    send_queue(plugin, &plugin->logins->queued);
    send_queue(plugin, &plugin->logins->duplicates);
    /* A broker without ticks would never empty this list. */
    free_abandoned(&plugin->logins->finished);
}

/* Sends and receives what it can without waiting. */
void poll_requests(struct plugin *plugin) {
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

bool has_requests(const struct logins *logins) {
    return logins->used_slots || logins->queued.length || logins->duplicates.length || logins->is_probing;
}

/* Advances the requests in the background, at most once in a millisecond. */
void poll_background(struct plugin *plugin) {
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

/* Abandoned logins */

/* What a login has in common with those in the background. */
enum likeness {
    NOTHING_ALIKE,
    SAME_CREDENTIALS,
    SAME_REQUEST
};

static enum likeness compare_logins(const struct login *login, const struct login *other, enum likeness so_far) {
    if (so_far == SAME_REQUEST || !other || other->key.tag != login->key.tag) {
        return so_far;
    }
    return memcmp(other->key.request, login->key.request, SHA256_DIGEST_LENGTH) ? SAME_CREDENTIALS : SAME_REQUEST;
}

static enum likeness find_likeness(const struct logins *logins, const struct login *login) {
    enum likeness likeness = NOTHING_ALIKE;
    for (const struct login *other = logins->queued.first; other; other = other->next) {
        likeness = compare_logins(login, other, likeness);
    }
    for (const struct slot *slot = logins->slots; slot < logins->slots + SLOTS; slot++) {
        likeness = compare_logins(login, slot->login, likeness);
    }
    for (const struct login *other = logins->duplicates.first; other && likeness != NOTHING_ALIKE;
         other = other->next) {
        likeness = compare_logins(login, other, likeness);
    }
    return likeness;
}

/* Queues a login that is refused without a request, if its answer could help the next attempt. */
void queue_abandoned(struct logins *logins, struct login *login, enum priority priority) {
    bool is_useless = login->is_exchange || priority == ANSWERED_CLIENT;
    enum likeness likeness = is_useless ? SAME_REQUEST : find_likeness(logins, login);
    struct login_queue *queue = likeness == NOTHING_ALIKE ? &logins->queued : &logins->duplicates;
    if (likeness == SAME_REQUEST || queue->length >= MAX_QUEUED) {
        free_login(login);
        return;
    }
    if (likeness == SAME_CREDENTIALS) {
        login->deadline = login->started + DUPLICATE_DEADLINE_MS;
    }
    push_login(queue, login);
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
    return true;
}

static void free_queue(struct login_queue *queue) {
    while (queue->first) {
        free_login(pop_login(queue));
    }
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
    free_queue(&logins->queued);
    free_queue(&logins->duplicates);
    free_queue(&logins->finished);
    curl_multi_cleanup(logins->multi);
    free(logins);
}
