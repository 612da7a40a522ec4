/* Takes a shared subscription from a member that has lost the right to it, or that cannot return.
 *
 * Mosquitto chooses the member before it asks the plugin, so a denial would lose the message for the whole group. Only
 * a disconnect makes it check subscriptions again. */

#include "sessions.h"

/* A member whose login was ended has this time for a new one. Its part of the messages waits in its queue meanwhile. */
#define RETURN_MS 7000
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

static void set_member(struct plugin *plugin, struct session *session, const struct client *client) {
    session->login = client->login;
    session->return_by = 0;
    list_remove(&session->among_members);
    list_append(&plugin->sessions.connected_members, &session->among_members, session);
}

/* The shares stay with a session, whoever resumes it, and at whichever listener. */
void take_shares(struct plugin *plugin, const struct client *client) {
    for (struct plugin *owner = first_instance(); owner; owner = owner->next_instance) {
        struct session *earlier = find_session(owner, client->id);
        struct session *session = earlier && earlier->shares ? use_session(plugin, client->id) : NULL;
        if (!session) {
            continue;
        }
        cJSON *shares = earlier->shares;
        earlier->shares = NULL;
        forget_shares(owner, earlier);
        forget_shares(plugin, session);
        session->shares = shares;
        set_member(plugin, session, client);
        measure_session(plugin, session);
    }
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
void note_share(struct plugin *plugin, const struct client *client, const char *filter, int qos) {
    forget_share(plugin, client->id, filter);
    struct session *session = strlen(filter) <= MAX_REMEMBERED_TOPIC_BYTES ? use_session(plugin, client->id) : NULL;
    if (!session || cJSON_GetArraySize(session->shares) == MAX_SHARES) {
        return;
    }
    if (!session->shares) {
        session->shares = cJSON_CreateArray();
        set_member(plugin, session, client);
    }
    cJSON *share = cJSON_CreateObject();
    add_text(share, "topic", filter);
    cJSON_AddNumberToObject(share, "qos", qos);
    if (!cJSON_AddItemToArray(session->shares, share)) {
        cJSON_Delete(share);
        forget_shares(plugin, session);
    }
    measure_session(plugin, session);
}

/* The session whose shares depend on this lease, or NULL. An earlier client with the same ID can have left a lease. */
static struct session *session_with_shares(struct plugin *plugin, const struct lease *lease) {
    struct session *session = find_session(plugin, lease->names.id);
    bool is_holder = session && session->shares && session->login == lease->login;
    return is_holder && (lease->client || session->offline) ? session : NULL;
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

static void restart_wait(struct plugin *plugin, struct session *session) {
    session->return_by = now_ms() + RETURN_MS;
    list_remove(&session->among_members);
    list_append(&plugin->sessions.awaited_members, &session->among_members, session);
}

/* Only its next login can show whether this member still has a valid credential. `session` can be NULL. */
void await_member(struct plugin *plugin, struct session *session) {
    if (session && session->shares && !session->return_by) {
        restart_wait(plugin, session);
    }
}

/* A member that tries to return must not lose its shares because the broker is busy, or a backend is down. */
void note_undecided_return(struct plugin *plugin, const char *id) {
    struct session *session = find_session(plugin, id);
    if (session && session->return_by) {
        restart_wait(plugin, session);
    }
}

/* An offline member does not count, because Mosquitto does not report the end of every session. */
static bool has_connected_member(const char *filter) {
    for (struct plugin *plugin = first_instance(); plugin; plugin = plugin->next_instance) {
        struct list *members = &plugin->sessions.connected_members;
        for (struct session *member = list_first(members); member; member = list_next(&member->among_members)) {
            if (find_share(member, filter)) {
                return true;
            }
        }
    }
    return false;
}

/* A member keeps a share that no other one could take, because its queue is then the only place for the messages. */
void give_up_on_members(struct plugin *plugin, int64_t now) {
    struct session *session;
    while ((session = list_first(&plugin->sessions.awaited_members)) && now >= session->return_by) {
        restart_wait(plugin, session);
        cJSON *share;
        cJSON_ArrayForEach(share, session->shares) {
            if (!do_all_polls_fail(plugin) && has_connected_member(text_of(share, "topic"))) {
                lose_share(plugin, session, NULL, share);
            }
        }
    }
}

void read_lost_shares(struct plugin *plugin, const struct lease *lease, const cJSON *fields) {
    if (has_flag(fields, "can_be_locked_out")) {
        await_member(plugin, session_with_shares(plugin, lease));
    }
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
