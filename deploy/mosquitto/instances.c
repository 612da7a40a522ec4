/* Notices if two instances of the plugin would decide for the same listener.
 *
 * Mosquitto asks only the first of them, and does not tell a plugin its listeners. So a client would get the chain of
 * another listener. The plugin can find that out only in its first tick, which comes before the first client. */

#include "plugin.h"

/* No client can have this ID, because MQTT forbids control characters. */
#define PROBE_ID "portcullis\x01"

static struct plugin *instances;

struct plugin *first_instance(void) {
    return instances;
}

static uintptr_t hash_text(uintptr_t hash, const char *text) {
    for (; text && *text; text++) {
        hash = hash * 65599 + (unsigned char)*text;
    }
    return hash * 65599;
}

/* The options must have been read. */
void add_instance(struct plugin *plugin) {
    /* The API key can be limited to a chain or a namespace. It is in the first header. */
    uintptr_t hash = hash_text(0, plugin->options.headers->data);
    hash = hash_text(hash, plugin->options.listener);
    hash = hash_text(hash, plugin->options.namespace);
    plugin->chain_mark = hash * 2 + 1;
    plugin->next_instance = instances;
    instances = plugin;
}

void remove_instance(const struct plugin *plugin) {
    for (struct plugin **link = &instances; *link; link = &(*link)->next_instance) {
        if (*link == plugin) {
            *link = plugin->next_instance;
            return;
        }
    }
}

void report_second_instance(int level) {
    log_line(
        level,
        "two instances of the plugin serve the same listener, and only the first would decide; load it once, or give "
        "each listener its own with %s (see \"Two listeners\" in docs/mosquitto.md)",
        is_mosquitto_2_1() ? "plugin_load and plugin_use" : "per_listener_settings true"
    );
}

/* Two instances with the same chain do no harm. Otherwise the start must fail, and an event has no way to say so. */
static void meet_instance(const struct plugin *plugin, uintptr_t other_mark) {
    static bool has_warned;
    if (plugin->chain_mark != other_mark) {
        report_second_instance(MOSQ_LOG_ERR);
        fflush(NULL);
        _Exit(EXIT_FAILURE);
    }
    if (!has_warned) {
        has_warned = true;
        report_second_instance(MOSQ_LOG_WARNING);
    }
}

/* Call it at the start of each tick. The plugins of one listener get the same event, also copies of this file, and so
 * do those of all listeners. */
void check_instances(const struct plugin *plugin, struct mosquitto_evt_tick *event) {
    /* Mosquitto does not use this field. A mark is odd, so it differs from a pointer of a later version. */
    uintptr_t earlier_mark = (uintptr_t)event->future;
    if (earlier_mark % 2) {
        meet_instance(plugin, earlier_mark);
    } else if (!earlier_mark) {
        event->future = (void *)plugin->chain_mark;
    }
    if (!plugin->has_ticks && plugin == instances && plugin->next_instance) {
        end_session_without_listener(PROBE_ID);
    }
}

/* Returns whether this end of a connection only shows that the instance serves all listeners. */
bool is_end_of_probe(const struct plugin *plugin, struct mosquitto *connection) {
    if (instances->has_ticks || strcmp(names_of(connection).id, PROBE_ID)) {
        return false;
    }
    for (const struct plugin *other = instances; other; other = other->next_instance) {
        if (other != plugin) {
            meet_instance(plugin, other->chain_mark);
        }
    }
    return true;
}
