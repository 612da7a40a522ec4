/* Matches a subscription against a list, for the time in which no node can decide. A test compares it with the rules of
 * a node in src/model/auth/rules/rule.rs. */

#include "matcher.h"

#include <string.h>

#define AS_TEXT_BIT 3

/* Filters end with a line feed in a list, and with NUL in a subscription. A level is NULL behind the last one. */

static const char *next_level(const char *level) {
    const char *end = level + strcspn(level, "/\n");
    return *end == '/' ? end + 1 : NULL;
}

static bool is_same_until(const char *one, const char *other, const char *ends) {
    size_t length = strcspn(one, ends);
    return length == strcspn(other, ends) && !strncmp(one, other, length);
}

static bool is_same_level(const char *one, const char *other) {
    return one && other && is_same_until(one, other, "/\n");
}

static bool excludes_dollar(const char *filter, const char *other) {
    return (*filter == '+' || *filter == '#') && *other == '$';
}

/* Whether `outer` matches every topic that `inner` matches. */
static bool covers(const char *outer, const char *inner) {
    if (excludes_dollar(outer, inner)) {
        return false;
    }
    /* A topic has at least one level. */
    if (is_same_until(inner, "#", "\n")) {
        inner = "+/#";
    }
    while ((outer || inner) && !is_same_level(outer, "#")) {
        bool is_any = is_same_level(outer, "+") && inner && !is_same_level(inner, "#");
        if (!is_any && !is_same_level(outer, inner)) {
            return false;
        }
        outer = next_level(outer);
        inner = next_level(inner);
    }
    return true;
}

/* Whether some topic matches both filters. */
static bool overlaps(const char *one, const char *other) {
    if (excludes_dollar(one, other) || excludes_dollar(other, one)) {
        return false;
    }
    while ((one || other) && !is_same_level(one, "#") && !is_same_level(other, "#")) {
        bool is_any = one && other && (is_same_level(one, "+") || is_same_level(other, "+"));
        if (!is_any && !is_same_level(one, other)) {
            return false;
        }
        one = next_level(one);
        other = next_level(other);
    }
    return true;
}

/* The section of a line must have its end. */
static bool is_line(const char *line) {
    return strcspn(line, "\n") >= HEAD_BYTES;
}

static const char *next_line(const char *line) {
    return strchr(line, '\n') + 1;
}

/* An empty filter matches each subscription. */
static const char *filter_of_line(const char *line, const struct subscription *subscription) {
    return line[HEAD_BYTES] == '\n' ? subscription->filter : line + HEAD_BYTES;
}

static bool decides_whole(const char *line, const struct subscription *subscription) {
    const char *filter = filter_of_line(line, subscription);
    if (!has_bit(line, subscription->qos)) {
        return false;
    }
    if (has_bit(line, AS_TEXT_BIT)) {
        return is_same_until(filter, subscription->filter, "\n");
    }
    return verdict_of_line(line) == ALLOW ? covers(filter, subscription->filter)
                                          : overlaps(filter, subscription->filter);
}

static enum verdict match_whole(const char *section, const struct subscription *subscription) {
    for (const char *line = section; is_line(line); line = next_line(line)) {
        if (decides_whole(line, subscription)) {
            return verdict_of_line(line);
        }
    }
    return ASK_NODE;
}

static enum verdict match_part(const char *section, const struct subscription *subscription) {
    bool has_part = false;
    /* A rule denies a narrower subscription by its text. Only a node knows whether a part is just that one. */
    bool has_denied_filter = false;
    for (const char *line = section; is_line(line) && verdict_of_line(line) != ASK_NODE; line = next_line(line)) {
        const char *filter = filter_of_line(line, subscription);
        bool allows = verdict_of_line(line) == ALLOW;
        bool applies = has_bit(line, subscription->qos);
        if (!overlaps(filter, subscription->filter)) {
            continue;
        }
        if (!allows && has_bit(line, AS_TEXT_BIT)) {
            if (decides_whole(line, subscription)) {
                return DENY;
            }
            has_denied_filter |= applies && covers(subscription->filter, filter);
            continue;
        }
        /* The check of a message cannot enforce a condition on the QoS of its subscription. */
        if (applies != has_bit(line, DELIVERY_BIT)) {
            return DENY;
        }
        if (applies && covers(filter, subscription->filter)) {
            return allows || has_part ? ALLOW : DENY;
        }
        if (applies && allows && has_denied_filter) {
            return ASK_NODE;
        }
        has_part |= applies && allows;
    }
    return ASK_NODE;
}

enum verdict match_subscription(const char *list, const struct subscription *subscription) {
    struct subscription plain = *subscription;
    if (!strncmp(plain.filter, SHARE_PREFIX, strlen(SHARE_PREFIX))) {
        plain.filter = next_level(plain.filter + strlen(SHARE_PREFIX));
        /* A member would take the messages of the other topics from its group. */
        plain.may_be_partial = false;
    }
    if (!plain.filter || !*plain.filter || strchr(plain.filter, '\n') || plain.qos < 0 || plain.qos > 2) {
        return ASK_NODE;
    }
    const char *section = list;
    do {
        const char *end = strstr(section, "\n\n");
        enum verdict verdict = end ? match_whole(section, &plain) : ASK_NODE;
        if (verdict == DENY && plain.may_be_partial) {
            verdict = match_part(section, &plain);
        }
        if (verdict != ALLOW) {
            return verdict;
        }
        section = end + 2;
    } while (*section);
    return ALLOW;
}
