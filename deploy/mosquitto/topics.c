/* Finds out whom a question about a topic concerns, and turns its answer into what Mosquitto must do. */

#include "questions.h"

static void count(struct plugin *plugin, const struct question *question, enum answer answer) {
    enum undecided_kind kind = UNDECIDED_DELIVERY;
    if (is_own_request(question)) {
        kind = question->event->access == MOSQ_ACL_SUBSCRIBE ? UNDECIDED_SUBSCRIPTION : UNDECIDED_PUBLICATION;
    }
    enum undecided_cause cause = answer == UNDECIDED_BY_SOURCE ? KNOWN_TO_NODE : NO_NODE;
    count_undecided(plugin, kind, cause, names_of(question->event->client));
}

/* An error here would disconnect the sender. */
static int refuse_delivery(struct plugin *plugin, const struct question *question, enum answer answer) {
    struct client *client = question->client;
    if (!client) {
        return MOSQ_ERR_ACL_DENIED;
    }
    if (answer != DENIED) {
        /* The message is lost. The session will queue the next ones. */
        disconnect_soon(plugin, client, answer == MUST_LEAVE ? LOGIN_ENDED : UNDECIDED);
        return MOSQ_ERR_ACL_DENIED;
    }
    note_deleted_message(plugin, client, question->event->topic);
    if (!client->is_suspect && !is_listed(&client->among_due)) {
        note_denied_delivery(plugin, client->id, client, question->event->topic);
    }
    return MOSQ_ERR_ACL_DENIED;
}

static void note_allowed(struct plugin *plugin, const struct question *question) {
    const struct mosquitto_evt_acl_check *event = question->event;
    if (event->access == MOSQ_ACL_SUBSCRIBE && is_share(event->topic)) {
        note_share(plugin, question->client, event->topic, event->qos);
    }
    /* With `check_retain_source`, Mosquitto asks before each delivery of a retained message about its sender, without
     * an address. */
    if (event->access == MOSQ_ACL_WRITE && event->retain && plugin->topics.checks_retain_source) {
        struct client_names sender = names_of(event->client);
        sender.address = "";
        prepare_offline_lease(plugin, sender);
    }
}

/* An error closes the connection without an acknowledgement, so the client sends its packet again. */
static int result_for_broker(struct plugin *plugin, const struct question *question, enum answer answer) {
    if (answer == ALLOWED) {
        if (question->client) {
            note_allowed(plugin, question);
        }
        if (question->event->access == MOSQ_ACL_WRITE && question->event->retain) {
            keep_login(plugin, names_of(question->event->client).id);
        }
        return MOSQ_ERR_SUCCESS;
    }
    if (answer == UNDECIDED_BY_SOURCE || answer == UNDECIDED_BY_NODES) {
        count(plugin, question, answer);
    }
    if (question->event->access == MOSQ_ACL_READ) {
        return refuse_delivery(plugin, question, answer);
    }
    return answer == DENIED || !is_own_request(question) ? MOSQ_ERR_ACL_DENIED : MOSQ_ERR_UNKNOWN;
}

/* No node can read the names of this client, so it has no rights. A lease would carry them into the polls, and spoil
 * these. */
static int refuse_unreadable(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    if (event->access == MOSQ_ACL_READ || !has_certificate(event->client)) {
        return MOSQ_ERR_ACL_DENIED;
    }
    if (now_ms() >= plugin->topics.next_warning) {
        plugin->topics.next_warning = now_ms() + 1000;
        const char *id = names_of(event->client).id;
        log_line(MOSQ_LOG_WARNING, "client %s is refused, because the name in its certificate is not UTF-8", id);
    }
    /* This closes the connection, which no revocation could end. */
    return MOSQ_ERR_UNKNOWN;
}

/* A line of the plugin's log goes only to connected clients whose present list allows it. */
static int decide_about_log_line(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct client *client = find_client(plugin, event->client);
    if (!client || strcmp(client->id, names_of(event->client).id)) {
        return MOSQ_ERR_ACL_DENIED;
    }
    struct question question = {
        .event = event, .client = client, .use = TO_DELIVER, .lease = client->lease, .asked_at = now_ms()};
    return ask_lease(plugin, &question, AT_ONCE) == ALLOW ? MOSQ_ERR_SUCCESS : MOSQ_ERR_ACL_DENIED;
}

/* The verdict about a message for an offline session. The broker waits for it only if no list can come in the
 * background. */
