/* A lease is all that the plugin may decide about a login by itself: its topics, and its readmission. It outlasts its
 * connection. terms.h says what it allows at a given time. */

#ifndef PORTCULLIS_LEASES_H
#define PORTCULLIS_LEASES_H

#include "plugin.h"
#include "terms.h"

/* The nodes report changes by the buckets of names. */
#define BUCKETS 65536
/* A lease that depends on more names is not renewed. */
#define MAX_LEASE_BUCKETS 12
#define MAX_LEASE_BATCH 250
#define EPOCH_BYTES 40
#define DIGEST_BYTES 40
/* So many different denied topics of a client go to a node without a pause between them. */
#define MAX_FIRST_REPORTS 4

/* Clients with equal rules share their list. */
struct topic_list {
    const char *messages;
    /* Empty from a node before 0.5.0. */
    const char *subscriptions;
    size_t bytes;
    long users;
    /* Those of them without a connection. */
    long offline_users;
};

/* The state of the cluster that a list comes from. Revisions of different epochs cannot be compared. */
struct lease_origin {
    double revision;
    char epoch[EPOCH_BYTES];
    uint16_t buckets[MAX_LEASE_BUCKETS];
    int bucket_count;
    /* Stands for the client's rules without the answers of its sources. It is empty for a client without sources. */
    char rules_digest[DIGEST_BYTES];
    /* The revision from which these rules are known to be the same. */
    double rules_revision;
    /* A new list costs the node a lookup at a rule source. */
    bool needs_lookup;
};

struct readmission {
    /* The nodes count and renew the readmission by this text. It is NULL if there is none. */
    char *note;
    /* A keyed hash of the request that the device must repeat. */
    unsigned char request[SHA256_DIGEST_LENGTH];
    int64_t login_ends_at;
};

struct lease {
    struct client_names names;
    /* NULL without a connection. The lease is then found by its names. */
    struct client *client;
    /* NULL until a node has sent one with the rules of all sources. */
    struct topic_list *list;
    struct lease_terms terms;
    int64_t used_at;
    /* The number of the login as in struct client, and its session with the ticket. They are 0 and empty if the plugin
     * has not seen it. */
    uint64_t login;
    const char *session;
    struct lease_origin origin;
    struct readmission readmission;
    /* The last response has lacked the rules of a source. */
    bool lacks_source;
    /* From this time on, the lease is fetched again in the background. */
    int64_t refresh_at;
    /* From this time on, the next denial goes to a node. */
    int64_t next_report;
    /* The hashes of the first denied topics that have gone to a node. */
    uint32_t first_reports[MAX_FIRST_REPORTS];
    int first_report_count;
    /* An offline session or a retained message needs the lease. */
    bool is_kept;
    /* The nodes were told that they can forget the login. */
    bool is_dormant;
    /* The place of the lease in the request in flight, or NULL. */
    struct lease **batch_slot;
    struct list_node by_use;
    struct list_node among_wanted;
    /* Its part of `offline_bytes`, without its list. */
    size_t bytes;
    char text[];
};

struct leases {
    struct common_terms common;
    struct list connected;
    /* The least recently used lease comes first. */
    struct list offline;
    size_t offline_bytes;
    /* Two trees of struct lease, and one of struct topic_list. A client ID has at most one readmission. */
    void *offline_by_names;
    void *readmitting_by_id;
    void *lists;
    struct list wanted;
    struct lease *batch[MAX_LEASE_BATCH];
    int batch_length;
    /* What the polls have reported. A list from before one of these revisions can lack a change. */
    char epoch[EPOCH_BYTES];
    double all_changed_at;
    double changed_at[BUCKETS];
    int64_t next_sweep;
    /* When the plugin has last looked for lists that are about to end, and since when it has done so without a gap. */
    int64_t last_watch;
    int64_t watching_since;
    /* The polls have failed, and the lists that they have missed may not be renewed before this time. */
    int64_t recovers_at;
    /* False only if no connected client lacks the rules of a source. */
    bool has_missing_source;
};

/* leases.c */
bool start_leases(struct plugin *plugin);
void set_list(struct leases *leases, struct lease *lease, const char *messages, const char *subscriptions);
struct lease *find_readmitting_lease(const struct leases *leases, const char *id);
void set_readmission(struct leases *leases, struct lease *lease, const char *note, int64_t until);
void end_readmission(struct leases *leases, struct lease *lease);
struct lease *lease_of_client(struct plugin *plugin, struct client *client, struct client_names names);
struct lease *offline_lease(struct plugin *plugin, struct client_names names);
struct lease *prepare_offline_lease(struct plugin *plugin, struct client_names names);
struct lease *begin_lease(struct plugin *plugin, struct client *client, bool is_readmission);
void take_lease_offline(struct plugin *plugin, struct lease *lease, bool keeps_session);
void want_lease(struct leases *leases, struct lease *lease);
bool can_lack_change(const struct leases *leases, const struct lease *lease);
void touch_lease(const struct leases *leases, struct lease *lease);
void free_lease(struct plugin *plugin, struct lease *lease);
void free_leases(struct plugin *plugin);

/* lease_responses.c */
int64_t millis_in(const cJSON *fields, const char *name, int64_t otherwise);
bool is_older_lease(const struct lease *lease, const cJSON *fields);
void read_lease(struct plugin *plugin, struct lease *lease, const cJSON *fields, int64_t asked_at);
void read_lease_of_login(struct plugin *plugin, struct lease *lease, const struct login_answer *answer);

/* renewals.c */
void watch_list_ends(struct plugin *plugin, int64_t now);
void renew_leases(struct plugin *plugin, const cJSON *response, double seen_revision, int64_t asked_at);
bool needs_lease_batch(const struct leases *leases);
void begin_lease_batch(struct plugin *plugin, cJSON *request);
void end_lease_batch(struct plugin *plugin, const cJSON *response, int64_t asked_at);

#endif
