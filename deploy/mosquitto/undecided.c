/* Counts what the broker has had to do without a decision, and tells the nodes with the next poll that reaches one. */

#include "plugin.h"

#define REPORT_INTERVAL_MS 1000
#define WARNING_INTERVAL_MS 10000
/* A report names this many clients of each kind, so that an outage does not push all else out of the denials. */
#define NAMED_CLIENTS 4
#define MAX_CLIENT_BYTES 4096

static const char *const KIND_NAMES[UNDECIDED_KINDS] = {
    "login", "publication", "subscription", "delivery", "subscriber"};

static void name_client(
    struct plugin *plugin, enum undecided_kind kind, enum undecided_cause cause, struct client_names names
) {
    struct undecided_report *report = &plugin->undecided.waiting;
    if (!report->clients) {
        report->clients = cJSON_CreateArray();
    }
    cJSON *client = new_request(plugin, names);
    add_text(client, "kind", KIND_NAMES[kind]);
    cJSON_AddBoolToObject(client, "is_busy", cause == BROKER_IS_BUSY);
    if (!client || json_bytes(client) > MAX_CLIENT_BYTES || !cJSON_AddItemToArray(report->clients, client)) {
        cJSON_Delete(client);
        return;
    }
    report->client_counts[kind]++;
}

void count_undecided(
    struct plugin *plugin, enum undecided_kind kind, enum undecided_cause cause, struct client_names names
) {
    struct undecided *undecided = &plugin->undecided;
    undecided->waiting.counts[kind]++;
    undecided->totals[kind]++;
    /* Logins have their own warning. */
    undecided->has_news |= kind != UNDECIDED_LOGIN;
    if (cause != KNOWN_TO_NODE && undecided->waiting.client_counts[kind] < NAMED_CLIENTS && are_readable(names)) {
        name_client(plugin, kind, cause, names);
    }
}

static bool is_empty(const struct undecided_report *report) {
    for (int kind = 0; kind < UNDECIDED_KINDS; kind++) {
        if (report->counts[kind]) {
            return false;
        }
    }
    return true;
}

/* Adds a report to a poll if one is due. Call `end_undecided_report` after that poll if this returns true. */
bool begin_undecided_report(struct plugin *plugin, cJSON *poll) {
    struct undecided *undecided = &plugin->undecided;
    if (undecided->is_sending || now_ms() < undecided->next_report) {
        return false;
    }
    /* A report that has not arrived is sent again. */
    if (is_empty(&undecided->sent)) {
        undecided->sent = undecided->waiting;
        undecided->waiting = (struct undecided_report){0};
    }
    if (is_empty(&undecided->sent)) {
        return false;
    }
    cJSON *counts = cJSON_AddObjectToObject(poll, "undecided");
    for (int kind = 0; kind < UNDECIDED_KINDS; kind++) {
        cJSON_AddNumberToObject(counts, KIND_NAMES[kind], (double)undecided->sent.counts[kind]);
    }
    if (undecided->sent.clients) {
        cJSON_AddItemReferenceToObject(poll, "undecided_clients", undecided->sent.clients);
    }
    undecided->is_sending = true;
    return true;
}

void end_undecided_report(struct plugin *plugin, bool has_arrived) {
    struct undecided *undecided = &plugin->undecided;
    undecided->is_sending = false;
    if (has_arrived) {
        cJSON_Delete(undecided->sent.clients);
        undecided->sent = (struct undecided_report){0};
        undecided->next_report = now_ms() + REPORT_INTERVAL_MS;
    }
}

/* Call it from a tick only. */
void warn_of_undecided(struct plugin *plugin) {
    struct undecided *undecided = &plugin->undecided;
    if (!undecided->has_news || now_ms() < undecided->next_warning) {
        return;
    }
    undecided->has_news = false;
    undecided->next_warning = now_ms() + WARNING_INTERVAL_MS;
    const long *totals = undecided->totals;
    log_line(
        MOSQ_LOG_WARNING,
        "no node or rule source has decided in time; since the start, connections closed: %ld, deliveries lost: %ld",
        totals[UNDECIDED_PUBLICATION] + totals[UNDECIDED_SUBSCRIPTION] + totals[UNDECIDED_SUBSCRIBER],
        totals[UNDECIDED_DELIVERY]
    );
}

void free_undecided(struct plugin *plugin) {
    cJSON_Delete(plugin->undecided.waiting.clients);
    cJSON_Delete(plugin->undecided.sent.clients);
}
