/* A plugin for Mosquitto 2.0 and 2.1 that lets Portcullis decide logins and permissions. docs/mosquitto.md lists its
 * options.
 *
 * Mosquitto serves all MQTT clients on one thread. So the broker waits only briefly for a node, slow logins continue in
 * the background, and the plugin decides about messages by itself. This file has the events, the start and the stop. */

#include "sessions.h"

/* The time until the next tick while logins are in the background. Builds with WebSockets ignore it, and tick every 100
 * ms. */
#define TICK_MS 5
/* An idle Mosquitto 2.1 would otherwise sleep for seconds, and let its leases run out. */
#define IDLE_TICK_MS 100

/* Events */

static int on_tick(struct plugin *plugin, struct mosquitto_evt_tick *event) {
    check_instances(plugin, event);
    end_reload(plugin);
    end_queue_check(plugin);
    /* A busy Mosquitto ticks after each packet. */
    int64_t now = coarse_now_ms();
    bool is_busy = follow_revocations(plugin, now);
    is_busy |= continue_logins(plugin);
    end_queue_check(plugin);
    watch_list_ends(plugin, now);
    disconnect_due_clients(plugin, now);
    warn_of_undecided(plugin);
    forget_departures(plugin);
    int next_tick_ms = is_busy ? TICK_MS : IDLE_TICK_MS;
    /* Mosquitto 2.1 adds the time to this field. If a packet woke it before that, it would skip the tick and sleep for
     * seconds. */
    event->now_s = 0;
#if LIBMOSQUITTO_VERSION_NUMBER < 2001000
    /* Mosquitto 2.0 does not read this field. 2.1 calls it `next_ms`. */
    event->next_ns = next_tick_ms;
#else
    event->next_ms = next_tick_ms;
#endif
    return MOSQ_ERR_SUCCESS;
}

static int on_end(struct plugin *plugin, const struct mosquitto_evt_disconnect *event, int kind) {
    if (!is_end_of_probe(plugin, event->client)) {
        end_connection(plugin, event->client, kind);
    }
    return MOSQ_ERR_SUCCESS;
}

static const int EVENTS[] = {
    MOSQ_EVT_BASIC_AUTH,
    MOSQ_EVT_EXT_AUTH_START,
    MOSQ_EVT_EXT_AUTH_CONTINUE,
    MOSQ_EVT_ACL_CHECK,
    MOSQ_EVT_DISCONNECT,
    MOSQ_EVT_TICK,
    MOSQ_EVT_RELOAD,
    EVT_CLIENT_OFFLINE,
};

static int on_event(int kind, void *event, void *userdata) {
    struct plugin *plugin = userdata;
    if (!pthread_equal(pthread_self(), plugin->broker_thread)) {
        return on_visitor(plugin, kind, event);
    }
    switch (kind) {
        case MOSQ_EVT_BASIC_AUTH:
            return on_password(plugin, event);
        case MOSQ_EVT_EXT_AUTH_START:
            return on_exchange(plugin, event, true);
        case MOSQ_EVT_EXT_AUTH_CONTINUE:
            return on_exchange(plugin, event, false);
        case MOSQ_EVT_ACL_CHECK:
            return on_topic(plugin, event);
        case MOSQ_EVT_TICK:
            return on_tick(plugin, event);
        case MOSQ_EVT_RELOAD:
            return begin_reload(plugin);
        case MOSQ_EVT_DISCONNECT:
        case EVT_CLIENT_OFFLINE:
            /* Both events begin with the same fields. */
            return on_end(plugin, event, kind);
        default:
            return MOSQ_ERR_UNKNOWN;
    }
}

/* Start and stop */

int mosquitto_plugin_version(int count, const int *versions) {
    for (int i = 0; i < count; i++) {
        if (versions[i] == 5) {
            return 5;
        }
    }
    return -1;
}

int mosquitto_plugin_init(mosquitto_plugin_id_t *id, void **userdata, struct mosquitto_opt *options, int count) {
    struct plugin *plugin = calloc(1, sizeof *plugin);
    *userdata = plugin;
    if (!plugin) {
        return MOSQ_ERR_NOMEM;
    }
    plugin->id = id;
    plugin->broker_thread = pthread_self();
    start_clients(plugin);
    start_sessions(plugin);
    start_first_sessions(plugin);
    if (!read_options(&plugin->options, options, count)) {
        return MOSQ_ERR_INVAL;
    }
    add_instance(plugin);
    start_nodes(plugin);
    start_budget(plugin);
    if (!inspect_broker() || curl_global_init(CURL_GLOBAL_DEFAULT)) {
        return MOSQ_ERR_NOMEM;
    }
    if (!start_logins(plugin) || !start_revocations(plugin) || !start_leases(plugin) || !start_decisions(plugin)) {
        return MOSQ_ERR_NOMEM;
    }
    if (!start_late_answers(plugin) || !start_readmissions(plugin)) {
        return MOSQ_ERR_NOMEM;
    }
    for (size_t i = 0; i < sizeof EVENTS / sizeof *EVENTS; i++) {
        int error = mosquitto_callback_register(id, EVENTS[i], on_event, NULL, plugin);
        if (error == MOSQ_ERR_ALREADY_EXISTS) {
            report_second_instance(MOSQ_LOG_ERR);
        }
        if (error && EVENTS[i] != EVT_CLIENT_OFFLINE) {
            return error;
        }
    }
    return MOSQ_ERR_SUCCESS;
}

int mosquitto_plugin_cleanup(void *userdata, struct mosquitto_opt *options, int count) {
    (void)options;
    (void)count;
    struct plugin *plugin = userdata;
    if (!plugin) {
        return MOSQ_ERR_SUCCESS;
    }
    for (size_t i = 0; i < sizeof EVENTS / sizeof *EVENTS; i++) {
        mosquitto_callback_unregister(plugin->id, EVENTS[i], on_event, NULL);
    }
    remove_instance(plugin);
    free_logins(plugin);
    free_revocations(plugin);
    free_leases(plugin);
    free_clients(plugin);
    free_first_sessions(plugin);
    free_sessions(plugin);
    free_late_answers(plugin);
    free_readmissions(plugin);
    free_undecided(plugin);
    forget_departures(plugin);
    free_transfer(&plugin->nodes.topic_transfer);
    free(plugin->decisions);
    free_options(&plugin->options);
    free(plugin);
    return MOSQ_ERR_SUCCESS;
}
