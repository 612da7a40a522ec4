/* Keeps the leases of connections, of offline sessions and of the senders of retained messages. */

#include "leases.h"

/* Mosquitto does not report the end of every session. Beyond this size, the least recently used offline leases are
 * dropped. One takes about 800 bytes and its list. */
#define MAX_OFFLINE_BYTES (192 << 20)

static size_t bytes_with_texts(struct client_names names, const char *session) {
    return sizeof(struct lease) + strlen(names.username) + strlen(names.id) + strlen(names.address) + strlen(session)
        + 4;
}

static void measure(struct leases *leases, struct lease *lease) {
    if (lease->client) {
        return;
    }
    leases->offline_bytes -= lease->bytes;
    lease->bytes = bytes_with_texts(lease->names, lease->session);
    lease->bytes += lease->readmission.note ? strlen(lease->readmission.note) : 0;
    leases->offline_bytes += lease->bytes;
}

/* Lists */

static int compare_lists(const void *one, const void *other) {
    const struct topic_list *a = one;
    const struct topic_list *b = other;
    int order = strcmp(a->messages, b->messages);
    return order ? order : strcmp(a->subscriptions, b->subscriptions);
}

/* Returns NULL if memory is short. */
static struct topic_list *share_list(struct leases *leases, const char *messages, const char *subscriptions) {
    size_t bytes = sizeof(struct topic_list) + strlen(messages) + strlen(subscriptions) + 2;
    struct topic_list *list = malloc(bytes);
    if (!list) {
        return NULL;
    }
    char *first = (char *)(list + 1);
    char *second = stpcpy(first, messages) + 1;
    *list = (struct topic_list){.messages = first, .subscriptions = strcpy(second, subscriptions), .bytes = bytes};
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

/* A list counts once, however many offline leases share it. `list` can be NULL. */
static void add_offline_user(struct leases *leases, struct topic_list *list) {
    if (list && !list->offline_users++) {
        leases->offline_bytes += list->bytes;
    }
}

static void remove_offline_user(struct leases *leases, struct topic_list *list) {
    if (list && !--list->offline_users) {
        leases->offline_bytes -= list->bytes;
    }
}

/* Removes the list if the texts are NULL. */
void set_list(struct leases *leases, struct lease *lease, const char *messages, const char *subscriptions) {
    struct topic_list *old = lease->list;
    lease->list = messages ? share_list(leases, messages, subscriptions) : NULL;
    if (!lease->client) {
        add_offline_user(leases, lease->list);
        remove_offline_user(leases, old);
    }
    if (old && !--old->users) {
        tdelete(old, &leases->lists, compare_lists);
        free(old);
    }
}

/* Readmissions */

static int compare_ids(const void *one, const void *other) {
    return strcmp(((const struct client_names *)one)->id, ((const struct client_names *)other)->id);
}

struct lease *find_readmitting_lease(const struct leases *leases, const char *id) {
    struct lease **found = tfind(&(struct client_names){.id = id}, &leases->readmitting_by_id, compare_ids);
    return found ? *found : NULL;
}

static void clear_readmission(struct leases *leases, struct lease *lease) {
    free(lease->readmission.note);
    lease->readmission.note = NULL;
    lease->terms.readmits_until = 0;
    measure(leases, lease);
}

/* `lease` can be NULL. */
void end_readmission(struct leases *leases, struct lease *lease) {
    if (lease && lease->readmission.note) {
        tdelete(lease, &leases->readmitting_by_id, compare_ids);
        clear_readmission(leases, lease);
    }
}

/* Replaces the readmission of the lease's client ID. */
void set_readmission(struct leases *leases, struct lease *lease, const char *note, int64_t until) {
    char *copy = strdup(note);
    struct lease **stored = copy ? tsearch(lease, &leases->readmitting_by_id, compare_ids) : NULL;
    if (!stored) {
        free(copy);
        end_readmission(leases, lease);
        return;
    }
    clear_readmission(leases, *stored);
    *stored = lease;
    lease->readmission.note = copy;
    lease->terms.readmits_until = until;
    measure(leases, lease);
}

/* Changes */

bool can_lack_change(const struct leases *leases, const struct lease *lease) {
    const struct lease_origin *origin = &lease->origin;
    if (origin->revision < leases->all_changed_at || strcmp(origin->epoch, leases->epoch)) {
        return true;
    }
    for (int i = 0; i < origin->bucket_count; i++) {
        if (origin->revision < leases->changed_at[origin->buckets[i]]) {
            return true;
        }
    }
    return false;
}

/* The polls no longer confirm the list, and fetch a new one. */
void touch_lease(const struct leases *leases, struct lease *lease) {
    lease->terms.confirmed_at = last_confirmation(&leases->common, &lease->terms);
    lease->terms.is_touched = true;
    lease->refresh_at = 0;
}

/* Leases that only have a readmission can be many, so those that decide about messages come first. */
void want_lease(struct leases *leases, struct lease *lease) {
    if (is_listed(&lease->among_wanted) || lease->batch_slot) {
        return;
    }
    if (lease->client || lease->is_kept) {
        list_prepend(&leases->wanted, &lease->among_wanted, lease);
    } else {
        list_append(&leases->wanted, &lease->among_wanted, lease);
    }
}

static void cancel_fetch(struct lease *lease) {
    list_remove(&lease->among_wanted);
    if (lease->batch_slot) {
        *lease->batch_slot = NULL;
        lease->batch_slot = NULL;
    }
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
    const char *session = client ? text_of(client->names, "session") : "";
    struct lease *lease = malloc(bytes_with_texts(names, session));
    if (!lease) {
        return NULL;
    }
    *lease = (struct lease
    ){.client = client, .login = client ? client->login : 0, .used_at = coarse_now_ms(), .refresh_at = NEVER};
    char *id = stpcpy(lease->text, names.username) + 1;
    char *address = stpcpy(id, names.id) + 1;
    lease->session = strcpy(stpcpy(address, names.address) + 1, session);
    lease->names = (struct client_names){.username = lease->text, .id = id, .address = address};
    return lease;
}

void free_lease(struct plugin *plugin, struct lease *lease) {
    struct leases *leases = plugin->leases;
    if (!lease) {
        return;
    }
    set_list(leases, lease, NULL, NULL);
    end_readmission(leases, lease);
    cancel_fetch(lease);
    list_remove(&lease->by_use);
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

/* No offline lease may have the same names. It can free others. If memory is short, it frees this one and returns NULL.
 */
static struct lease *add_offline_lease(struct plugin *plugin, struct lease *lease) {
    struct leases *leases = plugin->leases;
    while (leases->offline_bytes > MAX_OFFLINE_BYTES) {
        free_lease(plugin, list_first(&leases->offline));
    }
    if (!lease || !tsearch(lease, &leases->offline_by_names, compare_names)) {
        free_lease(plugin, lease);
        return NULL;
    }
    list_append(&leases->offline, &lease->by_use, lease);
    measure(leases, lease);
    return lease;
}

/* Finds or creates the lease of a client without a connection. It can free other such leases. */
struct lease *offline_lease(struct plugin *plugin, struct client_names names) {
    struct leases *leases = plugin->leases;
    struct lease *lease = find_offline_lease(leases, names);
    if (lease && !strcmp(lease->names.address, names.address)) {
        list_remove(&lease->by_use);
        list_append(&leases->offline, &lease->by_use, lease);
        return lease;
    }
    free_lease(plugin, lease);
    return add_offline_lease(plugin, new_lease(plugin, NULL, names));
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

/* The lease of a connection that ends decides about its will, its session and its return. */
void take_lease_offline(struct plugin *plugin, struct lease *lease, bool keeps_session) {
    struct lease *namesake = find_offline_lease(plugin->leases, lease->names);
    /* Mosquitto can report the end of a replaced WebSocket after that of its successor. */
    if (!plugin->has_ticks || (namesake && namesake->login > lease->login)) {
        return;
    }
    free_lease(plugin, namesake);
    cancel_fetch(lease);
    list_remove(&lease->by_use);
    lease->client->lease = NULL;
    lease->client = NULL;
    add_offline_user(plugin->leases, lease->list);
    lease->used_at = coarse_now_ms();
    lease->is_kept = keeps_session;
    /* The list of a session outlasts the end of its login. */
    if (!lease->readmission.note) {
        lease->refresh_at = 0;
    }
    add_offline_lease(plugin, lease);
}

/* The earlier lease keeps its list, because its connection can still be open and have a will. */
static void continue_lease(struct leases *leases, struct lease *lease, struct lease *earlier) {
    lease->list = earlier->list;
    lease->list->users++;
    lease->terms = earlier->terms;
    lease->terms.readmits_until = 0;
    lease->origin = earlier->origin;
    /* A node that has forgotten the login takes it from the ticket when it renews the lease. */
    lease->refresh_at = earlier->is_dormant ? 0 : earlier->refresh_at;
    lease->readmission = earlier->readmission;
    lease->readmission.note = NULL;
    set_readmission(leases, lease, earlier->readmission.note, earlier->terms.readmits_until);
}

/* Creates the lease of an allowed login. Returns NULL if there can be none. */
struct lease *begin_lease(struct plugin *plugin, struct client *client, bool is_readmission) {
    struct leases *leases = plugin->leases;
    struct client_names names = {
        .username = text_of(client->names, "username"),
        .id = client->id,
        .address = text_of(client->names, "peer_host"),
    };
    free_lease(plugin, client->lease);
    struct lease *lease = lease_of_client(plugin, client, names);
    struct lease *earlier = is_readmission ? find_readmitting_lease(leases, client->id) : NULL;
    if (lease && earlier) {
        continue_lease(leases, lease, earlier);
        plugin->nodes.first_list_end = least(plugin->nodes.first_list_end, list_end(&leases->common, &lease->terms));
    }
    free_lease(plugin, find_offline_lease(leases, names));

    /* The nodes now take these names for this login, whose token can have other rules than the last one. */
    names.address = "";
    struct lease *as_sender = is_readmission ? NULL : find_offline_lease(leases, names);
    if (as_sender) {
        free_lease(plugin, as_sender);
        prepare_offline_lease(plugin, names);
    }
    return lease;
}

/* Start and stop */

bool start_leases(struct plugin *plugin) {
    struct leases *leases = calloc(1, sizeof *leases);
    plugin->leases = leases;
    if (!leases) {
        return false;
    }
    leases->common.cache_ms = plugin->options.cache_ms;
    leases->common.stale_ms = plugin->options.stale_ms;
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
