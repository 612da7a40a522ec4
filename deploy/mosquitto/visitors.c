/* Decides about the visitors of the HTTP API of Mosquitto 2.1.
 *
 * Each such listener has a thread of its own. For each request, that thread checks a login, and then the right to
 * receive the path as a topic. The code here runs beside the broker's thread, so it reads only the options and the
 * addresses of the nodes. It neither logs nor changes the connection. The broker waits for it only when it stops.
 *
 * A visitor gets status 401 if it is denied, and also if no node answers in time. */

#include "plugin.h"

/* How long visitors are refused at once after no node has decided. Otherwise each of the queue would wait in turn. */
#define PAUSE_MS 1000

/* The names and the session of this thread's visitor, from its login until the question about its path. */
static _Thread_local cJSON *visitor;
/* The position of the node that has answered this thread last. */
static _Thread_local int preferred_node;
static _Thread_local int64_t paused_until;

static cJSON *ask_node(
    struct plugin *plugin, struct node *node, const char *endpoint, cJSON *request, long timeout_ms
) {
    cJSON_DeleteItemFromObject(request, "timeout_ms");
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(timeout_ms * 3 / 4));
    char *body = cJSON_PrintUnformatted(request);
    struct transfer transfer = {0};
    cJSON *response = NULL;
    if (body && prepare_transfer(plugin, &transfer, node, endpoint, body, timeout_ms) && !run_transfer(&transfer)) {
        curl_easy_getinfo(transfer.curl, CURLINFO_RESPONSE_CODE, &transfer.status);
        response = parse_response(&transfer);
    }
    free_transfer(&transfer);
    cJSON_free(body);
    return response;
}

/* Asks the nodes in turn. Each but the last gets half of the time that is left. Returns NULL if none has decided. */
static cJSON *ask_nodes(struct plugin *plugin, const char *endpoint, cJSON *request) {
    if (now_ms() < paused_until) {
        return NULL;
    }
    int64_t deadline = now_ms() + request_timeout_ms(plugin);
    for (int attempt = 0; attempt < plugin->nodes.count; attempt++) {
        int64_t time_left = deadline - now_ms();
        bool is_last = attempt == plugin->nodes.count - 1;
        /* libcurl would wait forever with a timeout of zero. */
        long timeout_ms = (long)greatest(is_last ? time_left : time_left / 2, 1);
        int index = (preferred_node + attempt) % plugin->nodes.count;
        cJSON *response = ask_node(plugin, &plugin->nodes.all[index], endpoint, request, timeout_ms);
        if (response) {
            preferred_node = index;
            return response;
        }
    }
    /* Only a wait starts the pause, because a node can also refuse one visitor's request. */
    if (deadline - now_ms() < request_timeout_ms(plugin) / 2) {
        paused_until = now_ms() + PAUSE_MS;
    }
    return NULL;
}

/* Mosquitto asks about a path as it was sent, and resolves `//`, `.` and `..` afterwards. */
static bool is_plain_path(const char *path) {
    for (const char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
        const char *segment = slash + 1;
        size_t length = strcspn(segment, "/");
        bool is_dots = (length == 1 || length == 2) && strspn(segment, ".") == length;
        if (is_dots || *segment == '/') {
            return false;
        }
    }
    return *path == '/';
}

static void forget_visitor(void) {
    cJSON_Delete(visitor);
    visitor = NULL;
}

static int check_password(struct plugin *plugin, const struct mosquitto_evt_basic_auth *event) {
    cJSON *request = new_request(plugin, names_of(event->client));
    add_text(request, "password", event->password);
    cJSON *response = ask_nodes(plugin, "login", request);
    cJSON_Delete(request);
    int result = result_of(response, MOSQ_ERR_AUTH);
    forget_visitor();
    if (result == MOSQ_ERR_SUCCESS) {
        visitor = new_request(plugin, names_of(event->client));
        add_text(visitor, "session", text_of(response, "session"));
    }
    cJSON_Delete(response);
    return result;
}

static int check_path(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    if (!is_plain_path(event->topic)) {
        forget_visitor();
        return MOSQ_ERR_ACL_DENIED;
    }
    struct client_names names = names_of(event->client);
    cJSON *request = new_request(plugin, names);
    /* Another plugin can have admitted this visitor, or have decided about the path of the last one. */
    if (!strcmp(text_of(visitor, "username"), names.username)) {
        add_text(request, "session", text_of(visitor, "session"));
    }
    forget_visitor();
    add_text(request, "action", "receive");
    add_text(request, "topic", event->topic);
    cJSON_AddNumberToObject(request, "qos", event->qos);
    cJSON_AddBoolToObject(request, "retain", event->retain);
    cJSON *response = ask_nodes(plugin, "authorize", request);
    cJSON_Delete(request);
    int result = result_of(response, MOSQ_ERR_ACL_DENIED);
    cJSON_Delete(response);
    return result;
}

int on_visitor(struct plugin *plugin, int kind, void *event) {
    switch (kind) {
        case MOSQ_EVT_BASIC_AUTH:
            return check_password(plugin, event);
        case MOSQ_EVT_ACL_CHECK:
            return check_path(plugin, event);
        default:
            return MOSQ_ERR_UNKNOWN;
    }
}
