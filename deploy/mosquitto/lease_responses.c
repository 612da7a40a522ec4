/* Takes a lease from the response of a node. src/server/adapters/mosquitto/leases.rs writes its fields. */

#include "leases.h"

/* No time that a node sends is longer, and a sum of such times cannot overflow. */
#define MAX_MILLIS 1e15

int64_t millis_in(const cJSON *fields, const char *name, int64_t otherwise) {
    const cJSON *number = cJSON_GetObjectItemCaseSensitive(fields, name);
    if (!cJSON_IsNumber(number)) {
        return otherwise;
    }
    if (number->valuedouble > MAX_MILLIS) {
        return (int64_t)MAX_MILLIS;
    }
    return number->valuedouble > 0 ? (int64_t)number->valuedouble : 0;
}

/* Whether a response comes from a node that lags behind the present list. Such a node must not bring earlier rights
 * back. */
bool is_older_lease(const struct lease *lease, const cJSON *fields) {
    const cJSON *revision = cJSON_GetObjectItemCaseSensitive(fields, "revision");
    if (!lease || !cJSON_IsNumber(revision)) {
        return false;
    }
    return revision->valuedouble < lease->origin.revision && !strcmp(text_of(fields, "epoch"), lease->origin.epoch);
}

/* Returns false if the fields are no lease. */
static bool read_origin(struct lease_origin *origin, const cJSON *fields) {
    const cJSON *revision = cJSON_GetObjectItemCaseSensitive(fields, "revision");
    const char *epoch = text_of(fields, "epoch");
    const char *digest = text_of(fields, "rules_digest");
    if (!cJSON_IsNumber(revision) || strlen(epoch) >= EPOCH_BYTES || strlen(digest) >= DIGEST_BYTES) {
        return false;
    }
    *origin = (struct lease_origin){
        .revision = revision->valuedouble,
        .rules_revision = revision->valuedouble,
        .needs_lookup = has_flag(fields, "needs_lookup"),
    };
    strcpy(origin->epoch, epoch);
    strcpy(origin->rules_digest, digest);
    const cJSON *bucket;
    cJSON_ArrayForEach(bucket, cJSON_GetObjectItemCaseSensitive(fields, "buckets")) {
        if (origin->bucket_count < MAX_LEASE_BUCKETS) {
            origin->buckets[origin->bucket_count++] = (uint16_t)bucket->valueint;
        }
    }
    return true;
}

/* Otherwise the plugin would not notice each change that concerns the lease. */
static bool has_room_for_buckets(const cJSON *fields) {
    return cJSON_GetArraySize(cJSON_GetObjectItemCaseSensitive(fields, "buckets")) <= MAX_LEASE_BUCKETS;
}

/* A list that denies everything, or none, would lose the next messages for a client. So the present list stays until
 * the next tick has disconnected the client. */
static void demand_login(struct plugin *plugin, struct lease *lease, enum cause cause) {
    /* An expiry does that by itself, and sends the will. */
    if (now_ms() >= lease->client->expires_at - EXPIRY_MARGIN_MS) {
        return;
    }
    lease->terms.must_log_in = true;
    disconnect_soon(plugin, lease->client, cause);
}

/* The list of a login that expires also decides about the deliveries until the disconnect. */
static int64_t read_end(const struct lease *lease, const cJSON *fields, int64_t asked_at) {
    int64_t end = asked_at + millis_in(fields, "expires_in_ms", (int64_t)MAX_MILLIS);
    int64_t login_end = lease->readmission.note ? lease->readmission.login_ends_at : NEVER;
    if (lease->client) {
        login_end = lease->client->expires_at;
    }
    return end >= login_end - EXPIRY_MARGIN_MS ? login_end + EXPIRY_MARGIN_MS : end;
}

/* `readmission` can be NULL. `fields` are those of its lease. */
static void read_readmission(
    struct leases *leases, struct lease *lease, const cJSON *readmission, const cJSON *fields, int64_t asked_at
) {
    int64_t for_ms = millis_in(readmission, "for_ms", 0);
    if (!for_ms || !has_room_for_buckets(fields)) {
        end_readmission(leases, lease);
        return;
    }
    set_readmission(leases, lease, text_of(readmission, "note"), asked_at + for_ms);
    lease->terms.prefers_node |= has_flag(readmission, "prefers_node");
}

/* The client's rules can have changed, and the node lacks a source for its new list. Returns whether the present list
 * stays for now. */
