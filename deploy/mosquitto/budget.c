/* Limits how much of each second the broker's only thread waits for logins, and for rule sources. */

#include "plugin.h"

/* This much of a decided login is not charged. A hash of `password_file` can take as long. */
#define FREE_LOGIN_US 1000
/* A question about a topic that takes longer has waited for a slow source. */
#define FREE_TOPIC_US 10000
/* New clients may not use this part of the budget. Half of it is kept for those whose answer is ready. */
#define RESERVE_US 50000
/* An undecided delivery loses its message, so deliveries may overdraw the budget of the sources by this much. */
#define DELIVERY_CREDIT_US 1000000

static int64_t login_capacity(const struct plugin *plugin) {
    return plugin->options.timeout_ms * 1000 + RESERVE_US;
}

static int64_t source_capacity(const struct plugin *plugin) {
    return plugin->options.timeout_ms * 1000;
}

void start_budget(struct plugin *plugin) {
    plugin->budget = (struct budget){
        .logins_us = login_capacity(plugin),
        .sources_us = source_capacity(plugin),
        .refilled_at_us = now_us(),
    };
}

static void refill(struct plugin *plugin) {
    struct budget *budget = &plugin->budget;
    int64_t now = now_us();
    int64_t elapsed = now - budget->refilled_at_us;
    budget->refilled_at_us = now;

    int64_t income = elapsed * plugin->options.login_ms_per_second / 1000;
    int64_t repayment = least(budget->debt_us, income / 2);
    budget->debt_us -= repayment;
    budget->logins_us = least(login_capacity(plugin), budget->logins_us + income - repayment);
    int64_t source_income = elapsed * plugin->options.source_ms_per_second / 1000;
    budget->sources_us = least(source_capacity(plugin), budget->sources_us + source_income);
}

static int64_t reserve_before(enum priority priority) {
    if (priority == NEW_CLIENT) {
        return RESERVE_US;
    }
    return priority == KNOWN_CLIENT ? RESERVE_US / 2 : 0;
}

/* How long the broker may wait for a login that begins now.
 *
 * In a series of slow logins, each gets half of what is left. So a quick login between them still has time. No slow one
 * would ever end in such a time, so now and then one gets the whole timeout on credit. */
struct login_wait allow_login_wait(struct plugin *plugin, enum priority priority, bool may_borrow) {
    struct budget *budget = &plugin->budget;
    refill(plugin);
    long timeout_ms = plugin->options.timeout_ms;
    if (budget->logins_us == login_capacity(plugin)) {
        return (struct login_wait){.ms = timeout_ms};
    }
    if (may_borrow && !budget->debt_us && budget->refilled_at_us >= budget->next_whole_wait_us) {
        return (struct login_wait){.ms = timeout_ms, .is_on_credit = true};
    }
    return (struct login_wait){.ms = least(timeout_ms, (budget->logins_us - reserve_before(priority)) / 2 / 1000)};
}

void charge_login_wait(struct plugin *plugin, struct login_wait wait, int64_t waited_us, bool is_decided) {
    struct budget *budget = &plugin->budget;
    int64_t cost = greatest(0, waited_us - (is_decided ? FREE_LOGIN_US : 0));
    if (wait.is_on_credit) {
        budget->debt_us += cost;
    } else {
        budget->logins_us -= cost;
    }
    /* Two whole waits never follow each other at once. */
    if (wait.ms == plugin->options.timeout_ms) {
        budget->next_whole_wait_us = now_us() + cost * 1000 / plugin->options.login_ms_per_second;
    }
}

/* Otherwise the node answers only from its cache, and asks the source in the background. */
bool may_wait_for_source(struct plugin *plugin, bool is_delivery) {
    refill(plugin);
    return plugin->budget.sources_us > (is_delivery ? -DELIVERY_CREDIT_US : 0);
}

void charge_source_wait(struct plugin *plugin, int64_t waited_us) {
    int64_t cost = greatest(0, waited_us - FREE_TOPIC_US);
    plugin->budget.sources_us =
        greatest(-DELIVERY_CREDIT_US - source_capacity(plugin), plugin->budget.sources_us - cost);
}
