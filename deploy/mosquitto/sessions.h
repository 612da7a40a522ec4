/* What the plugin knows about the session of a client ID, beyond one connection. */

#ifndef PORTCULLIS_SESSIONS_H
#define PORTCULLIS_SESSIONS_H

#include "leases.h"
#include "matcher.h"

/* The plugin does not remember a longer topic or filter. */
#define MAX_REMEMBERED_TOPIC_BYTES 1024

struct session {
    const char *id;
    /* Mosquitto's record of the session while its client is offline; otherwise NULL. It is only a key. */
    struct mosquitto *offline;
    /* Whether Mosquitto has reported the end of that connection. A second report means that the session has moved on.
     */
    bool has_ended;
    /* The plugin has disconnected the client after the check of its queue. */
    bool was_checked;
    /* The shared subscriptions, or NULL; and the number of the login whose lease decides about them. */
    cJSON *shares;
    uint64_t login;
    /* A member whose login was ended keeps its shares until then. It is 0 for the others. */
    int64_t return_by;
    /* Topics that only a node can decide, and that the next login will meet in the queue; or NULL. */
    cJSON *queued;
    struct list_node by_use;
    struct list_node among_members;
    struct list_node among_losers;
    size_t bytes;
    char text[];
};

/* sessions.c */
void start_sessions(struct plugin *plugin);
struct session *find_session(struct plugin *plugin, const char *id);
struct session *use_session(struct plugin *plugin, const char *id);
void measure_session(struct plugin *plugin, struct session *session);
void forget_shares(struct plugin *plugin, struct session *session);
void note_absent_member(struct plugin *plugin, const struct client *client);
bool is_offline(struct plugin *plugin, struct mosquitto *connection);
void begin_session(struct plugin *plugin, struct client *client);
void note_disconnect(struct plugin *plugin, const struct client *client);
bool may_outlast(struct mosquitto *connection, int event_kind);
bool leave_session(struct plugin *plugin, struct mosquitto *connection, int event_kind);
void free_sessions(struct plugin *plugin);

/* shares.c */
bool is_share(const char *filter);
void note_share(struct plugin *plugin, const struct client *client, const char *filter, int qos);
void forget_share(struct plugin *plugin, const char *id, const char *filter);
void take_shares(struct plugin *plugin, const struct client *client);
void await_member(struct plugin *plugin, struct session *session);
void note_undecided_return(struct plugin *plugin, const char *id);
void give_up_on_members(struct plugin *plugin, int64_t now);
bool has_lost_share(struct plugin *plugin, const char *id, const char *filter);
cJSON *shares_of(struct plugin *plugin, const struct lease *lease);
void check_shares_soon(struct plugin *plugin, struct lease *lease);
void read_lost_shares(struct plugin *plugin, const struct lease *lease, const cJSON *fields);
void note_denied_delivery(struct plugin *plugin, const char *id, struct client *client, const char *topic);
void forget_lost_shares(struct plugin *plugin, struct session *session);

/* queues.c */
void note_unlisted_delivery(struct plugin *plugin, const struct mosquitto_evt_acl_check *event, bool is_decided);
bool can_check_queue(struct plugin *plugin, const struct lease *lease);
bool add_queued_topics(struct plugin *plugin, const char *id, cJSON *login);
void begin_queue_check(struct plugin *plugin, struct client *client, struct session *session);
void follow_queue_check(struct plugin *plugin, const struct mosquitto_evt_acl_check *event);
void note_deleted_message(struct plugin *plugin, struct client *client, const char *topic);
void end_queue_check(struct plugin *plugin);

#endif
