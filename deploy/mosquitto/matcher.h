/* Decides about a message from the list that a node has resolved. src/model/auth/topic_list.rs describes its format. */

#ifndef PORTCULLIS_MATCHER_H
#define PORTCULLIS_MATCHER_H

#include <stdbool.h>

enum verdict {
    ALLOW,
    DENY,
    ASK_NODE
};

struct message {
    const char *topic;
    /* Otherwise the message is a publication. */
    bool is_delivery;
    int qos;
    bool retain;
};

/* The verdict for a list or a message that is not valid is ASK_NODE. */
enum verdict match_message(const char *list, const struct message *message);

#endif
