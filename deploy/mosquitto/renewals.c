/* Renews leases with the poll for revocations, and fetches those again that a change can have touched. The broker never
 * waits for that. */

#include "sessions.h"

/* Without changes, the plugin looks this often for leases that must be fetched again. */
#define SWEEP_INTERVAL_MS 1000
/* The lease of an offline client that was not used for this time is fetched only when it is needed. The broker waits
 * for that of a retained message's sender, but not for that of a queue. */
#define LONG_IDLE_MS (24 * 3600 * 1000)
#define SHORT_IDLE_MS (60 * 1000)
/* With `admit_during_outage`, a readmission that needs no lookup is renewed for this time after its last use. */
#define READMISSION_IDLE_MS (7 * LONG_IDLE_MS)
/* A node takes the shares from a user this long before it expires. */
#define SHARES_END_EARLIER_MS 3000
/* The plugin looks this often for subscribers whose list is about to end, and disconnects them this long before. A wait
 * for a node can delay that, so it is added up to its limit. */
#define WATCH_INTERVAL_MS 200
#define END_MARGIN_MS 750
#define MAX_WAIT_MARGIN_MS 1000
/* A list gets this time for its renewal, however short `cache_ms` and `stale_ms` are. */
#define RENEWAL_MS 3000
/* A node reads at most 1 MiB, and the request can also list suspects. */
#define MAX_LEASE_BATCH_BYTES 200000

/* Whether the lease is that of a subscriber, and may not be renewed in time. */
static bool is_endangered(const struct leases *leases, const struct lease *lease, int64_t now) {
    if (!lease->list || !lease->client->may_have_subscriptions) {
        return false;
    }
    /* A source that is missing for one client slows down the polls, so they may not have reached this one yet. */
    return lease->lacks_source || lease->origin.needs_lookup || now < leases->recovers_at;
}

static bool is_about_to_end(const struct plugin *plugin, const struct lease *lease, int64_t now) {
    const struct common_terms *common = &plugin->leases->common;
    if (now - last_confirmation(common, &lease->terms) < RENEWAL_MS) {
        return false;
    }
    return now
        >= list_end(common, &lease->terms) - END_MARGIN_MS - least(plugin->options.timeout_ms, MAX_WAIT_MARGIN_MS);
}

/* The end of a list that gets no further confirmation. It is 0 if lists are too short for a disconnect in time, because
 * only waiting can save a message then. */
static int64_t end_without_renewal(const struct common_terms *common, int64_t confirmed_at) {
    int64_t lifetime_ms = common->cache_ms + common->stale_ms;
    bool is_long_enough = common->cache_ms && lifetime_ms >= RENEWAL_MS + END_MARGIN_MS + MAX_WAIT_MARGIN_MS;
    return is_long_enough ? confirmed_at + lifetime_ms : 0;
}

static void watch_list_end(struct plugin *plugin, const struct lease *lease, int64_t now) {
    if (is_about_to_end(plugin, lease, now)) {
        count_undecided(plugin, UNDECIDED_SUBSCRIBER, lease->lacks_source ? KNOWN_TO_NODE : NO_NODE, lease->names);
        disconnect_soon(plugin, lease->client, UNDECIDED);
        return;
    }
    const struct common_terms *common = &plugin->leases->common;
    int64_t end = end_without_renewal(common, last_confirmation(common, &lease->terms));
    plugin->nodes.first_list_end = least(plugin->nodes.first_list_end, end);
}

/* Mosquitto cannot postpone a delivery, but it queues the messages for a client that is offline. So a subscriber is
 * disconnected before its list ends. Call it from a tick only. */
