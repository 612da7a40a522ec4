/* The state of the plugin, and the functions that its files share. README.md explains the states. */

#ifndef PORTCULLIS_PLUGIN_H
#define PORTCULLIS_PLUGIN_H

/* The plugin needs only C11 and POSIX, so it also builds with musl. */
#define _XOPEN_SOURCE 700

#include "list.h"

#include <pthread.h>
#include <search.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cjson/cJSON.h>
#include <curl/curl.h>
#include <mosquitto.h>
#if LIBMOSQUITTO_VERSION_NUMBER < 2001000
#include <mosquitto_broker.h>
#include <mosquitto_plugin.h>
#endif
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <openssl/x509.h>

/* Numbers of Mosquitto 2.1. They are defined here, so that one build serves both versions. */
#define ERR_AUTH_DELAYED (-5)
/* These are also the reason codes of MQTT 5. */
#define ERR_SERVER_UNAVAILABLE 136
#define ERR_SERVER_BUSY 137
#define ERR_BANNED 138
#define ERR_CONNECTION_RATE_EXCEEDED 159
/* Sent in place of MOSQ_EVT_DISCONNECT if the session remains. */
#define EVT_CLIENT_OFFLINE 28

#define MAX_NODES 8
#define MAX_RESPONSE_BYTES (4 << 20)
#define RECENT_CLIENT_SLOTS (1 << 16)
#define RETRY_INTERVAL_MS 20
#define POLL_INTERVAL_MS 400
#define NEVER INT64_MAX
/* How long the plugin may take to disconnect a client whose login has expired. */
#define EXPIRY_MARGIN_MS 1000

struct node {
    const char *url;
    /* The start of the first of the requests without a response; 0 if the last one had a response. */
    int64_t silent_since;
    int64_t avoided_until;
    int64_t last_response;
    int64_t last_poll_response;
    /* Its last poll has failed, or has shown that it is behind or has no quorum. */
    bool is_doubtful;
    /* Its last poll has shown that it is down or cannot decide, and it has decided nothing since. */
    bool has_failed_poll;
    /* Its last poll has shown a release before 0.3.0, which decides each message itself. */
    bool predates_leases;
};

/* One HTTP request at a time. */
struct transfer {
    CURL *curl;
    struct node *node;
    int64_t started;
    /* 0 if the node has not responded. */
    long status;
    size_t response_bytes;
    /* NULL before the first response. */
    char *response;
};

/* No name is NULL. The address is empty for the sender of a retained message, and for a session from the persistence
 * file. */
struct client_names {
    const char *username;
    const char *id;
    const char *address;
};

/* Why the plugin disconnects a client. */
enum cause {
    /* A new login would fail too. */
    REVOKED,
    /* The client must log in again, for example with its new password. */
    LOGIN_ENDED,
    EXPIRED,
    /* No node can decide about its messages, so its session must queue them. */
    UNDECIDED,
    LOST_SHARE,
    /* Mosquitto has deleted queued messages at its login. */
    QUEUE_CHECKED
};

/* A connection that logs in or has logged in, or that Mosquitto has admitted without asking the plugin. */
struct client {
    /* Only a key: Mosquitto does not report the end of every session. */
    struct mosquitto *connection;
    char *id;
    /* Differs for each login, because a new token can have other rules than the cached ones. */
    uint64_t login;
    /* The client's address while its login is not complete; otherwise NULL. */
    char *pending_address;
    bool has_left;
    /* The record counts as pending only so that its will is denied. */
    bool is_revoked;
    /* A newer connection has taken the client ID, and Mosquitto has yet to report the end of this one. */
    bool is_replaced;
    /* The record has begun with a question, and only that suggests that there is a connection. */
    bool is_unproven;
    /* Its CONNECT has Clean Session, or Clean Start. */
    bool starts_clean;
    /* False only if the plugin knows that it has none. */
    bool may_have_subscriptions;
    /* Whether a node has allowed a login of this connection. */
    bool is_admitted;
    /* These two tell a reload from a new login. The number is `reloads.count` at the last password check. */
    uint64_t last_reload;
    unsigned char password_hash[SHA256_DIGEST_LENGTH];
    /* The login can be the check of an offline session. Mosquitto does not report its end, so the record can outlive
     * it. */
    bool may_be_offline;
    /* The state of a SCRAM exchange, or NULL. */
    char *auth_method;
    char *exchange;
    /* Whether it is certain that the connection had no login before this exchange. */
    bool is_first_exchange;
    /* Set if the login expires. The client is then in the list of such clients. */
    int64_t expires_at;
    struct list_node among_expiring;
    struct list_node among_all;
    /* The next tick disconnects the clients in this list. */
    struct list_node among_due;
    enum cause due_for;
    /* The body of a check of this client: its names, and the session with its ticket that the node has returned for its
     * login. */
    cJSON *names;
    /* Whether a node must be asked if it is revoked. */
    bool is_suspect;
    struct lease *lease;
};

