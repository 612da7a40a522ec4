/* Keeps the leases of connections, of offline sessions and of the senders of retained messages. */

#include "leases.h"

/* Mosquitto does not report the end of every session. Beyond this size, the least recently used offline leases are
 * dropped. */
#define MAX_OFFLINE_BYTES (64 << 20)
/* No time that a node sends is longer, and a sum of such times cannot overflow. */
#define MAX_MILLIS 1e15

/* Lists */

static int compare_lists(const void *one, const void *other) {
    return strcmp(((const struct topic_list *)one)->text, ((const struct topic_list *)other)->text);
}

/* Returns NULL if memory is short. */
static struct topic_list *share_list(struct leases *leases, const char *text) {
    size_t bytes = sizeof(struct topic_list) + strlen(text) + 1;
    struct topic_list *list = malloc(bytes);
    if (!list) {
        return NULL;
    }
    *list = (struct topic_list){.text = strcpy((char *)(list + 1), text), .bytes = bytes};
    struct topic_list **stored = tsearch(list, &leases->lists, compare_lists);
    if (!stored || *stored != list) {
        free(list);
    }
    if (!stored) {
        return NULL;
    }
    (*stored)->users++;
    return *stored;
}

static void replace_list(struct leases *leases, struct lease *lease, struct topic_list *list) {
    struct topic_list *old = lease->list;
    lease->list = list;
    if (list && !lease->client) {
        leases->offline_bytes += list->bytes;
    }
    if (!old) {
        return;
    }
    if (!lease->client) {
        leases->offline_bytes -= old->bytes;
    }
    if (--old->users) {
        return;
    }
    tdelete(old, &leases->lists, compare_lists);
    free(old);
}

/* Finding leases */

/* A pair of names can have one lease with an address and one without. So a login finds both. A lease begins with its
 * names. */
static int compare_names(const void *one, const void *other) {
    const struct client_names *a = one;
    const struct client_names *b = other;
    int order = strcmp(a->id, b->id);
    if (!order) {
        order = strcmp(a->username, b->username);
    }
    return order ? order : !*a->address - !*b->address;
}

static bool has_names(const struct lease *lease, struct client_names names) {
    return !compare_names(&lease->names, &names) && !strcmp(lease->names.address, names.address);
}

/* Returns NULL if leases are turned off, or if memory is short. */
static struct lease *new_lease(struct plugin *plugin, struct client *client, struct client_names names) {
    if (!plugin->options.cache_ms) {
        return NULL;
    }
    size_t bytes = sizeof(struct lease) + strlen(names.username) + strlen(names.id) + strlen(names.address) + 3;
    struct lease *lease = malloc(bytes);
    if (!lease) {
        return NULL;
    }
    *lease = (struct lease){.client = client, .bytes = bytes, .used_at = now_ms(), .refresh_at = NEVER};
    char *id = stpcpy(lease->text, names.username) + 1;
    char *address = stpcpy(id, names.id) + 1;
    strcpy(address, names.address);
    lease->names = (struct client_names){.username = lease->text, .id = id, .address = address};
    return lease;
}

void free_lease(struct plugin *plugin, struct lease *lease) {
    struct leases *leases = plugin->leases;
    if (!lease) {
        return;
    }
    replace_list(leases, lease, NULL);
    list_remove(&lease->among_wanted);
    list_remove(&lease->by_use);
    if (lease->batch_slot) {
        *lease->batch_slot = NULL;
    }
    if (lease->client) {
        lease->client->lease = NULL;
    } else {
        tdelete(lease, &leases->offline_by_names, compare_names);
        leases->offline_bytes -= lease->bytes;
    }
    free(lease);
}

/* Finds or creates the lease of a connection. Mosquitto and other plugins can change its names after the login. */
struct lease *lease_of_client(struct plugin *plugin, struct client *client, struct client_names names) {
    if (client->lease && has_names(client->lease, names)) {
        return client->lease;
    }
    free_lease(plugin, client->lease);
    struct lease *lease = new_lease(plugin, client, names);
    if (lease) {
        list_append(&plugin->leases->connected, &lease->by_use, lease);
    }
    client->lease = lease;
    return lease;
}

static struct lease *find_offline_lease(struct leases *leases, struct client_names names) {
    /* The retained messages of a sender mostly follow each other. */
    struct lease *last = list_last(&leases->offline);
    if (last && !compare_names(&last->names, &names)) {
        return last;
    }
    struct lease **found = tfind(&names, &leases->offline_by_names, compare_names);
    return found ? *found : NULL;
}

