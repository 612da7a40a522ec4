/* The names of a client, and their form in a request. */

#include "plugin.h"

static const char *or_empty(const char *text) {
    return text ? text : "";
}

struct client_names names_of(struct mosquitto *connection) {
    return (struct client_names){
        .username = or_empty(mosquitto_client_username(connection)),
        .id = or_empty(mosquitto_client_id(connection)),
        .address = or_empty(mosquitto_client_address(connection)),
    };
}

bool has_certificate(struct mosquitto *connection) {
    X509 *certificate = mosquitto_client_certificate(connection);
    bool is_present = certificate != NULL;
    X509_free(certificate);
    return is_present;
}

cJSON *new_request(struct plugin *plugin, struct client_names names) {
    cJSON *request = cJSON_CreateObject();
    add_text(request, "listener", plugin->options.listener);
    add_text(request, "namespace", plugin->options.namespace);
    add_text(request, "username", names.username);
    add_text(request, "client_id", names.id);
    add_text(request, "peer_host", names.address);
    return request;
}

/* The number of bytes of the character at the start of a text; 0 if they are not UTF-8 (RFC 3629, section 4). */
static int character_bytes(const unsigned char *text) {
    unsigned char first = text[0];
    if (first < 0x80) {
        return 1;
    }
    if (first < 0xc2 || first > 0xf4) {
        return 0;
    }
    int bytes = 2 + (first >= 0xe0) + (first >= 0xf0);
    for (int index = 1; index < bytes; index++) {
        if (text[index] < 0x80 || text[index] > 0xbf) {
            return 0;
        }
    }
    bool is_too_long = (first == 0xe0 && text[1] < 0xa0) || (first == 0xf0 && text[1] < 0x90);
    bool is_no_character = (first == 0xed && text[1] > 0x9f) || (first == 0xf4 && text[1] > 0x8f);
    return is_too_long || is_no_character ? 0 : bytes;
}

static bool is_utf_8(const char *text) {
    while (*text) {
        int bytes = character_bytes((const unsigned char *)text);
        if (!bytes) {
            return false;
        }
        text += bytes;
    }
    return true;
}

/* Whether JSON can express the names. Before 2.0.16, Mosquitto takes any bytes of a certificate as a name. */
bool are_readable(struct client_names names) {
    return is_utf_8(names.username) && is_utf_8(names.id) && is_utf_8(names.address);
}

static size_t escaped_bytes(const char *text) {
    size_t bytes = 0;
    for (; *text; text++) {
        if ((unsigned char)*text < ' ') {
            bytes += strlen("\\u0000");
        } else {
            bytes += *text == '"' || *text == '\\' ? 2 : 1;
        }
    }
    return bytes;
}

/* The most bytes that a value takes in a request. Its numbers must be small. */
size_t json_bytes(const cJSON *value) {
    size_t bytes = strlen("false,");
    if (cJSON_IsString(value)) {
        bytes += escaped_bytes(value->valuestring);
    }
    const cJSON *part;
    cJSON_ArrayForEach(part, value) {
        bytes += json_bytes(part) + (part->string ? strlen(part->string) + strlen("\"\":") : 0);
    }
    return bytes;
}