static bool keeps_outdated_list(struct plugin *plugin, struct lease *lease, const cJSON *fields) {
    /* Nodes before 0.5.0 send no digest, so only the polls can tell. */
    if (*text_of(fields, "rules_digest")) {
        touch_lease(plugin->leases, lease);
    }
    if (!lease->terms.is_touched || !strcmp(text_of(fields, "missing_source"), "late")) {
        return true;
    }
    /* A source that has failed must not keep the change from applying. */
    if (!lease->client || !lease->client->may_have_subscriptions || !plugin->has_ticks) {
        return false;
    }
    if (!lease->terms.must_log_in) {
        count_undecided(plugin, UNDECIDED_SUBSCRIBER, KNOWN_TO_NODE, lease->names);
    }
    demand_login(plugin, lease, UNDECIDED);
    return true;
}

static void read_list(struct leases *leases, struct lease *lease, const cJSON *fields, int64_t asked_at) {
    int64_t renewable_ms = has_room_for_buckets(fields) ? millis_in(fields, "renewable_ms", 0) : 0;
    set_list(leases, lease, text_of(fields, "list"), text_of(fields, "subscriptions"));
    lease->terms.confirmed_at = asked_at;
    lease->terms.renewable_until = asked_at + renewable_ms;
    /* The answer of a source can end while the node waits for the next one. */
    bool has_next_list = renewable_ms || (has_room_for_buckets(fields) && has_flag(fields, "needs_lookup"));
    lease->refresh_at = has_next_list ? asked_at + renewable_ms * 3 / 4 : NEVER;
}

/* Does nothing if `lease` or `fields` is NULL. The request must have had the note of the lease's readmission. */
void read_lease(struct plugin *plugin, struct lease *lease, const cJSON *fields, int64_t asked_at) {
    struct leases *leases = plugin->leases;
    struct lease_origin origin;
    if (!lease || !read_origin(&origin, fields) || is_older_lease(lease, fields)) {
        return;
    }
    if (lease->client && plugin->has_ticks && has_flag(fields, "must_log_in")) {
        demand_login(plugin, lease, LOGIN_ENDED);
        return;
    }

    bool has_same_rules = *origin.rules_digest && !strcmp(origin.rules_digest, lease->origin.rules_digest);
    lease->lacks_source = *text_of(fields, "missing_source");
    leases->has_missing_source |= lease->lacks_source;
    lease->refresh_at = 0;
    if (!lease->lacks_source) {
        read_list(leases, lease, fields, asked_at);
    } else if (lease->list && !has_same_rules) {
        if (keeps_outdated_list(plugin, lease, fields)) {
            return;
        }
        set_list(leases, lease, NULL, NULL);
    }

    /* Nodes before 0.5.0 renew no readmission, and send a lease with each subscription. */
    const cJSON *readmission = cJSON_GetObjectItemCaseSensitive(fields, "readmission");
    bool is_repetition = lease->client && !lease->terms.is_touched && origin.revision == lease->origin.revision;
    if (lease->readmission.note && (readmission || !is_repetition)) {
        read_readmission(leases, lease, readmission, fields, asked_at);
    }
    if (has_same_rules) {
        origin.rules_revision = lease->origin.rules_revision;
    }
    lease->origin = origin;
    lease->terms.is_guess = has_flag(fields, "is_guess");
    lease->terms.must_log_in = has_flag(fields, "must_log_in");
    lease->terms.expires_at = lease->list ? read_end(lease, fields, asked_at) : 0;
    /* The first poll checks the leases that have come before it. */
    lease->terms.is_touched = *leases->epoch && can_lack_change(leases, lease);
    lease->refresh_at = lease->terms.is_touched ? 0 : least(lease->refresh_at, lease->terms.expires_at);
}

/* Takes the lease and the readmission of a login that a node has allowed. */
void read_lease_of_login(struct plugin *plugin, struct lease *lease, const struct login_answer *answer) {
    const cJSON *fields = cJSON_GetObjectItemCaseSensitive(answer->response, "lease");
    const cJSON *readmission = cJSON_GetObjectItemCaseSensitive(answer->response, "readmission");
    read_lease(plugin, lease, fields, now_ms());
    if (!lease->list || lease->client->auth_method) {
        return;
    }
    memcpy(lease->readmission.request, answer->key.request, SHA256_DIGEST_LENGTH);
    lease->readmission.login_ends_at = lease->client->expires_at;
    read_readmission(plugin->leases, lease, readmission, fields, answer->asked_at);
}