struct login_key {
    /* A keyed hash of the whole request. */
    unsigned char request[SHA256_DIGEST_LENGTH];
    /* A hash of the credentials alone, which also a client with a new ID repeats. */
    uint64_t tag;
};

struct login_answer {
    /* NULL if the login is undecided. */
    cJSON *response;
    /* The response comes from the lease of an earlier login. The further fields are then not set. */
    bool is_readmission;
    struct login_key key;
    int64_t asked_at;
};

/* Whether the broker keeps asking at the start of an outage. */
enum patience {
    WITH_PAUSE,
    /* A list can decide instead. During a pause, the lists of other clients could end. */
    WITHOUT_PAUSE,
    /* The answer does not matter, so one attempt is enough. */
    FOR_REPORT
};

/* The lines `plugin_opt_…`. They do not change after the start. */
struct options {
    /* The text to which `urls` point. */
    char *url_line;
    const char *urls[MAX_NODES];
    int url_count;
    /* The headers of each request, with the API key. */
    struct curl_slist *headers;
    char *ca_file;
    char *listener;
    char *namespace;
    long timeout_ms;
    long login_ms_per_second;
    long source_ms_per_second;
    long pause_ms;
    long cache_ms;
    long stale_ms;
    bool filter_subscriptions;
    bool refuses_shared;
    bool readmits;
};

struct nodes {
    struct node all[MAX_NODES];
    int count;
    /* The position of the node that is asked first. */
    int current;
    /* The broker waits for a node until then. */
    int64_t pause_end;
    /* A tick must come before this time, to disconnect a subscriber. A time in the past means nothing. */
    int64_t first_list_end;
    /* 0 if the last request got a decision. */
    int64_t last_failure;
    /* The broker has waited for a decision in vain, and no tick has looked at the lists since. */
    bool has_waited_in_vain;
    int64_t next_warning;
    struct transfer topic_transfer;
    /* The newest revision that the polls have reported. A node that is behind it must not answer. */
    _Atomic int64_t seen_revision;
};

struct clients {
    /* Each struct client is in this tree, and in the list. */
    void *by_connection;
    struct list all;
    /* A shortcut into that tree, because a search takes longer than the decision about a message. */
    struct client *recent[RECENT_CLIENT_SLOTS];
    struct list expiring;
    int64_t next_expiry;
    uint64_t login_count;
    bool has_suspects;
};

struct disconnects {
    struct list due;
    /* The client ID that Mosquitto is disconnecting for the plugin, or NULL. */
    const char *running_id;
    enum cause running_cause;
};

struct queues {
    /* The client whose queue Mosquitto is checking after its login, or NULL. */
    struct client *checked_client;
    /* That client is back from a disconnect after such a check, and gets no second one. */
    bool is_second_check;
};

struct first_sessions {
    /* A tree of struct first_session. Those that have ended are also in the list, the earliest first. */
    void *by_id;
    struct list ended;
    size_t ended_bytes;
};

struct sessions {
    /* Each struct session is in this tree, and in the list. The least recently used one comes first. */
    void *by_id;
    struct list by_use;
    size_t bytes;
    /* The sessions with shares whose client is connected, and those whose client must return, the earliest first. */
    struct list connected_members;
    struct list awaited_members;
    /* The next tick removes shared subscriptions of these offline sessions. */
    struct list with_lost_shares;
};

