/* A question of Mosquitto about a topic, and its possible answers. */

#ifndef PORTCULLIS_QUESTIONS_H
#define PORTCULLIS_QUESTIONS_H

#include "sessions.h"

struct question {
    const struct mosquitto_evt_acl_check *event;
    /* NULL if the client has no connection. Mosquitto then asks about its will, its queue or its retained messages. */
    struct client *client;
    enum lease_use use;
    /* NULL if no lease applies. */
    struct lease *lease;
    /* The rules of an expired token still apply. */
    bool is_offline;
    int64_t asked_at;
};

enum answer {
    ALLOWED,
    DENIED,
    /* The client is cut off. A denial would acknowledge a message that it may send again after its next login. */
    MUST_LEAVE,
    /* A node has responded, but a rule source has not. */
    UNDECIDED_BY_SOURCE,
    UNDECIDED_BY_NODES
};

static inline bool is_own_request(const struct question *question) {
    return question->use == TO_PUBLISH || question->use == TO_SUBSCRIBE;
}

/* decisions.c */
struct lease *find_lease(struct plugin *plugin, const struct question *question);
enum verdict ask_lease(const struct plugin *plugin, const struct question *question, enum weight least_weight);
enum answer decide(struct plugin *plugin, const struct question *question);

#endif
