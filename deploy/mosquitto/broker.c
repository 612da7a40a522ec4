/* The functions that only Mosquitto 2.1 has. The plugin looks them up at its start, so that one build serves 2.0 too.
 */

#include "plugin.h"

#include <dlfcn.h>

static struct mosquitto *(*find_connection)(const char *client_id);
static void (*complete_basic_auth)(const char *client_id, int result);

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
