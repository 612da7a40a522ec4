/* Says what a lease allows now. */

#include "terms.h"

/* A list is current while the polls confirm it. This time covers one that fails. */
#define CURRENT_MS 2000
/* During an outage, a device is admitted only if its list lasts this much longer. */
#define MIN_LIST_MS 2000

int64_t last_confirmation(const struct common_terms *common, const struct lease_terms *terms) {
    int64_t renewed_at = common->renewed_at < terms->renewable_until ? common->renewed_at : terms->renewable_until;
    return terms->is_touched || renewed_at < terms->confirmed_at ? terms->confirmed_at : renewed_at;
}

/* From this time on, the lease decides nothing. */
int64_t list_end(const struct common_terms *common, const struct lease_terms *terms) {
    int64_t end = last_confirmation(common, terms) + common->cache_ms + common->stale_ms;
    return end < terms->expires_at ? end : terms->expires_at;
}

static enum weight weight_of_readmission(
    const struct common_terms *common, const struct lease_terms *terms, int64_t now
) {
    if (terms->is_touched || terms->must_log_in || now >= terms->readmits_until) {
        return NOT_AT_ALL;
    }
    if (now < common->window_end && now < terms->renewable_until && !terms->prefers_node) {
        return AT_ONCE;
    }
    return now < common->outage_window_end && now + MIN_LIST_MS < list_end(common, terms) ? IN_OUTAGE : NOT_AT_ALL;
}

struct lease_power power_of_lease(
    const struct common_terms *common, const struct lease_terms *terms, enum lease_use use, int64_t now
) {
    const struct lease_power none = {NOT_AT_ALL, NOT_AT_ALL};
    bool is_own_request = use == TO_PUBLISH || use == TO_SUBSCRIBE;
    if (now >= list_end(common, terms) || (is_own_request && terms->must_log_in)) {
        return none;
    }
    int64_t age_ms = now - last_confirmation(common, terms);
    bool is_fresh = age_ms < common->cache_ms;
    /* The change that has touched a list can have given a right. */
    struct lease_power as_last_resort = {IN_OUTAGE, terms->is_touched ? NOT_AT_ALL : IN_OUTAGE};
    switch (use) {
        case TO_PUBLISH:
        case TO_DELIVER:
            return is_fresh ? (struct lease_power){AT_ONCE, AT_ONCE} : as_last_resort;
        case TO_SUBSCRIBE:
            return as_last_resort;
        case TO_QUEUE: {
            /* The next login checks the queue, so a doubt costs nothing but memory. */
            bool is_current = is_fresh && age_ms < CURRENT_MS && now < terms->renewable_until && !terms->is_touched;
            bool is_certain = is_current && !terms->is_guess && !terms->must_log_in;
            return (struct lease_power){AT_ONCE, is_certain ? AT_ONCE : NOT_AT_ALL};
        }
        case TO_READMIT:
            return (struct lease_power){weight_of_readmission(common, terms, now), NOT_AT_ALL};
    }
    return none;
}
