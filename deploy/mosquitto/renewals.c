/* Renews leases with the poll for revocations, and fetches those again that a change can have touched. The broker never
 * waits for that. */

#include "leases.h"

/* Without changes, the plugin looks this often for leases that must be fetched again. */
#define SWEEP_INTERVAL_MS 1000
/* A lease that was not used for this time is fetched only when it is needed. */
#define IDLE_MS (24 * 3600 * 1000)
#define IDLE_WITH_LOOKUP_MS (60 * 1000)
/* A node reads at most 1 MiB, and the request can also list suspects. */
#define MAX_LEASE_BATCH_BYTES 200000

int64_t last_confirmation(const struct leases *leases, const struct lease *lease) {
    if (!lease->is_renewed) {
        return lease->confirmed_at;
    }
    return greatest(lease->confirmed_at, least(leases->renewed_at, lease->renewable_until));
}

/* Connected clients come first. */
void want_lease(struct leases *leases, struct lease *lease) {
    if (is_listed(&lease->among_wanted) || lease->batch_slot) {
        return;
    }
    if (lease->client) {
        list_prepend(&leases->wanted, &lease->among_wanted, lease);
    } else {
        list_append(&leases->wanted, &lease->among_wanted, lease);
    }
}

/* Changes */

bool can_lack_change(const struct leases *leases, const struct lease *lease) {
    if (lease->revision < leases->all_changed_at || strcmp(lease->epoch, leases->epoch)) {
        return true;
    }
    for (int i = 0; i < lease->bucket_count; i++) {
        if (lease->revision < leases->changed_at[lease->buckets[i]]) {
            return true;
        }
    }
    return false;
}

/* A touched list stays in use until its replacement arrives, but for no longer than `cache_ms` after its last
 * confirmation. */
static void sweep(struct plugin *plugin, struct list *queue, int64_t now) {
    struct leases *leases = plugin->leases;
    struct lease *next;
    for (struct lease *lease = list_first(queue); lease; lease = next) {
        next = list_next(&lease->by_use);
        if (!lease->client && !lease->is_kept) {
            free_lease(plugin, lease);
            continue;
        }
        if (lease->is_renewed && can_lack_change(leases, lease)) {
            lease->confirmed_at = last_confirmation(leases, lease);
            lease->is_renewed = false;
            lease->refresh_at = 0;
        }
        int64_t idle_ms = lease->needs_lookup ? IDLE_WITH_LOOKUP_MS : IDLE_MS;
        if (now >= lease->refresh_at && now - lease->used_at < idle_ms) {
            want_lease(leases, lease);
        }
    }
}

/* Records the changes up to a revision, and returns whether there are any. A node of an earlier release lists none, so
 * all count. */
static bool record_changes(struct leases *leases, const cJSON *changes, double revision, double seen_revision) {
    const char *epoch = text_of(changes, "epoch");
    if (revision < seen_revision || (*epoch && strcmp(epoch, leases->epoch))) {
        snprintf(leases->epoch, sizeof leases->epoch, "%s", epoch);
        memset(leases->changed_at, 0, sizeof leases->changed_at);
        leases->all_changed_at = revision;
        return true;
    }
    if (revision == seen_revision) {
        return false;
    }
    const cJSON *buckets = cJSON_GetObjectItemCaseSensitive(changes, "buckets");
    if (!cJSON_IsArray(buckets)) {
        leases->all_changed_at = revision;
        return true;
    }
    const cJSON *bucket;
    cJSON_ArrayForEach(bucket, buckets) {
        leases->changed_at[(uint16_t)bucket->valueint] = revision;
    }
    return buckets->child != NULL;
}

/* Takes the response to a poll. Its revision may be lower than the one seen so far only if the cluster was restored. */
void renew_leases(struct plugin *plugin, const cJSON *response, double seen_revision, int64_t asked_at) {
    struct leases *leases = plugin->leases;
    const cJSON *changes = cJSON_GetObjectItemCaseSensitive(response, "changes");
    double revision = cJSON_GetObjectItem(response, "revision")->valuedouble;
    int64_t now = now_ms();
    if (record_changes(leases, changes, revision, seen_revision) || now >= leases->next_sweep) {
        sweep(plugin, &leases->connected, now);
        sweep(plugin, &leases->offline, now);
        leases->next_sweep = now + SWEEP_INTERVAL_MS;
    }
    bool is_complete = changes && !cJSON_IsTrue(cJSON_GetObjectItem(response, "has_more"));
    if (is_complete) {
        leases->renewed_at = greatest(leases->renewed_at, asked_at);
    }
}

/* Batches */

/* Only one batch is in flight at a time. */
bool needs_lease_batch(const struct leases *leases) {
    return !leases->batch_length && list_first(&leases->wanted);
}

/* Adds the next wanted leases to a poll. */
void begin_lease_batch(struct plugin *plugin, cJSON *request) {
    struct leases *leases = plugin->leases;
    cJSON *clients = cJSON_AddArrayToObject(request, "leases");
    size_t bytes = 0;
    while (clients && list_first(&leases->wanted) && leases->batch_length < MAX_LEASE_BATCH) {
        struct lease *lease = list_first(&leases->wanted);
        const char *session = lease->client ? text_of(lease->client->names, "session") : "";
        cJSON *client = new_request(plugin, lease->names);
        if (!client) {
            return;
        }
        add_text(client, "session", session);
        cJSON_AddBoolToObject(client, "is_offline", !lease->client);
        bytes += json_bytes(client);
        if (leases->batch_length && bytes > MAX_LEASE_BATCH_BYTES) {
            cJSON_Delete(client);
            return;
        }
        cJSON_AddItemToArray(clients, client);
        list_remove(&lease->among_wanted);
        lease->batch_slot = &leases->batch[leases->batch_length++];
        *lease->batch_slot = lease;
    }
}

/* `response` is NULL if the poll has failed. The next sweep then wants its leases again. */
void end_lease_batch(struct plugin *plugin, const cJSON *response, int64_t asked_at) {
    struct leases *leases = plugin->leases;
    const cJSON *fields = cJSON_GetArrayItem(cJSON_GetObjectItemCaseSensitive(response, "leases"), 0);
    bool has_leases = fields != NULL;
    for (int i = 0; i < leases->batch_length; i++) {
        struct lease *lease = leases->batch[i];
        if (lease) {
            lease->batch_slot = NULL;
            read_lease(plugin, lease, fields, asked_at);
            /* The node issues no lease to this client. */
            if (cJSON_IsNull(fields)) {
                lease->refresh_at = NEVER;
            }
            /* The response had no room for this lease. */
            if (has_leases && !fields) {
                want_lease(leases, lease);
            }
        }
        if (fields) {
            fields = fields->next;
        }
    }
    leases->batch_length = 0;
}
