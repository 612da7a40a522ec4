/* Prints the rows of the table in the README of the Mosquitto plugin, from an example of each case. */

#include <stdio.h>

#include "../../deploy/mosquitto/terms.h"

/* The last poll was sent at this time, long after the list has come. */
#define POLL 100000
#define LATER 9000000

static const struct common_terms COMMON = {
    .cache_ms = 5000,
    .stale_ms = 10000,
    .renewed_at = POLL,
    .window_end = POLL + 1000,
    .outage_window_end = LATER,
};
static const struct lease_terms USUAL = {.renewable_until = LATER, .expires_at = LATER, .readmits_until = LATER};

static const char *cell(struct lease_power power) {
    static const char *const WORDS[3][3] = {
        [NOT_AT_ALL][NOT_AT_ALL] = "No",
        [IN_OUTAGE][NOT_AT_ALL] = "Allows in an outage",
        [IN_OUTAGE][IN_OUTAGE] = "Decides in an outage",
        [AT_ONCE][NOT_AT_ALL] = "Allows",
        [AT_ONCE][AT_ONCE] = "Decides",
    };
    const char *words = WORDS[power.allows][power.denies];
    return words ? words : "?";
}

static void print_row(const char *name, struct common_terms common, struct lease_terms terms, int64_t after_poll) {
    printf("| %s |", name);
    for (enum lease_use use = TO_PUBLISH; use <= TO_READMIT; use++) {
        printf(" %s |", cell(power_of_lease(&common, &terms, use, POLL + after_poll)));
    }
    printf("\n");
}

int main(void) {
    print_row("Was confirmed within the last second", COMMON, USUAL, 999);
    print_row("Is unconfirmed for a second", COMMON, USUAL, 1000);
    print_row("Is unconfirmed for two seconds", COMMON, USUAL, 2000);
    print_row("Is unconfirmed for `cache_ms`", COMMON, USUAL, 5000);
    struct common_terms by_default = COMMON;
    by_default.outage_window_end = POLL;
    print_row("The same, without `admit_during_outage`", by_default, USUAL, 5000);
    print_row("Has two seconds of `stale_ms` left", COMMON, USUAL, 13000);
    print_row("Is unconfirmed for `cache_ms` plus `stale_ms`", COMMON, USUAL, 15000);

    struct lease_terms terms = USUAL;
    terms.expires_at = POLL;
    print_row("Has expired with its user or token, or has no list", COMMON, terms, 0);
    terms = USUAL;
    terms.renewable_until = POLL;
    print_row("Has just outlasted a ban or the answer of a source", COMMON, terms, 0);
    terms.renewable_until = POLL - 5000;
    print_row("Has outlasted that by `cache_ms`", COMMON, terms, 0);

    terms = USUAL;
    terms.is_touched = true;
    terms.confirmed_at = POLL;
    print_row("Has just been touched", COMMON, terms, 0);
    terms.confirmed_at = POLL - 5000;
    print_row("Has been touched for `cache_ms`", COMMON, terms, 0);

    terms = USUAL;
    terms.must_log_in = true;
    print_row("Belongs to a client that must log in again", COMMON, terms, 0);
    terms = USUAL;
    terms.prefers_node = true;
    print_row("Has queued a message, or has a weak hash", COMMON, terms, 0);
    terms = USUAL;
    terms.readmits_until = POLL;
    print_row("Has no readmission", COMMON, terms, 0);
    terms.is_guess = true;
    print_row("Is a guess about the next login", COMMON, terms, 0);
    return 0;
}
