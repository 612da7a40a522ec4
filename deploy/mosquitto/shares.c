/* Takes a shared subscription from a member that has lost the right to it.
 *
 * Mosquitto chooses the member before it asks the plugin, so a denial would lose the message for the whole group. Only
 * a disconnect makes it check subscriptions again. */

#include "sessions.h"

#define SHARE_PREFIX "$share/"
/* The plugin does not watch further shares of one session. */
#define MAX_SHARES 32

bool is_share(const char *filter) {
    return !strncmp(filter, SHARE_PREFIX, strlen(SHARE_PREFIX));
}

static cJSON *find_share(const struct session *session, const char *filter) {
    cJSON *share;
    cJSON_ArrayForEach(share, (session ? session->shares : NULL)) {
        if (!strcmp(text_of(share, "topic"), filter)) {
            return share;
        }
    }
    return NULL;
}

void forget_shares(struct plugin *plugin, struct session *session) {
    cJSON_Delete(session->shares);
    session->shares = NULL;
    free(session->member);
    session->member = NULL;
    list_remove(&session->among_losers);
    measure_session(plugin, session);
}

static void remove_share(struct plugin *plugin, struct session *session, cJSON *share) {
    cJSON_Delete(cJSON_DetachItemViaPointer(session->shares, share));
    if (!session->shares->child) {
        forget_shares(plugin, session);
    }
    measure_session(plugin, session);
}

void forget_share(struct plugin *plugin, const char *id, const char *filter) {
    struct session *session = find_session(plugin, id);
    cJSON *share = find_share(session, filter);
    if (share) {
        remove_share(plugin, session, share);
    }
}

/* Records a shared subscription that was allowed. */
void note_share(struct plugin *plugin, struct client_names names, const char *filter, int qos) {
    forget_share(plugin, names.id, filter);
    struct session *session = strlen(filter) <= MAX_REMEMBERED_TOPIC_BYTES ? use_session(plugin, names.id) : NULL;
    if (!session || cJSON_GetArraySize(session->shares) == MAX_SHARES) {
        return;
    }
    if (!session->shares) {
        session->shares = cJSON_CreateArray();
        session->member = strdup(names.username);
    }
    cJSON *share = cJSON_CreateObject();
    add_text(share, "topic", filter);
    cJSON_AddNumberToObject(share, "qos", qos);
    if (!session->member || !cJSON_AddItemToArray(session->shares, share)) {
        cJSON_Delete(share);
        forget_shares(plugin, session);
    }
    measure_session(plugin, session);
}

/* The session whose shares depend on this lease, or NULL. An earlier client with the same ID can have left a lease. */
static struct session *session_with_shares(struct plugin *plugin, const struct lease *lease) {
    struct session *session = find_session(plugin, lease->names.id);
    if (!session || !session->shares || !*lease->names.address || strcmp(session->member, lease->names.username)) {
        return NULL;
    }
    bool is_holder = lease->client ? !lease->client->is_replaced : session->offline != NULL;
    return is_holder ? session : NULL;
}

/* The node checks these filters whenever a poll fetches the lease. */
cJSON *shares_of(struct plugin *plugin, const struct lease *lease) {
    struct session *session = session_with_shares(plugin, lease);
    return session ? session->shares : NULL;
}

/* Call it for a list that has come without such a check. */
void check_shares_soon(struct plugin *plugin, struct lease *lease) {
    if (lease && shares_of(plugin, lease)) {
        lease->refresh_at = 0;
    }
}

/* `client` is NULL if the session is offline. */
static void lose_share(struct plugin *plugin, struct session *session, struct client *client, cJSON *share) {
    if (!has_flag(share, "is_lost")) {
        cJSON_AddTrueToObject(share, "is_lost");
    }
    if (client) {
        disconnect_soon(plugin, client, LOST_SHARE);
    } else if (!is_listed(&session->among_losers)) {
        list_append(&plugin->sessions.with_lost_shares, &session->among_losers, session);
    }
}

void read_lost_shares(struct plugin *plugin, const struct lease *lease, const cJSON *fields) {
    const cJSON *filter;
    cJSON_ArrayForEach(filter, cJSON_GetObjectItemCaseSensitive(fields, "lost_shares")) {
        struct session *session = session_with_shares(plugin, lease);
        cJSON *share = cJSON_IsString(filter) ? find_share(session, filter->valuestring) : NULL;
        if (share) {
            lose_share(plugin, session, lease->client, share);
        }
    }
}

/* No poll announces that a source which is asked about each topic has changed its mind. A share is only granted whole,
 * so one denial ends it. */
void note_denied_delivery(struct plugin *plugin, const char *id, struct client *client, const char *topic) {
    struct session *session = find_session(plugin, id);
    cJSON *share;
    cJSON_ArrayForEach(share, (session ? session->shares : NULL)) {
        const char *after_group = strchr(text_of(share, "topic") + strlen(SHARE_PREFIX), '/');
        bool matches = false;
        if (after_group && !mosquitto_topic_matches_sub(after_group + 1, topic, &matches) && matches) {
            lose_share(plugin, session, client, share);
        }
    }
}

bool has_lost_share(struct plugin *plugin, const char *id, const char *filter) {
    return has_flag(find_share(find_session(plugin, id), filter), "is_lost");
}

/* Call it after the disconnect that has removed them. */
void forget_lost_shares(struct plugin *plugin, struct session *session) {
    list_remove(&session->among_losers);
    cJSON *next;
    for (cJSON *share = session->shares ? session->shares->child : NULL; share; share = next) {
        next = share->next;
        if (has_flag(share, "is_lost")) {
            remove_share(plugin, session, share);
        }
    }
}
