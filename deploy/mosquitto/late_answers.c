/* Keeps the answer to a login that the broker has given up, for the client's next attempt.
 *
 * A late denial answers that attempt at once. A late admission goes back to a node, which confirms it if nothing has
 * revoked the client since. The plugin keeps no password, only a hash with a key that exists in this process alone. */

#include "plugin.h"

#include <openssl/rand.h>

/* A new answer replaces another one in its slot. That client then needs one more attempt. */
#define ANSWER_SLOTS 16384
#define ADMISSION_MS 15000
#define DENIAL_MS 5000
/* Client libraries wait up to about two minutes between attempts. The answer waits longer only for a client that has
 * missed one. */
#define LONGEST_ADMISSION_MS 300000

struct late_answer {
    unsigned char request[SHA256_DIGEST_LENGTH];
    /* NULL if the slot is free. */
    cJSON *response;
    int64_t kept_at;
    int64_t usable_until;
    int64_t seen_revision;
};

/* Late admissions with the same credentials. The node can have the answer of its backend, also for a new client ID. */
struct answered_tag {
    uint64_t tag;
    long count;
    int64_t until;
};

struct late_answers {
    unsigned char key[SHA256_DIGEST_LENGTH];
    struct late_answer answers[ANSWER_SLOTS];
    struct answered_tag tags[ANSWER_SLOTS];
};

bool start_late_answers(struct plugin *plugin) {
    plugin->late_answers = calloc(1, sizeof *plugin->late_answers);
    return plugin->late_answers && RAND_bytes(plugin->late_answers->key, SHA256_DIGEST_LENGTH) == 1;
}

void free_late_answers(struct plugin *plugin) {
    for (int index = 0; plugin->late_answers && index < ANSWER_SLOTS; index++) {
        cJSON_Delete(plugin->late_answers->answers[index].response);
    }
    free(plugin->late_answers);
}

/* Hashes the texts with their ends, and then the key. */
static bool hash_texts(
    const struct plugin *plugin, const char *const texts[], int count, unsigned char hash[SHA256_DIGEST_LENGTH]
) {
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool is_hashed = context && EVP_DigestInit_ex(context, EVP_sha256(), NULL);
    for (int index = 0; is_hashed && index < count; index++) {
        is_hashed = EVP_DigestUpdate(context, texts[index], strlen(texts[index]) + 1);
    }
    is_hashed = is_hashed && EVP_DigestUpdate(context, plugin->late_answers->key, SHA256_DIGEST_LENGTH)
        && EVP_DigestFinal_ex(context, hash, NULL);
    EVP_MD_CTX_free(context);
    return is_hashed;
}

/* `body` is the text of the request. Returns false if memory is short. */
bool make_login_key(const struct plugin *plugin, const cJSON *request, const char *body, struct login_key *key) {
    const char *credentials[] = {
        text_of(request, "username"), text_of(request, "password"), text_of(request, "certificate")};
    unsigned char hash[SHA256_DIGEST_LENGTH];
    if (!hash_texts(plugin, credentials, 3, hash)) {
        return false;
    }
    memcpy(&key->tag, hash, sizeof key->tag);
    return hash_texts(plugin, &body, 1, key->request);
}

static struct late_answer *slot_of(const struct plugin *plugin, const struct login_key *key) {
    return &plugin->late_answers->answers[(key->request[0] << 8 | key->request[1]) % ANSWER_SLOTS];
}

static bool is_answer_to(const struct late_answer *answer, const struct login_key *key) {
    return answer->response && !CRYPTO_memcmp(answer->request, key->request, SHA256_DIGEST_LENGTH);
}

/* Returns NULL if there is none. A change since a denial can have created the user. */
const cJSON *find_late_answer(const struct plugin *plugin, const struct login_key *key) {
    const struct late_answer *answer = slot_of(plugin, key);
    if (!is_answer_to(answer, key) || now_ms() >= answer->usable_until) {
        return NULL;
    }
    bool is_outdated = !is_allowed(answer->response) && answer->seen_revision != plugin->nodes.seen_revision;
    return is_outdated ? NULL : answer->response;
}

void forget_late_answer(struct plugin *plugin, const struct login_key *key) {
    struct late_answer *answer = slot_of(plugin, key);
    if (is_answer_to(answer, key)) {
        cJSON_Delete(answer->response);
        answer->response = NULL;
    }
}

bool has_answered_tag(const struct plugin *plugin, uint64_t tag) {
    const struct answered_tag *slot = &plugin->late_answers->tags[tag % ANSWER_SLOTS];
    return slot->tag == tag && slot->count && now_ms() < slot->until;
}

void use_answered_tag(struct plugin *plugin, uint64_t tag) {
    if (has_answered_tag(plugin, tag)) {
        plugin->late_answers->tags[tag % ANSWER_SLOTS].count--;
    }
}

static void add_answered_tag(struct plugin *plugin, uint64_t tag) {
    struct answered_tag *slot = &plugin->late_answers->tags[tag % ANSWER_SLOTS];
    long earlier = has_answered_tag(plugin, tag) ? slot->count : 0;
    *slot = (struct answered_tag){.tag = tag, .count = earlier + 1, .until = now_ms() + ADMISSION_MS};
}

static int64_t time_to_keep(const struct late_answer *earlier, const struct login_key *key, const cJSON *response) {
    if (!is_allowed(response)) {
        return DENIAL_MS;
    }
    int64_t now = now_ms();
    bool has_missed_one = is_answer_to(earlier, key) && now >= earlier->usable_until;
    if (!has_missed_one || now - earlier->kept_at > LONGEST_ADMISSION_MS) {
        return ADMISSION_MS;
    }
    return least(LONGEST_ADMISSION_MS, ADMISSION_MS + 2 * (now - earlier->kept_at));
}

/* Takes the response. `seen_revision` is what the plugin had seen when the login began. */
void keep_late_answer(struct plugin *plugin, const struct login_key *key, cJSON *response, int64_t seen_revision) {
    struct late_answer *answer = slot_of(plugin, key);
    int64_t now = now_ms();
    int64_t usable_until = now + time_to_keep(answer, key, response);
    cJSON_Delete(answer->response);
    /* The confirmation brings a new one. */
    cJSON_DeleteItemFromObjectCaseSensitive(response, "lease");
    *answer = (struct late_answer
    ){.response = response, .kept_at = now, .usable_until = usable_until, .seen_revision = seen_revision};
    memcpy(answer->request, key->request, SHA256_DIGEST_LENGTH);
    if (is_allowed(response)) {
        add_answered_tag(plugin, key->tag);
    }
}
