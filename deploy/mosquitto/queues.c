/* Decides what an offline session queues, and follows the check of that queue at the next login.
 *
 * Mosquitto asks about each queued message again before it sends it. So queueing allows nothing yet, and the broker
 * need not wait for a node. At that check, each answer but a yes deletes the message. */

#include "questions.h"

/* The next login waits until the node can decide about the latest of these topics. */
#define MAX_QUEUED_TOPICS 32

static void note_queued_message(
    struct plugin *plugin, struct session *session, const struct mosquitto_evt_acl_check *event
) {
    if (!session || strlen(event->topic) > MAX_REMEMBERED_TOPIC_BYTES) {
        return;
    }
    const cJSON *known;
    cJSON_ArrayForEach(known, session->queued) {
        if (!strcmp(text_of(known, "topic"), event->topic)) {
            return;
        }
    }
    if (!session->queued) {
        session->queued = cJSON_CreateArray();
    }
    if (cJSON_GetArraySize(session->queued) == MAX_QUEUED_TOPICS) {
        cJSON_DeleteItemFromArray(session->queued, 0);
    }
    cJSON *message = cJSON_CreateObject();
    add_text(message, "topic", event->topic);
    cJSON_AddNumberToObject(message, "qos", event->qos);
    cJSON_AddBoolToObject(message, "retain", event->retain);
    if (!cJSON_AddItemToArray(session->queued, message)) {
        cJSON_Delete(message);
    }
    measure_session(plugin, session);
}

/* The verdict of the session's last list. A poll fetches a new one if that is due. */
static enum verdict ask_last_list(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct lease *lease = prepare_offline_lease(plugin, names_of(event->client));
    if (!lease) {
        return ASK_NODE;
    }
    int64_t now = now_ms();
    if (!is_list_fresh(plugin, lease, now)) {
        lease->refresh_at = 0;
    }
    if (now >= list_end(plugin, lease)) {
        return ASK_NODE;
    }
    struct message message = {.topic = event->topic, .is_delivery = true, .qos = event->qos, .retain = event->retain};
    enum verdict verdict = match_message(lease->list->text, &message);
    return verdict == DENY && lease->is_guess ? ASK_NODE : verdict;
}

int decide_for_queue(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    const char *id = names_of(event->client).id;
    if (!are_readable(names_of(event->client))) {
        return MOSQ_ERR_ACL_DENIED;
    }
    enum verdict verdict = ask_last_list(plugin, event);
    if (verdict == ALLOW) {
        keep_readmission_for_outages(plugin, id);
        return MOSQ_ERR_SUCCESS;
    }
    /* Without ticks or leases, no list will come in the background. */
    bool can_fetch_lists = plugin->has_ticks && plugin->options.cache_ms;
    if (verdict == DENY || (!can_fetch_lists && denies_offline_delivery(plugin, event))) {
        note_denied_delivery(plugin, id, NULL, event->topic);
        return MOSQ_ERR_ACL_DENIED;
    }
    note_queued_message(plugin, use_session(plugin, id), event);
    return MOSQ_ERR_SUCCESS;
}

/* A message for a connected client is in its queue too, until the client has acknowledged it. One topic is enough to
 * hold the next login while the source is down. */
void note_unlisted_delivery(struct plugin *plugin, const struct mosquitto_evt_acl_check *event, bool is_decided) {
    struct session *session = use_session(plugin, names_of(event->client).id);
    if (!session || (is_decided && session->queued)) {
        return;
    }
    note_queued_message(plugin, session, event);
}

/* Returns whether the session has such topics. */
bool add_queued_topics(struct plugin *plugin, const char *id, cJSON *login) {
    struct session *session = find_session(plugin, id);
    return session && session->queued && cJSON_AddItemReferenceToObject(login, "queued", session->queued);
}

/* `session` can be NULL. */
void begin_queue_check(struct plugin *plugin, struct client *client, struct session *session) {
    plugin->queues.checked_client = client;
    plugin->queues.is_second_check = session && session->was_checked;
}

/* No event reports the end of the check. A new message begins with the question about its sender. */
void follow_queue_check(struct plugin *plugin, const struct mosquitto_evt_acl_check *event) {
    struct client *checked = plugin->queues.checked_client;
    if (!checked || event->access == MOSQ_ACL_READ) {
        return;
    }
    /* The check also covers messages that the client has begun to publish with QoS 2. */
    if (event->access == MOSQ_ACL_SUBSCRIBE || event->client != checked->connection) {
        end_queue_check(plugin);
    }
}

/* A message that the check deletes keeps its place among those in flight until the next connection. Without free
 * places, the client would get no further message. */
void note_deleted_message(struct plugin *plugin, struct client *client, const char *topic) {
    /* The broker's own messages have no sender. */
    bool is_of_broker = !strncmp(topic, "$SYS/", strlen("$SYS/"));
    if (client == plugin->queues.checked_client && !plugin->queues.is_second_check && !is_of_broker) {
        disconnect_soon(plugin, client, QUEUE_CHECKED);
    }
}

void end_queue_check(struct plugin *plugin) {
    plugin->queues.checked_client = NULL;
}
