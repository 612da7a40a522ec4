/* The functions that only Mosquitto 2.1 has. The plugin looks them up at its start, so that one build serves 2.0 too.
 */

#include "plugin.h"

#include <dlfcn.h>

static struct mosquitto *(*find_connection)(const char *client_id);
static void (*complete_basic_auth)(const char *client_id, int result);
static int (*add_session)(void *session);
static int (*delete_session)(const char *client_id);

/* ISO C has no conversion from the result of `dlsym` to a function, but POSIX promises that both have the same bytes.
 */
static void look_up(void *program, const char *name, void *function) {
    void *address = dlsym(program, name);
    memcpy(function, &address, sizeof address);
}

bool inspect_broker(void) {
    void *program = dlopen(NULL, RTLD_LAZY);
    if (!program) {
        return false;
    }
    look_up(program, "mosquitto_client", &find_connection);
    look_up(program, "mosquitto_complete_basic_auth", &complete_basic_auth);
    look_up(program, "mosquitto_persist_client_add", &add_session);
    look_up(program, "mosquitto_persist_client_delete", &delete_session);
    dlclose(program);
    return true;
}

bool is_mosquitto_2_1(void) {
    return find_connection && complete_basic_auth;
}

/* Whether Mosquitto has admitted this connection, and still knows it by this client ID. Only for 2.1. */
bool is_known_by_id(const struct mosquitto *connection, const char *client_id) {
    return find_connection(client_id) == connection;
}

/* Only for 2.1. */
void complete_delayed_login(const char *client_id, int result) {
    complete_basic_auth(client_id, result);
}

/* Creates a session without a listener, and deletes it again. Mosquitto 2.1 reports that end only to the plugins that
 * serve all listeners. */
void end_session_without_listener(const char *client_id) {
    if (!add_session || !delete_session) {
        return;
    }

    /* This is longer than `struct mosquitto_client` of 2.1, which begins with the ID. Mosquitto frees the text. */
    struct {
        char *client_id;
        uint64_t rest[32];
    } session = {.client_id = mosquitto_strdup(client_id)};

    if (!add_session(&session)) {
        delete_session(client_id);
    }
}
