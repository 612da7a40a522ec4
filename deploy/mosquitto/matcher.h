/* Decides from the lists that a node has resolved. src/model/auth/rules/topic_list.rs describes their format. */

#ifndef PORTCULLIS_MATCHER_H
#define PORTCULLIS_MATCHER_H

#include <stdbool.h>

#define DELIVERY_BIT 6
/* A line begins with its verdict and two hex digits. */
#define HEAD_BYTES 3
#define SHARE_PREFIX "$share/"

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

struct subscription {
    /* Mosquitto has checked that it is valid. */
    const char *filter;
    int qos;
    /* It is enough if some of its topics are allowed. */
    bool may_be_partial;
};

static inline unsigned hex_digit(char digit) {
    return (unsigned)(digit <= '9' ? digit - '0' : digit - 'a' + 10);
}

static inline bool has_bit(const char *line, int bit) {
    return (hex_digit(line[1]) * 16 + hex_digit(line[2])) & 1u << bit;
}

static inline enum verdict verdict_of_line(const char *line) {
    if (*line == '+') {
        return ALLOW;
    }
    return *line == '-' ? DENY : ASK_NODE;
}

/* The verdict for a list or a message that is not valid is ASK_NODE. */
enum verdict match_message(const char *list, const struct message *message);
enum verdict match_subscription(const char *list, const struct subscription *subscription);

#endif
