/* Renews leases with the poll for revocations, and fetches those again that a change can have touched. The broker never
 * waits for that. */

#include "sessions.h"

/* Without changes, the plugin looks this often for leases that must be fetched again. */
#define SWEEP_INTERVAL_MS 1000
/* The lease of an offline client that was not used for this time is fetched only when it is needed. The broker waits
 * for that of a retained message's sender, but not for that of a queue. */
#define LONG_IDLE_MS (24 * 3600 * 1000)
#define SHORT_IDLE_MS (60 * 1000)
/* The plugin looks this often for subscribers whose list is about to end, and disconnects them this long before. */
#define WATCH_INTERVAL_MS 200
#define END_MARGIN_MS 1000
/* A list gets this time for its renewal, however short `cache_ms` and `stale_ms` are. */
#define RENEWAL_MS 3000
/* A missing source keeps a change from applying for at most this part of `cache_ms`. */
#define OUTDATED_MS (RENEWAL_MS + END_MARGIN_MS)
/* A node reads at most 1 MiB, and the request can also list suspects. */
#define MAX_LEASE_BATCH_BYTES 200000

int64_t last_confirmation(const struct leases *leases, const struct lease *lease) {
    if (!lease->is_renewed) {
        return lease->confirmed_at;
    }
    return greatest(lease->confirmed_at, least(leases->renewed_at, lease->renewable_until));
}

/* Whether a change has touched the list, and its replacement waits for a source. */
static bool is_outdated(const struct lease *lease) {
    return lease->sources != SOURCES_ANSWER && !lease->is_renewed;
}

static int64_t fresh_until(const struct plugin *plugin, const struct lease *lease) {
    int64_t max_age_ms = is_outdated(lease) ? least(plugin->options.cache_ms, OUTDATED_MS) : plugin->options.cache_ms;
    return last_confirmation(plugin->leases, lease) + max_age_ms;
}

/* Whether the list may decide without an attempt to ask a node. `lease` can be NULL. */
bool is_list_fresh(const struct plugin *plugin, const struct lease *lease, int64_t now) {
    return lease && lease->list && now < lease->expires_at && now < fresh_until(plugin, lease);
}

/* Until when the list may decide if no node can. `lease` can be NULL. */
int64_t list_end(const struct plugin *plugin, const struct lease *lease) {
    if (!lease || !lease->list) {
        return 0;
    }
    /* The nodes work, and a source that has failed must not keep their change from applying. */
    bool is_void = is_outdated(lease) && lease->sources == SOURCE_HAS_FAILED;
    return least(lease->expires_at, fresh_until(plugin, lease) + (is_void ? 0 : plugin->options.stale_ms));
}

static bool is_about_to_end(const struct plugin *plugin, const struct lease *lease, int64_t now) {
    if (!lease->list || !lease->is_complete || !lease->client->may_have_subscriptions) {
        return false;
    }
    bool can_be_renewed = lease->sources == SOURCES_ANSWER && now - plugin->leases->renewed_at < RENEWAL_MS;
    if (can_be_renewed || now - last_confirmation(plugin->leases, lease) < RENEWAL_MS) {
        return false;
    }
    return now >= list_end(plugin, lease) - END_MARGIN_MS;
}

/* Mosquitto cannot postpone a delivery, but it queues the messages for a client that is offline. So a subscriber is
 * disconnected before its list ends. Call it from a tick only. */
void watch_list_ends(struct plugin *plugin, int64_t now) {
    struct leases *leases = plugin->leases;
    if (now - leases->last_watch < WATCH_INTERVAL_MS) {
        return;
    }
    /* The broker itself has stood still, and the polls need a moment to catch up. */
    if (now - leases->last_watch > RENEWAL_MS) {
        leases->watching_since = now;
    }
    leases->last_watch = now;
    bool has_failure = leases->has_missing_source || now - leases->renewed_at >= RENEWAL_MS;
    if (!has_failure || now - leases->watching_since < RENEWAL_MS) {
        return;
    }
    /* After a rollback no list is renewed, but such a node decides the deliveries. */
    if (has_node_without_leases(plugin)) {
        return;
    }
    leases->has_missing_source = false;
    for (struct lease *lease = list_first(&leases->connected); lease; lease = list_next(&lease->by_use)) {
        leases->has_missing_source |= lease->sources != SOURCES_ANSWER;
        if (is_about_to_end(plugin, lease, now)) {
            enum undecided_cause cause = lease->sources == SOURCES_ANSWER ? NO_NODE : KNOWN_TO_NODE;
            count_undecided(plugin, UNDECIDED_SUBSCRIBER, cause, lease->names);
            disconnect_soon(plugin, lease->client, UNDECIDED);
        }
    }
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

static bool is_idle(struct plugin *plugin, const struct lease *lease, int64_t now) {
    int64_t idle_ms = now - lease->used_at;
    if (lease->client || idle_ms < SHORT_IDLE_MS) {
        return false;
    }
    bool can_be_of_sender = !*lease->names.address && !lease->needs_lookup;
    return idle_ms >= LONG_IDLE_MS || !(can_be_of_sender || shares_of(plugin, lease));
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
        if (now >= lease->refresh_at && !is_idle(plugin, lease, now)) {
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
        open_readmission_window(plugin, response, asked_at);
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
        cJSON_AddBoolToObject(client, "is_stored", !lease->client);
        cJSON *shares = shares_of(plugin, lease);
        if (shares) {
            cJSON_AddItemReferenceToObject(client, "shares", shares);
        }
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
            if (!is_older_lease(lease, fields)) {
                read_lost_shares(plugin, lease, fields);
            }
            read_lease(plugin, lease, fields, asked_at);
            /* The node issues no lease to this client. */
            if (cJSON_IsNull(fields)) {
                lease->refresh_at = lease->list ? asked_at + SWEEP_INTERVAL_MS : NEVER;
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
