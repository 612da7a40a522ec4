/* Decides about the visitors of the HTTP API of Mosquitto 2.1.
 *
 * Each such listener has a thread of its own. For each request, that thread checks a login, and then the right to
 * receive the path as a topic. The code here runs beside the broker's thread, so it reads only the options and the
 * addresses of the nodes. It neither logs nor changes the connection. The broker does not wait for it. */

#include "plugin.h"

/* The names and the session of this thread's visitor, from its login until the question about its path. */
static _Thread_local cJSON *visitor;
/* The position of the node that has answered this thread last. */
static _Thread_local int preferred_node;

static cJSON *ask_node(struct plugin *plugin, struct node *node, const char *endpoint, const char *body) {
    struct transfer transfer = {0};
    cJSON *response = NULL;
    if (prepare_transfer(plugin, &transfer, node, endpoint, body, request_timeout_ms(plugin))
        && !run_transfer(&transfer)) {
        curl_easy_getinfo(transfer.curl, CURLINFO_RESPONSE_CODE, &transfer.status);
        response = parse_response(&transfer);
    }
    free_transfer(&transfer);
    return response;
}

/* Asks the nodes in turn, and deletes the request. Returns NULL if none has decided. */
static cJSON *ask_nodes(struct plugin *plugin, const char *endpoint, cJSON *request) {
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(request_timeout_ms(plugin) * 3 / 4));
    char *body = cJSON_PrintUnformatted(request);
    cJSON_Delete(request);
    cJSON *response = NULL;
    for (int attempt = 0; body && !response && attempt < plugin->nodes.count; attempt++) {
        int index = (preferred_node + attempt) % plugin->nodes.count;
        response = ask_node(plugin, &plugin->nodes.all[index], endpoint, body);
        if (response) {
            preferred_node = index;
        }
    }
    cJSON_free(body);
    return response;
}

static int check_password(struct plugin *plugin, const struct mosquitto_evt_basic_auth *event) {
    cJSON *request = new_request(plugin, names_of(event->client));
    add_text(request, "password", event->password);
    cJSON *response = ask_nodes(plugin, "login", request);
    int result = result_of(response, MOSQ_ERR_AUTH);
    cJSON_Delete(visitor);
    visitor = NULL;
    if (result == MOSQ_ERR_SUCCESS) {
        visitor = new_request(plugin, names_of(event->client));
        add_text(visitor, "session", text_of(response, "session"));
    }
    cJSON_Delete(response);
    return result;
}

static int check_path(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct client_names names = names_of(event->client);
    cJSON *request = new_request(plugin, names);
    /* Another plugin can have admitted this visitor, or have decided about the path of the last one. */
    if (!strcmp(text_of(visitor, "username"), names.username)) {
        add_text(request, "session", text_of(visitor, "session"));
    }
    cJSON_Delete(visitor);
    visitor = NULL;
    add_text(request, "action", "receive");
    add_text(request, "topic", event->topic);
    cJSON_AddNumberToObject(request, "qos", event->qos);
    cJSON_AddBoolToObject(request, "retain", event->retain);
    cJSON *response = ask_nodes(plugin, "authorize", request);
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
