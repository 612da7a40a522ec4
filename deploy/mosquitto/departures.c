/* Remembers connections that have ended, where Mosquitto's next question would look like that of a live one.
 *
 * From 2.0.13 on, Mosquitto asks about the will after the end of a connection, while that still has its certificate.
 * The next tick forgets these records, before a new connection can get the same memory. A broker without ticks keeps
 * them: there, the check of an offline session during a reload can look like a new login. */

#include "plugin.h"

/* The last connection that has ended in a piece of memory. Its session can still be there. */
struct departure {
    struct mosquitto *connection;
    uint64_t reload_count;
    char client_id[];
};

static int compare_departures(const void *one, const void *other) {
    const struct departure *a = one;
    const struct departure *b = other;
    return memcmp(&a->connection, &b->connection, sizeof a->connection);
}

static const struct departure *find_departure(const struct plugin *plugin, struct mosquitto *connection) {
    struct departure **found =
        tfind(&(struct departure){.connection = connection}, &plugin->departures, compare_departures);
    return found ? *found : NULL;
}

void note_departure(struct plugin *plugin, struct mosquitto *connection) {
    const char *id = mosquitto_client_id(connection);
    if (!id || (plugin->has_ticks && !has_certificate(connection))) {
        return;
    }
    struct departure *departure = malloc(sizeof *departure + strlen(id) + 1);
    if (!departure) {
        return;
    }
    departure->connection = connection;
    departure->reload_count = plugin->reloads.count;
    strcpy(departure->client_id, id);
    struct departure **stored = tsearch(departure, &plugin->departures, compare_departures);
    if (!stored) {
        free(departure);
    } else if (*stored != departure) {
        free(*stored);
        *stored = departure;
    }
}

/* Whether a connection with a certificate has ended since the last tick. */
bool has_just_left(const struct plugin *plugin, struct mosquitto *connection) {
    return plugin->has_ticks && find_departure(plugin, connection);
}

/* Whether the memory of this client has had a connection with the same client ID before the last reload. */
bool has_left_before_reload(const struct plugin *plugin, const struct client *client) {
    const struct departure *departure = find_departure(plugin, client->connection);
    return departure && departure->reload_count < plugin->reloads.count && !strcmp(departure->client_id, client->id);
}

void forget_departures(struct plugin *plugin) {
    /* Each node of a tree begins with its item. */
    while (plugin->departures) {
        struct departure *departure = *(struct departure **)plugin->departures;
        tdelete(departure, &plugin->departures, compare_departures);
        free(departure);
    }
}
