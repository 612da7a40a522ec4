/* Matches the topic of a message against the filters of a list. */

#include "matcher.h"

#include <string.h>

static bool is_level(const char *filter, char wildcard) {
    return filter[0] == wildcard && (filter[1] == '/' || filter[1] == '\n');
}

/* The filter ends with a line feed. MQTT 5, section 4.7, has the rules. */
static bool filter_matches(const char *filter, const char *topic) {
    if (*filter == '\n') {
        return true;
    }
    if (*topic == '$' && (*filter == '+' || *filter == '#')) {
        return false;
    }
    for (;;) {
        if (is_level(filter, '#')) {
            return true;
        }
        if (is_level(filter, '+')) {
            filter++;
            while (*topic && *topic != '/') {
                topic++;
            }
        }
        for (; *filter != '/' && *filter != '\n'; filter++, topic++) {
            if (*filter != *topic) {
                return false;
            }
        }
        if (*filter == '\n') {
            return *topic == '\0';
        }
        /* `#` also matches the level above it. */
        if (*topic == '\0') {
            return is_level(filter + 1, '#');
        }
        if (*topic != '/') {
            return false;
        }
        filter++;
        topic++;
    }
}

/* The verdict of the first line of a section that matches. */
static enum verdict match_section(const char *line, const struct message *message) {
    int bit = message->is_delivery ? DELIVERY_BIT : 2 * message->qos + message->retain;
    for (;;) {
        const char *end = strchr(line, '\n');
        if (!end || end - line < HEAD_BYTES) {
            return ASK_NODE;
        }
        if (has_bit(line, bit) && filter_matches(line + HEAD_BYTES, message->topic)) {
            return verdict_of_line(line);
        }
        line = end + 1;
    }
}

/* The first of the two line feeds behind a section, or NULL. `strstr` would take longer than the match itself. */
static const char *end_of_section(const char *section) {
    const char *end = strchr(section, '\n');
    while (end && end[1] != '\n') {
        end = strchr(end + 1, '\n');
    }
    return end;
}

enum verdict match_message(const char *list, const struct message *message) {
    if (!*message->topic || strpbrk(message->topic, "+#") || message->qos < 0 || message->qos > 2) {
        return ASK_NODE;
    }
    const char *section = list;
    do {
        enum verdict verdict = match_section(section, message);
        if (verdict != ALLOW) {
            return verdict;
        }
        const char *end = end_of_section(section);
        if (!end) {
            return ASK_NODE;
        }
        section = end + 2;
    } while (*section);
    return ALLOW;
}