void watch_list_ends(struct plugin *plugin, int64_t now) {
    struct leases *leases = plugin->leases;
    if (now - leases->last_watch < WATCH_INTERVAL_MS) {
        return;
    }
    /* The broker itself has stood still beyond the end of its lists, and the polls need a moment to catch up. */
    bool has_stood_still = now - leases->last_watch > RENEWAL_MS && !plugin->nodes.has_waited_in_vain;
    if (has_stood_still && now >= plugin->nodes.first_list_end) {
        leases->watching_since = now;
    }
    leases->last_watch = now;
    plugin->nodes.has_waited_in_vain = false;
    /* The last poll has not confirmed the lists that it has touched. */
    plugin->nodes.first_list_end = end_without_renewal(&leases->common, leases->common.renewed_at - POLL_INTERVAL_MS);
    /* After a rollback no list is renewed, but such a node decides the deliveries. */
    if (now - leases->watching_since < RENEWAL_MS || has_node_without_leases(plugin)) {
        return;
    }
    if (now - leases->common.renewed_at >= RENEWAL_MS) {
        leases->recovers_at = now + 2 * RENEWAL_MS;
    }
    if (!leases->has_missing_source && now >= leases->recovers_at) {
        return;
    }
    /* The loop then sees each subscriber, whose list can be newer than the last poll. */
    if (now < leases->recovers_at) {
        plugin->nodes.first_list_end = end_without_renewal(&leases->common, now);
    }
    leases->has_missing_source = false;
    for (struct lease *lease = list_first(&leases->connected); lease; lease = list_next(&lease->by_use)) {
        leases->has_missing_source |= lease->lacks_source;
        if (is_endangered(leases, lease, now)) {
            watch_list_end(plugin, lease, now);
        }
    }
}

/* Changes */

static bool is_due(struct plugin *plugin, const struct lease *lease, int64_t now) {
    bool is_expiring = lease->list && now >= lease->terms.expires_at - SHARES_END_EARLIER_MS;
    return now >= lease->refresh_at || (is_expiring && shares_of(plugin, lease));
}

/* For how long after its last use an offline lease is renewed. */
static int64_t idle_limit_ms(struct plugin *plugin, const struct lease *lease) {
    const struct common_terms *common = &plugin->leases->common;
    bool admits_during_outage = common->outage_window_end > common->window_end;
    if (lease->readmission.note && admits_during_outage) {
        return lease->origin.needs_lookup ? LONG_IDLE_MS : READMISSION_IDLE_MS;
    }
    if (!lease->is_kept) {
        return lease->readmission.note ? RENEWAL_MS : 0;
    }
    bool can_be_of_sender = !*lease->names.address && !lease->origin.needs_lookup;
    return can_be_of_sender || shares_of(plugin, lease) ? LONG_IDLE_MS : SHORT_IDLE_MS;
}

static void sweep(struct plugin *plugin, struct list *queue, int64_t now) {
    struct leases *leases = plugin->leases;
    struct lease *next;
    for (struct lease *lease = list_first(queue); lease; lease = next) {
        next = list_next(&lease->by_use);
        if (lease->list && !lease->terms.is_touched && can_lack_change(leases, lease)) {
            touch_lease(leases, lease);
        }
        bool is_useless = !lease->client && !lease->is_kept && !lease->readmission.note;
        if (!is_useless && !is_due(plugin, lease, now)) {
            continue;
        }
        if (lease->client || now - lease->used_at < idle_limit_ms(plugin, lease)) {
            want_lease(leases, lease);
        } else if (!lease->is_kept) {
            free_lease(plugin, lease);
        }
    }
}

static void open_readmission_windows(struct common_terms *common, const cJSON *response, int64_t asked_at) {
    const cJSON *window = cJSON_GetObjectItemCaseSensitive(response, "readmission_window");
    common->window_end = greatest(common->window_end, asked_at + least(millis_in(window, "ms", 0), common->cache_ms));
    common->outage_window_end = asked_at + millis_in(window, "outage_ms", 0);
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
    bool is_complete = changes && !has_flag(response, "has_more");
    if (is_complete) {
        open_readmission_windows(&leases->common, response, asked_at);
    }
    if (record_changes(leases, changes, revision, seen_revision) || now >= leases->next_sweep) {
        /* The leases that are wanted last are fetched first. */
        sweep(plugin, &leases->offline, now);
        sweep(plugin, &leases->connected, now);
        leases->next_sweep = now + SWEEP_INTERVAL_MS;
    }
    /* This comes after the sweep, so it confirms no list that the changes have touched. */
    if (is_complete) {
        leases->common.renewed_at = greatest(leases->common.renewed_at, asked_at);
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
        cJSON *client = new_request(plugin, lease->names);
        if (!client) {
            return;
        }
        add_text(client, "session", lease->session);
        add_text(client, "readmission", lease->readmission.note);
        if (lease->is_dormant) {
            cJSON_AddTrueToObject(client, "is_dormant");
        }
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