/* How long the broker may still wait. All times are microseconds. */
struct budget {
    int64_t logins_us;
    /* Whole waits for logins that `logins_us` has not covered. Half of the income repays them. */
    int64_t debt_us;
    int64_t next_whole_wait_us;
    int64_t sources_us;
    int64_t refilled_at_us;
};

enum undecided_kind {
    UNDECIDED_LOGIN,
    UNDECIDED_PUBLICATION,
    UNDECIDED_SUBSCRIPTION,
    UNDECIDED_DELIVERY,
    /* A subscriber was disconnected before its list ended. */
    UNDECIDED_SUBSCRIBER,
    UNDECIDED_KINDS
};

enum undecided_cause {
    BROKER_IS_BUSY,
    NO_NODE,
    /* A node has responded without a decision, and has listed the client among its denials. */
    KNOWN_TO_NODE
};

struct undecided_report {
    long counts[UNDECIDED_KINDS];
    /* Some of the clients, or NULL. */
    cJSON *clients;
    int client_counts[UNDECIDED_KINDS];
};

struct undecided {
    struct undecided_report waiting;
    /* The report of the poll in flight. */
    struct undecided_report sent;
    bool is_sending;
    int64_t next_report;
    long totals[UNDECIDED_KINDS];
    bool has_news;
    int64_t next_warning;
};

struct reloads {
    uint64_t count;
    /* Whether a reload has begun since the last tick. */
    bool is_running;
    /* A kick checks the subscriptions of its session again. A reload must neither wait for that nor remove any. */
    bool keeps_subscriptions;
};

struct topics {
    /* Whether Mosquitto has asked about the sender of a retained message. By default it does not, despite its manual.
     */
    bool checks_retain_source;
    int64_t next_warning;
};

/* Each part belongs to the file of its name. */
struct plugin {
    mosquitto_plugin_id_t *id;
    /* Mosquitto can load the plugin once for each listener. Instances with the same mark ask the same chain. */
    struct plugin *next_instance;
    uintptr_t chain_mark;
    /* Only this thread may use the parts that change. */
    pthread_t broker_thread;
    /* Mosquitto 2.0.11 has no ticks with `per_listener_settings`. */
    bool has_ticks;
    struct options options;
    struct nodes nodes;
    struct clients clients;
    struct disconnects disconnects;
    struct queues queues;
    struct sessions sessions;
    struct first_sessions first_sessions;
    struct budget budget;
    struct undecided undecided;
    struct reloads reloads;
    struct topics topics;
    /* A tree of struct departure. */
    void *departures;
    struct logins *logins;
    struct late_answers *late_answers;
    struct readmissions *readmissions;
    struct revocations *revocations;
    struct leases *leases;
    struct decisions *decisions;
};

static inline int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static inline int64_t now_ms(void) {
    return now_us() / 1000;
}

/* Lags `now_ms` by up to 10 ms, but never takes a system call. The exact clock does in many virtual machines, which is
 * too slow for each message. */
static inline int64_t coarse_now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static inline int64_t least(int64_t one, int64_t other) {
    return one < other ? one : other;
}

static inline int64_t greatest(int64_t one, int64_t other) {
    return one > other ? one : other;
}

/* Empty if the field is missing. */
static inline const char *text_of(const cJSON *object, const char *name) {
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItem(object, name));
    return text ? text : "";
}

static inline bool has_flag(const cJSON *object, const char *name) {
    return cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(object, name));
}

static inline void add_text(cJSON *request, const char *name, const char *text) {
    if (text) {
        cJSON_AddStringToObject(request, name, text);
    }
}

static inline bool is_allowed(const cJSON *response) {
    return !strcmp(text_of(response, "result"), "allow");
}

/* After MOSQ_ERR_UNKNOWN, Mosquitto closes the connection without blaming the client. */
static inline int result_of(const cJSON *response, int denied) {
    const char *result = text_of(response, "result");
    if (!strcmp(result, "allow")) {
        return MOSQ_ERR_SUCCESS;
    }
    return strcmp(result, "deny") ? MOSQ_ERR_UNKNOWN : denied;
}

