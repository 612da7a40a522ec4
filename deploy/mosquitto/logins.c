/* Decides whether the broker waits for a login, delays it or gives it up.
 *
 * The broker waits for a login while its budget lasts. After that the request continues in the background, and the
 * login is delayed or abandoned. A delayed client gets its CONNACK later. An abandoned one is refused, but its late
 * answer is kept, so the client's retry is quick. A node confirms such an answer before it admits the client. */

#include "logins.h"
#include "sessions.h"

/* Blocks the broker until the login's round has ended, or its time. While no node responds, it retries for
 * `pause_ms`. */
static void wait_for(struct plugin *plugin, struct login *login) {
    int64_t end = login->wait_end;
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

/* At its end, a delay can only become "not authorized". So it lasts until the client has given up by itself. */
static int64_t longest_delay_ms(struct mosquitto *connection) {
    int64_t keepalive_ms = mosquitto_client_keepalive(connection) * (int64_t)1000;
    if (!keepalive_ms) {
        return LONGEST_DELAY_MS;
    }
    return least(LONGEST_DELAY_MS, DEADLINE_MS + keepalive_ms * 3 / 2);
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
    struct client *client = new_client(plugin, connection, true);
    if (!client || !mark_as_delayed(login)) {
        return false;
    }
    login->deadline = login->started + longest_delay_ms(connection);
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

/* A login while the broker decides how long to wait for it. */
struct attempt {
    struct login *login;
    struct mosquitto *connection;
    enum priority priority;
    bool is_sent;
};

/* Delays or abandons a login for which the broker cannot wait. */
static int send_to_background(struct plugin *plugin, struct attempt attempt) {
    struct logins *logins = plugin->logins;
    struct login *login = attempt.login;
    bool has_room = attempt.is_sent || logins->queued.length < MAX_QUEUED;
    bool is_unavailable = is_outage(plugin);
    if (has_room && login->may_delay && !is_unavailable && delay(plugin, login, attempt.connection)) {
        if (!attempt.is_sent) {
            push_login(&logins->queued, login);
        }
        return ERR_AUTH_DELAYED;
    }
    abandon_login(login);
    if (!attempt.is_sent) {
        queue_abandoned(logins, login, attempt.priority);
    }
    count_undecided(plugin, UNDECIDED_LOGIN, is_unavailable ? NO_NODE : BROKER_IS_BUSY, names_of(attempt.connection));
    if (is_unavailable) {
        return ERR_SERVER_UNAVAILABLE;
    }
    count_refusal(logins);
    return ERR_SERVER_BUSY;
}

/* Adds what can differ between two attempts with the same key. Returns whether there is any. */
static bool add_history(struct plugin *plugin, cJSON *request, struct mosquitto *connection, const cJSON *late_answer) {
    bool resumes_session = !mosquitto_client_clean_session(connection);
    bool has_queue = resumes_session && add_queued_topics(plugin, names_of(connection).id, request);
    if (!resumes_session) {
        cJSON_AddTrueToObject(request, "clean_session");
    }
    if (late_answer) {
        add_text(request, "earlier_session", text_of(late_answer, "session"));
        add_text(request, "earlier_username", text_of(late_answer, "username"));
        add_text(request, "readmission", text_of(cJSON_GetObjectItemCaseSensitive(late_answer, "readmission"), "note"));
    }
    return has_queue || !resumes_session || late_answer;
}

/* Deletes the request. Returns NULL if memory is short. */
static struct login *new_login(struct plugin *plugin, cJSON *request, struct mosquitto *connection) {
    cJSON_AddNumberToObject(request, "timeout_ms", (double)(request_timeout_ms(plugin) * 3 / 4));
    cJSON_AddNumberToObject(request, "topic_timeout_ms", (double)(plugin->options.timeout_ms * 3 / 4));
    if (plugin->options.cache_ms) {
        cJSON_AddTrueToObject(request, "wants_lease");
    }
    if (wants_readmissions(plugin)) {
        cJSON_AddTrueToObject(request, "wants_readmission");
    }
    struct login *login = calloc(1, sizeof *login);
    char *body = cJSON_PrintUnformatted(request);
    bool has_key = login && body && make_login_key(plugin, request, body, &login->key);
    if (has_key && add_history(plugin, request, connection, find_late_answer(plugin, &login->key))) {
        cJSON_free(body);
        body = cJSON_PrintUnformatted(request);
    }
    bool is_exchange = *text_of(request, "auth_method");
    cJSON_Delete(request);
    if (!has_key || !body) {
        cJSON_free(body);
        free(login);
        return NULL;
    }
    login->body = body;
    login->is_exchange = is_exchange;
    login->seen_revision = plugin->nodes.seen_revision;
    login->started = now_ms();
    login->deadline = login->started + DEADLINE_MS;
    return login;
}

static enum priority priority_of(const struct plugin *plugin, const struct login *login) {
    /* The steps of SCRAM need no slow hash. */
    if (login->is_exchange || find_late_answer(plugin, &login->key) || has_answered_tag(plugin, login->key.tag)) {
        return ANSWERED_CLIENT;
    }
    return is_known_tag(plugin->logins, login->key.tag) ? KNOWN_CLIENT : NEW_CLIENT;
}

static bool has_slot(const struct logins *logins, enum priority priority, struct login_wait wait) {
    if (wait.is_on_credit) {
        return logins->used_slots < SLOTS;
    }
    bool is_next = !logins->queued.first || logins->queued.first->retry_at > now_ms();
    return (is_next || priority != NEW_CLIENT)
        && logins->used_slots < MAX_REQUESTS + (int)priority * REQUESTS_PER_PRIORITY;
}

/* Returns whether the login was sent. */
static bool send_and_wait(struct plugin *plugin, struct login *login, enum priority priority) {
    struct login_wait wait = allow_login_wait(plugin, priority, !login->may_delay);
    if (wait.ms <= 0 || !has_slot(plugin->logins, priority, wait)) {
        return false;
    }
    int64_t started_us = now_us();
    login->wait_end = started_us / 1000 + limit_wait(plugin, wait.ms);
    use_answered_tag(plugin, login->key.tag);
    begin_round(plugin, login);
    wait_for(plugin, login);
    charge_login_wait(plugin, wait, now_us() - started_us, login->response != NULL);
    return true;
}

/* The decision of a node replaces the earlier one about its client ID. The login still owns the response. */
static struct login_answer accept_answer(struct plugin *plugin, const char *id, const struct login *login) {
    if (login->response) {
        end_readmission(plugin->leases, find_readmitting_lease(plugin->leases, id));
    }
    return (struct login_answer){.response = login->response, .key = login->key, .asked_at = login->started};
}

/* Sends a login or a step of an exchange, and deletes the request.
 *
 * Returns MOSQ_ERR_SUCCESS with a response in the answer, ERR_AUTH_DELAYED, ERR_SERVER_BUSY or ERR_SERVER_UNAVAILABLE.
 */
int log_in(
    struct plugin *plugin, cJSON *request, struct mosquitto *connection, bool may_delay, struct login_answer *answer
) {
    /* Mosquitto 2.0.11 has no ticks with `per_listener_settings`. */
    poll_background(plugin);
    *answer = (struct login_answer){0};
    struct login *login = new_login(plugin, request, connection);
    if (!login) {
        return ERR_SERVER_UNAVAILABLE;
    }
    login->may_delay = may_delay;
    const char *id = names_of(connection).id;
    const cJSON *late_answer = find_late_answer(plugin, &login->key);
    bool has_late_denial = late_answer && !is_allowed(late_answer);
    answer->response = has_late_denial ? NULL : readmit(plugin, connection, &login->key, login->started);
    if (answer->response) {
        answer->is_readmission = true;
        free_login(login);
        return MOSQ_ERR_SUCCESS;
    }

    if (has_late_denial) {
        login->response = cJSON_Duplicate(late_answer, true);
        forget_late_answer(plugin, &login->key);
    } else {
        struct attempt attempt = {.login = login, .connection = connection, .priority = priority_of(plugin, login)};
        attempt.is_sent = send_and_wait(plugin, login, attempt.priority);
        if (!login->has_ended) {
            note_undecided_return(plugin, id);
            return send_to_background(plugin, attempt);
        }
    }
    /* An exchange has this result in place of an error, because no other node may repeat its last step. */
    if (login->response && strcmp(text_of(login->response, "result"), "undecided")) {
        *answer = accept_answer(plugin, id, login);
        login->response = NULL;
    } else {
        note_undecided_return(plugin, id);
        count_undecided(
            plugin, UNDECIDED_LOGIN, login->has_reached_node ? KNOWN_TO_NODE : NO_NODE, names_of(connection)
        );
    }
    free_login(login);
    return answer->response ? MOSQ_ERR_SUCCESS : ERR_SERVER_UNAVAILABLE;
}

static void complete_delayed(struct plugin *plugin, struct login *login) {
    struct client *client = find_client(plugin, login->connection);
    bool is_admitted = client && client->login == login->number && is_allowed(login->response);
    struct login_answer answer = accept_answer(plugin, login->client_id, login);
    /* First, because Mosquitto checks the messages of a resumed session before it returns. */
    if (is_admitted) {
        admit_client(plugin, client, &answer);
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
        struct login *login = pop_login(&plugin->logins->finished);
        if (login->state == DELAYED) {
            complete_delayed(plugin, login);
        }
        free_login(login);
    }
    return has_requests(plugin->logins);
}
