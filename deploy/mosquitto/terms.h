/* What a lease allows now. This file knows neither Mosquitto nor the nodes. README.md has its cases as a table. */

#ifndef PORTCULLIS_TERMS_H
#define PORTCULLIS_TERMS_H

#include <stdbool.h>
#include <stdint.h>

/* The terms of one lease. All times are milliseconds of the monotonic clock. */
struct lease_terms {
    /* When a node has sent the list. Each poll confirms it again, until `renewable_until` or until it is touched. */
    int64_t confirmed_at;
    int64_t renewable_until;
    /* The end of the user or the token; 0 without a list. */
    int64_t expires_at;
    /* 0 without a readmission. */
    int64_t readmits_until;
    /* A poll has reported a change that can concern the client. */
    bool is_touched;
    /* The node does not know the client's next login, which can allow what the list denies. */
    bool is_guess;
    bool must_log_in;
    /* The session has queued a message, or a node should replace the weak hash of the user. */
    bool prefers_node;
};

/* The terms that all leases share. */
struct common_terms {
    int64_t cache_ms;
    int64_t stale_ms;
    /* When the last poll was sent that has reported all changes. */
    int64_t renewed_at;
    /* That poll allows readmissions until the first time, and during an outage until the second. */
    int64_t window_end;
    int64_t outage_window_end;
};

enum lease_use {
    /* A message of the client, or its will. */
    TO_PUBLISH,
    TO_SUBSCRIBE,
    /* A message for the connected client, or one that it has retained. */
    TO_DELIVER,
    /* A message for its offline session. */
    TO_QUEUE,
    TO_READMIT
};

/* When a verdict of the lease counts. */
enum weight {
    NOT_AT_ALL,
    /* It counts only if no node can decide. */
    IN_OUTAGE,
    AT_ONCE
};

struct lease_power {
    enum weight allows;
    enum weight denies;
};

int64_t last_confirmation(const struct common_terms *common, const struct lease_terms *terms);
int64_t list_end(const struct common_terms *common, const struct lease_terms *terms);
struct lease_power power_of_lease(
    const struct common_terms *common, const struct lease_terms *terms, enum lease_use use, int64_t now
);

#endif