/* broker.c */
bool inspect_broker(void);
bool is_mosquitto_2_1(void);
bool is_known_by_id(const struct mosquitto *connection, const char *client_id);
void complete_delayed_login(const char *client_id, int result);
void end_session_without_listener(const char *client_id);

/* budget.c */
enum priority {
    NEW_CLIENT,
    /* The client has logged in before. */
    KNOWN_CLIENT,
    /* The answer to an earlier attempt is ready. */
    ANSWERED_CLIENT
};

struct login_wait {
    int64_t ms;
    /* The login gets all of `timeout_ms`, although the budget is short. */
    bool is_on_credit;
};

void start_budget(struct plugin *plugin);
struct login_wait allow_login_wait(struct plugin *plugin, enum priority priority, bool may_borrow);
void charge_login_wait(struct plugin *plugin, struct login_wait wait, int64_t waited_us, bool is_decided);
bool may_wait_for_source(struct plugin *plugin, bool is_delivery);
void charge_source_wait(struct plugin *plugin, int64_t waited_us);

/* options.c */
bool read_options(struct options *options, const struct mosquitto_opt *lines, int count);
void free_options(struct options *options);

/* names.c */
struct client_names names_of(struct mosquitto *connection);
bool has_certificate(struct mosquitto *connection);
cJSON *new_request(struct plugin *plugin, struct client_names names);
bool are_readable(struct client_names names);
size_t json_bytes(const cJSON *value);

/* nodes.c */
void start_nodes(struct plugin *plugin);
bool prepare_transfer(
    struct plugin *plugin,
    struct transfer *transfer,
    struct node *node,
    const char *endpoint,
    const char *body,
    long timeout_ms
);
CURLcode run_transfer(struct transfer *transfer);
void advance_transfers(CURLM *multi);
void remove_transfer(CURLM *multi, struct transfer *transfer);
cJSON *parse_response(const struct transfer *transfer);
bool is_outage_status(long status);
bool has_node_without_leases(const struct plugin *plugin);
bool do_all_polls_fail(const struct plugin *plugin);
void record_response(struct plugin *plugin, struct transfer *transfer, CURLcode error);
cJSON *read_decision(struct plugin *plugin, struct transfer *transfer, CURLcode error);
int64_t limit_wait(const struct plugin *plugin, int64_t ms);
void sleep_before_retry(void);
void prefer_sound_node(struct plugin *plugin);
cJSON *ask_about_topic(struct plugin *plugin, const char *endpoint, const char *body, enum patience patience);
void free_transfer(struct transfer *transfer);

/* clients.c */
void start_clients(struct plugin *plugin);
bool is_websocket_of_2_0(const struct client *client);
void claim_client_id(struct client *client);
bool holds_client_id(const struct client *client);
bool drops_will(enum cause cause);
void disconnect_soon(struct plugin *plugin, struct client *client, enum cause cause);
void suspect_client(struct plugin *plugin, struct client *client);
void read_expiry(struct plugin *plugin, struct client *client, const cJSON *response);
struct client *new_client(struct plugin *plugin, struct mosquitto *connection, bool is_pending);
struct client *find_client(struct plugin *plugin, struct mosquitto *connection);
struct client *find_connected_client(struct plugin *plugin, struct mosquitto *connection);
void make_stranger(struct plugin *plugin, struct mosquitto *connection);
bool is_stranger(struct plugin *plugin, struct mosquitto *connection);
void forget_client(struct plugin *plugin, struct mosquitto *connection);
void free_clients(struct plugin *plugin);

/* connections.c */
void admit_client(struct plugin *plugin, struct client *client, const struct login_answer *answer);
struct client *find_asking_client(struct plugin *plugin, const struct mosquitto_evt_acl_check *event);
void end_connection(struct plugin *plugin, struct mosquitto *connection, int event_kind);

/* credentials.c */
int on_password(struct plugin *plugin, struct mosquitto_evt_basic_auth *event);
int on_exchange(struct plugin *plugin, struct mosquitto_evt_extended_auth *event, bool is_start);

