/* A login on its way to the nodes. README.md explains its states. */

#ifndef PORTCULLIS_LOGINS_H
#define PORTCULLIS_LOGINS_H

#include "plugin.h"

/* Requests in flight. Each priority has further ones, so it does not queue behind the lower ones. The last are for the
 * logins that get their whole time. */
#define MAX_REQUESTS 32
#define REQUESTS_PER_PRIORITY 12
#define SLOTS (2 * MAX_REQUESTS)
#define MAX_QUEUED 1024
/* The timeout of one request, and the time after which a login gets no further request. */
#define REQUEST_TIMEOUT_MS 5000
#define DEADLINE_MS 30000
#define DUPLICATE_DEADLINE_MS 5000
#define LONGEST_DELAY_MS 600000
#define DELAYED_RETRY_MS 1000
#define KNOWN_SLOTS (1 << 18)

enum login_state {
    AWAITED,
    DELAYED,
    ABANDONED
};

struct login {
    enum login_state state;
    char *body;
    struct login_key key;
    /* A step of SCRAM is never repeated. */
    bool is_exchange;
    bool may_delay;
    int64_t seen_revision;
    int64_t started;
    /* The broker waits until then. */
    int64_t wait_end;
    int64_t deadline;
    int64_t retry_at;
    /* One bit for each node that this round has asked, and whether one of them has responded. */
    unsigned asked_nodes;
    bool has_reached_node;
    /* Whether the round has ended. `response` is then NULL if no node has decided. */
    bool has_ended;
    cJSON *response;
    /* Of a delayed login. The connection is only a key, because Mosquitto does not report its end. */
    char *client_id;
    bool is_counted;
    struct mosquitto *connection;
    uint64_t number;
    struct login *next;
};

struct login_queue {
    struct login *first;
    struct login *last;
    int length;
};

struct slot {
    /* NULL if the slot is free. */
    struct login *login;
    struct transfer transfer;
};

struct logins {
    CURLM *multi;
    struct slot slots[SLOTS];
    int used_slots;
    struct login_queue queued;
    /* Abandoned logins with the credentials of another one. Most are retries with a new client ID, so they come last.
     */
    struct login_queue duplicates;
    /* Delayed logins whose result the next tick passes to Mosquitto. */
    struct login_queue finished;
    struct transfer probe;
    bool is_probing;
    int64_t last_poll;
    /* Parts of the tags of allowed logins. They decide who may wait, never who is admitted. */
    uint32_t known[KNOWN_SLOTS];
    long refusals;
    int64_t next_warning;
};

/* login_requests.c */
void abandon_login(struct login *login);
void free_login(struct login *login);
bool mark_as_delayed(struct login *login);
void push_login(struct login_queue *queue, struct login *login);
struct login *pop_login(struct login_queue *queue);
bool is_known_tag(const struct logins *logins, uint64_t tag);
void begin_round(struct plugin *plugin, struct login *login);
void poll_requests(struct plugin *plugin);
bool has_requests(const struct logins *logins);
void poll_background(struct plugin *plugin);
void queue_abandoned(struct logins *logins, struct login *login, enum priority priority);

#endif