static enum verdict ask_for_queue(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct question question = {.event = event, .use = TO_QUEUE, .is_offline = true, .asked_at = coarse_now_ms()};
    struct lease *lease = prepare_offline_lease(plugin, names_of(event->client));
    if (!lease) {
        question.lease = find_lease(plugin, &question);
        return decide(plugin, &question) == DENIED ? DENY : ASK_NODE;
    }
    question.lease = lease;
    if (question.asked_at >= lease->terms.renewable_until) {
        lease->refresh_at = 0;
    }
    enum verdict verdict = ask_lease(plugin, &question, AT_ONCE);
    /* A list can lack a change of the last second. That must not release a whole queue while a node can decide. */
    lease->terms.prefers_node |= verdict != DENY;
    return verdict;
}

static int decide_for_queue(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    enum verdict verdict = are_readable(names_of(event->client)) ? ask_for_queue(plugin, event) : DENY;
    if (verdict == DENY) {
        note_denied_delivery(plugin, names_of(event->client).id, NULL, event->topic);
        return MOSQ_ERR_ACL_DENIED;
    }
    if (verdict == ASK_NODE) {
        note_unlisted_delivery(plugin, event, false);
    }
    return MOSQ_ERR_SUCCESS;
}

static enum lease_use use_for(const struct mosquitto_evt_acl_check *event) {
    /* Mosquitto asks about the sender of a retained message without an address. */
    if (event->access == MOSQ_ACL_READ || !mosquitto_client_address(event->client)) {
        return TO_DELIVER;
    }
    return event->access == MOSQ_ACL_SUBSCRIBE ? TO_SUBSCRIBE : TO_PUBLISH;
}

/* `client` is NULL if the question is about a will or a retained message. */
static int decide_for_client(
    struct plugin *plugin, const struct mosquitto_evt_acl_check *event, struct client *client
) {
    int64_t now = coarse_now_ms();
    bool has_expired = client && now >= client->expires_at;
    /* The next tick disconnects the client. Mosquitto 2.0.11 has no ticks with `per_listener_settings`. */
    if (has_expired && event->access != MOSQ_ACL_READ) {
        return MOSQ_ERR_UNKNOWN;
    }
    if (has_expired && !plugin->has_ticks && now - client->expires_at > EXPIRY_MARGIN_MS) {
        return MOSQ_ERR_ACL_DENIED;
    }

    /* Around the expiry only this clock decides, because a message that the node denies before the disconnect is lost.
     */
    bool is_ending = client && now >= client->expires_at - EXPIRY_MARGIN_MS;
    struct question question = {
        .event = event,
        .client = client,
        .use = use_for(event),
        .is_offline = event->access != MOSQ_ACL_SUBSCRIBE && (is_ending || !client),
        /* An expired client gets its messages until the next tick, however long a wait for a node delays that. */
        .asked_at = has_expired ? client->expires_at : now,
    };
    question.lease = find_lease(plugin, &question);
    if (question.lease) {
        question.lease->used_at = now;
    }
    if (client) {
        client->may_have_subscriptions = event->access != MOSQ_ACL_WRITE || mosquitto_client_sub_count(event->client);
    }
    return result_for_broker(plugin, &question, decide(plugin, &question));
}

int on_topic(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    bool is_subscription = event->access == MOSQ_ACL_SUBSCRIBE;
    if (is_logging()) {
        return decide_about_log_line(plugin, event);
    }
    if (event->access == MOSQ_ACL_UNSUBSCRIBE) {
        forget_share(plugin, names_of(event->client).id, event->topic);
        return MOSQ_ERR_SUCCESS;
    }
    if (is_subscription && plugin->reloads.keeps_subscriptions) {
        return MOSQ_ERR_SUCCESS;
    }
    if (is_subscription && plugin->disconnects.running_id) {
        return keeps_subscription(plugin, event->topic) ? MOSQ_ERR_SUCCESS : MOSQ_ERR_ACL_DENIED;
    }
    if (is_subscription && plugin->options.refuses_shared && is_share(event->topic)) {
        return MOSQ_ERR_ACL_DENIED;
    }
    follow_queue_check(plugin, event);
    struct client *client = find_connected_client(plugin, event->client);
    if (client) {
        return decide_for_client(plugin, event, client);
    }

    if (event->access == MOSQ_ACL_READ && is_offline(plugin, event->client)) {
        return decide_for_queue(plugin, event);
    }
    bool is_dropped_will = is_disconnecting(plugin, event->client) && drops_will(plugin->disconnects.running_cause);
    if (is_dropped_will || is_stranger(plugin, event->client)) {
        return MOSQ_ERR_ACL_DENIED;
    }
    if (!are_readable(names_of(event->client))) {
        return refuse_unreadable(plugin, event);
    }
    return decide_for_client(plugin, event, find_asking_client(plugin, event));
}