/* decisions.c */
bool start_decisions(struct plugin *plugin);

/* departures.c */
void note_departure(struct plugin *plugin, struct mosquitto *connection);
bool has_just_left(const struct plugin *plugin, struct mosquitto *connection);
bool has_left_before_reload(const struct plugin *plugin, const struct client *client);
void forget_departures(struct plugin *plugin);

/* disconnects.c */
void disconnect_client(struct plugin *plugin, struct client *client, enum cause cause);
void disconnect_due_clients(struct plugin *plugin, int64_t now);
bool is_disconnecting(const struct plugin *plugin, struct mosquitto *connection);
bool keeps_subscription(struct plugin *plugin, const char *filter);

/* instances.c */
struct plugin *first_instance(void);
void add_instance(struct plugin *plugin);
void remove_instance(const struct plugin *plugin);
void report_second_instance(int level);
void check_instances(const struct plugin *plugin, struct mosquitto_evt_tick *event);
bool is_end_of_probe(const struct plugin *plugin, struct mosquitto *connection);

/* late_answers.c */
bool start_late_answers(struct plugin *plugin);
bool make_login_key(const struct plugin *plugin, const cJSON *request, const char *body, struct login_key *key);
const cJSON *find_late_answer(const struct plugin *plugin, const struct login_key *key);
void keep_late_answer(struct plugin *plugin, const struct login_key *key, cJSON *response, int64_t seen_revision);
void forget_late_answer(struct plugin *plugin, const struct login_key *key);
bool has_answered_tag(const struct plugin *plugin, uint64_t tag);
void use_answered_tag(struct plugin *plugin, uint64_t tag);
void free_late_answers(struct plugin *plugin);

/* log.c */
void log_line(int level, const char *format, ...);
bool is_logging(void);

/* login_requests.c */
bool start_logins(struct plugin *plugin);
long request_timeout_ms(const struct plugin *plugin);
void free_logins(struct plugin *plugin);

/* logins.c */
int log_in(
    struct plugin *plugin, cJSON *request, struct mosquitto *connection, bool may_delay, struct login_answer *answer
);
bool continue_logins(struct plugin *plugin);

/* first_sessions.c */
void start_first_sessions(struct plugin *plugin);
void keep_login(struct plugin *plugin, const char *id);
void begin_first_session(struct plugin *plugin, const struct client *client);
void leave_first_session(struct plugin *plugin, const struct client *client, bool has_ended);
void report_ended_sessions(struct plugin *plugin, cJSON *poll);
void free_first_sessions(struct plugin *plugin);

/* readmissions.c */
bool start_readmissions(struct plugin *plugin);
bool wants_readmissions(const struct plugin *plugin);
cJSON *readmit(struct plugin *plugin, struct mosquitto *connection, const struct login_key *key, int64_t now);
bool has_full_readmission_report(const struct plugin *plugin);
bool begin_readmission_report(struct plugin *plugin, cJSON *poll);
void end_readmission_report(struct plugin *plugin, bool has_arrived);
void free_readmissions(struct plugin *plugin);

/* reloads.c */
int begin_reload(struct plugin *plugin);
void end_reload(struct plugin *plugin);
int ensure_username(struct mosquitto *connection);
void note_password(struct plugin *plugin, struct client *client, const char *password);
bool keep_session(struct plugin *plugin, const struct mosquitto_evt_basic_auth *event);

/* revocations.c */
bool start_revocations(struct plugin *plugin);
bool follow_revocations(struct plugin *plugin, int64_t now);
void free_revocations(struct plugin *plugin);

/* topics.c */
int on_topic(struct plugin *plugin, const struct mosquitto_evt_acl_check *event);

/* undecided.c */
void count_undecided(
    struct plugin *plugin, enum undecided_kind kind, enum undecided_cause cause, struct client_names names
);
bool begin_undecided_report(struct plugin *plugin, cJSON *poll);
void end_undecided_report(struct plugin *plugin, bool has_arrived);
void warn_of_undecided(struct plugin *plugin);
void free_undecided(struct plugin *plugin);

/* visitors.c */
int on_visitor(struct plugin *plugin, int kind, void *event);

#endif
