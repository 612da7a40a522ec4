/* Leases: the lists with which the plugin decides about messages, and how long each may be used.
 *
 * A list counts for `cache_ms` after a node has confirmed it. Each poll for revocations confirms all lists that no
 * change has touched. */

#ifndef PORTCULLIS_LEASES_H
#define PORTCULLIS_LEASES_H

#include "plugin.h"

/* The nodes report changes by the buckets of names. */
#define BUCKETS 65536
/* A lease that depends on more names is not renewed. */
#define MAX_LEASE_BUCKETS 12
#define MAX_LEASE_BATCH 250
#define EPOCH_BYTES 40
/* So many different denied topics of a client go to a node without a pause between them. */
#define MAX_FIRST_REPORTS 4

/* Clients with equal rules share their list. */
struct topic_list {
    char *text;
    size_t bytes;
    long users;
};

/* What the last response has said about the rule sources of a client. */
enum source_state {
    SOURCES_ANSWER,
    SOURCE_IS_LATE,
    SOURCE_HAS_FAILED
};

struct lease {
    struct client_names names;
    /* NULL if Mosquitto asks about a client that has no connection. The lease is then found by its names. */
    struct client *client;
    /* NULL until a node has sent one. */
    struct topic_list *list;
    /* Whether the polls confirm the list. They do so until `renewable_until`. */
    bool is_renewed;
    int64_t renewable_until;
    int64_t confirmed_at;
    int64_t expires_at;
    int64_t used_at;
    /* A new list costs the node a lookup at a rule source. */
    bool needs_lookup;
    enum source_state sources;
    /* Whether the list has the rules of all sources that can be listed. */
    bool is_complete;
    /* The node does not know the client's login, so the list can deny what its token allows. */
    bool is_guess;
    /* The login has ended. The list still decides about deliveries, but about none of the client's own messages. */
    bool must_log_in;
    /* From this time on, the lease is fetched again in the background. */
    int64_t refresh_at;
    /* From this time on, the next denial goes to a node. */
    int64_t next_report;
    /* The hashes of the first denied topics that have gone to a node. */
    uint32_t first_reports[MAX_FIRST_REPORTS];
    int first_report_count;
    /* The state that the list comes from. Revisions of different epochs cannot be compared. */
    double revision;
    char epoch[EPOCH_BYTES];
    uint16_t buckets[MAX_LEASE_BUCKETS];
    int bucket_count;
    /* Without this flag, an offline lease serves only a will, and the next sweep frees it. */
    bool is_kept;
    /* The place of the lease in the request in flight, or NULL. */
    struct lease **batch_slot;
    struct list_node by_use;
    struct list_node among_wanted;
    /* The size of this record with the text of its names, which follows it. */
    size_t bytes;
    char text[];
};

struct leases {
    struct list connected;
    /* The least recently used lease comes first. */
    struct list offline;
    size_t offline_bytes;
    /* Trees of struct lease and of struct topic_list. */
    void *offline_by_names;
    void *lists;
    struct list wanted;
    struct lease *batch[MAX_LEASE_BATCH];
    int batch_length;
    /* What the polls have reported. A list from before one of these revisions can lack a change. */
    char epoch[EPOCH_BYTES];
    double all_changed_at;
    double changed_at[BUCKETS];
    /* When the last poll was sent that has reported all changes. */
    int64_t renewed_at;
    int64_t next_sweep;
    /* When the plugin has last looked for lists that are about to end, and since when it has done so without a gap. */
    int64_t last_watch;
    int64_t watching_since;
    /* False only if no connected client lacks the rules of a source. */
    bool has_missing_source;
};

/* leases.c */
bool start_leases(struct plugin *plugin);
struct lease *lease_of_client(struct plugin *plugin, struct client *client, struct client_names names);
struct lease *offline_lease(struct plugin *plugin, struct client_names names);
struct lease *prepare_offline_lease(struct plugin *plugin, struct client_names names);
void begin_lease(struct plugin *plugin, struct client *client, const cJSON *response);
void hand_over_lease(struct plugin *plugin, const struct lease *of_connection, bool keeps_session);
int64_t millis_in(const cJSON *fields, const char *name, int64_t otherwise);
bool is_lease_untouched(const struct leases *leases, const cJSON *fields);
bool is_older_lease(const struct lease *lease, const cJSON *fields);
void read_lease(struct plugin *plugin, struct lease *lease, const cJSON *fields, int64_t asked_at);
void free_lease(struct plugin *plugin, struct lease *lease);
void free_leases(struct plugin *plugin);

/* renewals.c */
int64_t last_confirmation(const struct leases *leases, const struct lease *lease);
bool is_list_fresh(const struct plugin *plugin, const struct lease *lease, int64_t now);
int64_t list_end(const struct plugin *plugin, const struct lease *lease);
void watch_list_ends(struct plugin *plugin, int64_t now);
void want_lease(struct leases *leases, struct lease *lease);
bool can_lack_change(const struct leases *leases, const struct lease *lease);
void renew_leases(struct plugin *plugin, const cJSON *response, double seen_revision, int64_t asked_at);
bool needs_lease_batch(const struct leases *leases);
void begin_lease_batch(struct plugin *plugin, cJSON *request);
void end_lease_batch(struct plugin *plugin, const cJSON *response, int64_t asked_at);

#endif