/* Finds or creates the lease of a client without a connection. It can free other such leases. */
struct lease *offline_lease(struct plugin *plugin, struct client_names names) {
    struct leases *leases = plugin->leases;
    while (leases->offline_bytes > MAX_OFFLINE_BYTES) {
        free_lease(plugin, list_first(&leases->offline));
    }
    struct lease *lease = find_offline_lease(leases, names);
    if (lease && !strcmp(lease->names.address, names.address)) {
        list_remove(&lease->by_use);
        list_append(&leases->offline, &lease->by_use, lease);
        return lease;
    }
    free_lease(plugin, lease);
    lease = new_lease(plugin, NULL, names);
    if (!lease || !tsearch(lease, &leases->offline_by_names, compare_names)) {
        free(lease);
        return NULL;
    }
    list_append(&leases->offline, &lease->by_use, lease);
    leases->offline_bytes += lease->bytes;
    return lease;
}

/* Fetches a lease in the background, because Mosquitto can ask about thousands of such clients at once. Returns NULL if
 * there can be none. */
struct lease *prepare_offline_lease(struct plugin *plugin, struct client_names names) {
    struct lease *lease = plugin->has_ticks ? offline_lease(plugin, names) : NULL;
    if (!lease) {
        return NULL;
    }
    lease->used_at = now_ms();
    lease->is_kept = true;
    if (!lease->list && lease->refresh_at == NEVER) {
        lease->refresh_at = 0;
        want_lease(plugin->leases, lease);
    }
    return lease;
}

/* The list of a connection that ends decides about its will and its session, until a node has sent the list for its
 * names. */
void hand_over_lease(struct plugin *plugin, const struct lease *of_connection, bool keeps_session) {
    struct leases *leases = plugin->leases;
    if (!of_connection->list || !plugin->has_ticks) {
        return;
    }
    struct lease *lease = offline_lease(plugin, of_connection->names);
    if (!lease) {
        return;
    }
    of_connection->list->users++;
    replace_list(leases, lease, of_connection->list);
    strcpy(lease->epoch, of_connection->epoch);
    lease->revision = of_connection->revision;
    lease->confirmed_at = last_confirmation(leases, of_connection);
    lease->expires_at = of_connection->expires_at;
    lease->used_at = now_ms();
    lease->sources = SOURCES_ANSWER;
    lease->is_complete = of_connection->is_complete;
    lease->is_guess = of_connection->is_guess;
    lease->must_log_in = of_connection->must_log_in;
    lease->is_renewed = false;
    lease->is_kept = keeps_session;
    lease->refresh_at = 0;
}

/* Reading leases */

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

/* Returns false if the lease has no room for all buckets. */
static bool read_buckets(struct lease *lease, const cJSON *fields) {
    const cJSON *bucket;
    lease->bucket_count = 0;
    cJSON_ArrayForEach(bucket, cJSON_GetObjectItemCaseSensitive(fields, "buckets")) {
        if (lease->bucket_count == MAX_LEASE_BUCKETS) {
            return false;
        }
        lease->buckets[lease->bucket_count++] = (uint16_t)bucket->valueint;
    }
    return true;
}

/* Whether the polls have reported no change that concerns the lease in a response. */
bool is_lease_untouched(const struct leases *leases, const cJSON *fields) {
    const cJSON *revision = cJSON_GetObjectItemCaseSensitive(fields, "revision");
    const char *epoch = text_of(fields, "epoch");
    struct lease lease = {0};
    if (!cJSON_IsNumber(revision) || strlen(epoch) >= EPOCH_BYTES || !read_buckets(&lease, fields)) {
        return false;
    }
    lease.revision = revision->valuedouble;
    strcpy(lease.epoch, epoch);
    return !can_lack_change(leases, &lease);
}

/* Whether a response comes from a node that lags behind the present list. Such a node must not bring earlier rights
 * back. */
bool is_older_lease(const struct lease *lease, const cJSON *fields) {
    const cJSON *revision = cJSON_GetObjectItemCaseSensitive(fields, "revision");
    if (!lease || !lease->list || !cJSON_IsNumber(revision)) {
        return false;
    }
    return revision->valuedouble < lease->revision && !strcmp(text_of(fields, "epoch"), lease->epoch);
}

static enum source_state read_source_state(const cJSON *fields) {
    const char *state = text_of(fields, "missing_source");
    if (!*state) {
        return SOURCES_ANSWER;
    }
    return strcmp(state, "late") ? SOURCE_HAS_FAILED : SOURCE_IS_LATE;
}

/* A list that denies everything would lose the messages for a session whose client only has to log in again. So the
 * present list stays until the next tick has disconnected the client. */
