/* Remembers the queued topics that only a node can decide, and follows the check of a queue at the next login.
 *
 * Mosquitto asks about each queued message again before it sends it. So queueing allows nothing yet, and the broker
 * need not wait for a node. At that check, each answer but a yes deletes the message. */

#include "sessions.h"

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

/* A message for a connected client is in its queue too, until the client has acknowledged it. One topic is enough to
 * hold the next login while the source is down. */
void note_unlisted_delivery(struct plugin *plugin, const struct mosquitto_evt_acl_check *event, bool is_decided) {
    struct session *session = use_session(plugin, names_of(event->client).id);
    if (!session || (is_decided && session->queued)) {
        return;
    }
    note_queued_message(plugin, session, event);
}

/* Whether the list of this lease decides about all queued topics of its session. */
bool can_check_queue(struct plugin *plugin, const struct lease *lease) {
    const struct session *session = find_session(plugin, lease->names.id);
    const cJSON *queued;
    cJSON_ArrayForEach(queued, (session ? session->queued : NULL)) {
        struct message message = {.topic = text_of(queued, "topic"), .is_delivery = true};
        if (match_message(lease->list->messages, &message) == ASK_NODE) {
            return false;
        }
    }
    return true;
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