static void end_login(struct plugin *plugin, struct lease *lease) {
    /* An expiry does that by itself, and sends the will. */
    if (now_ms() >= lease->client->expires_at - EXPIRY_MARGIN_MS) {
        return;
    }
    lease->must_log_in = true;
    disconnect_soon(plugin, lease->client, LOGIN_ENDED);
}

/* The list of a login that expires also decides about the deliveries until the disconnect. */
static int64_t read_end(const struct lease *lease, const cJSON *fields, int64_t asked_at) {
    int64_t end = asked_at + millis_in(fields, "expires_in_ms", (int64_t)MAX_MILLIS);
    int64_t login_end = lease->client ? lease->client->expires_at : NEVER;
    return end >= login_end - EXPIRY_MARGIN_MS ? login_end + EXPIRY_MARGIN_MS : end;
}

/* Takes the lease from a node's response, if that has one. */
void read_lease(struct plugin *plugin, struct lease *lease, const cJSON *fields, int64_t asked_at) {
    struct leases *leases = plugin->leases;
    const cJSON *revision = cJSON_GetObjectItemCaseSensitive(fields, "revision");
    const char *epoch = text_of(fields, "epoch");
    if (!lease || !cJSON_IsNumber(revision) || strlen(epoch) >= EPOCH_BYTES) {
        return;
    }
    if (is_older_lease(lease, fields)) {
        return;
    }
    if (lease->client && plugin->has_ticks && has_flag(fields, "must_log_in")) {
        end_login(plugin, lease);
        return;
    }
    lease->sources = read_source_state(fields);
    leases->has_missing_source |= lease->sources != SOURCES_ANSWER;
    /* A list without the rules of a source decides less than the present one. */
    if (lease->sources != SOURCES_ANSWER && lease->is_complete && asked_at < list_end(plugin, lease)) {
        lease->refresh_at = 0;
        return;
    }

    replace_list(leases, lease, share_list(leases, text_of(fields, "list")));
    strcpy(lease->epoch, epoch);
    lease->revision = revision->valuedouble;
    lease->confirmed_at = asked_at;
    lease->is_complete = lease->sources == SOURCES_ANSWER;
    lease->is_guess = has_flag(fields, "is_guess");
    lease->must_log_in = has_flag(fields, "must_log_in");
    lease->needs_lookup = has_flag(fields, "needs_lookup");
    lease->expires_at = read_end(lease, fields, asked_at);
    int64_t renewable_ms = read_buckets(lease, fields) ? millis_in(fields, "renewable_ms", 0) : 0;
    lease->renewable_until = asked_at + renewable_ms;
    lease->is_renewed = !can_lack_change(leases, lease);
    if (!lease->is_renewed || !lease->is_complete) {
        lease->refresh_at = 0;
    } else if (renewable_ms) {
        lease->refresh_at = asked_at + renewable_ms * 3 / 4;
    } else {
        lease->refresh_at = NEVER;
    }
}

/* Takes the lease of an allowed login. */
void begin_lease(struct plugin *plugin, struct client *client, const cJSON *response) {
    struct client_names names = {
        .username = text_of(client->names, "username"),
        .id = client->id,
        .address = text_of(client->names, "peer_host"),
    };
    free_lease(plugin, client->lease);
    const cJSON *fields = cJSON_GetObjectItemCaseSensitive(response, "lease");
    read_lease(plugin, lease_of_client(plugin, client, names), fields, time_of_response(response));

    /* The nodes now take these names for this login, whose token can have other rules than the last one. */
    free_lease(plugin, find_offline_lease(plugin->leases, names));
    names.address = "";
    struct lease *as_sender = find_offline_lease(plugin->leases, names);
    if (!as_sender) {
        return;
    }
    free_lease(plugin, as_sender);
    prepare_offline_lease(plugin, names);
}

/* Start and stop */

bool start_leases(struct plugin *plugin) {
    struct leases *leases = calloc(1, sizeof *leases);
    plugin->leases = leases;
    if (!leases) {
        return false;
    }
    list_init(&leases->connected);
    list_init(&leases->offline);
    list_init(&leases->wanted);
    return true;
}

/* Call it before the clients are freed. */
void free_leases(struct plugin *plugin) {
    struct leases *leases = plugin->leases;
    if (!leases) {
        return;
    }
    while (list_first(&leases->connected)) {
        free_lease(plugin, list_first(&leases->connected));
    }
    while (list_first(&leases->offline)) {
        free_lease(plugin, list_first(&leases->offline));
    }
    free(leases);
}
