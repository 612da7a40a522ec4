/* Reads the lines `plugin_opt_…` of mosquitto.conf. */

#include "plugin.h"

#define NO_MEMORY "does not fit into memory"

/* Each of these readers returns what is wrong with the value, or NULL. */

static const char *read_urls(struct options *options, const char *value) {
    options->url_line = strdup(value);
    if (!options->url_line) {
        return NO_MEMORY;
    }
    char *rest;
    for (char *url = strtok_r(options->url_line, " ", &rest); url; url = strtok_r(NULL, " ", &rest)) {
        if (options->url_count == MAX_NODES) {
            return "may have at most 8 addresses";
        }
        char *last = &url[strlen(url) - 1];
        if (*last == '/') {
            *last = '\0';
        }
        options->urls[options->url_count++] = url;
    }
    return NULL;
}

static const char *read_api_key(struct options *options, const char *value) {
    char header[256];
    snprintf(header, sizeof header, "X-Portcullis-Key: %s", value);
    options->headers = curl_slist_append(NULL, header);
    if (!options->headers || !curl_slist_append(options->headers, "Content-Type: application/json")) {
        return NO_MEMORY;
    }
    return NULL;
}

static const char *read_text(char **text, const char *value) {
    free(*text);
    *text = strdup(value);
    return *text ? NULL : NO_MEMORY;
}

static bool read_number(const char *text, long min, long max, long *number) {
    char *end;
    *number = strtol(text, &end, 10);
    return !*end && min <= *number && *number <= max;
}

static const char *read_option(struct options *options, const char *name, const char *value) {
    if (!strcmp(name, "url") && !options->url_line) {
        return read_urls(options, value);
    } else if (!strcmp(name, "api_key") && !options->headers) {
        return read_api_key(options, value);
    } else if (!strcmp(name, "listener") && !options->listener) {
        return read_text(&options->listener, value);
    } else if (!strcmp(name, "namespace") && !options->namespace) {
        return read_text(&options->namespace, value);
    } else if (!strcmp(name, "ca_file")) {
        return read_text(&options->ca_file, value);
    } else if (!strcmp(name, "timeout_ms")) {
        if (!read_number(value, 10, 60000, &options->timeout_ms)) {
            return "must be between 10 and 60000";
        }
    } else if (!strcmp(name, "login_ms_per_second")) {
        if (!read_number(value, 10, 1000, &options->login_ms_per_second)) {
            return "must be between 10 and 1000";
        }
    } else if (!strcmp(name, "source_ms_per_second")) {
        if (!read_number(value, 10, 1000, &options->source_ms_per_second)) {
            return "must be between 10 and 1000";
        }
    } else if (!strcmp(name, "cache_ms")) {
        if (!read_number(value, 0, 3600000, &options->cache_ms)) {
            return "must be between 0 and 3600000";
        }
    } else if (!strcmp(name, "pause_ms")) {
        if (!read_number(value, 0, 60000, &options->pause_ms)) {
            return "must be between 0 and 60000";
        }
    } else if (!strcmp(name, "stale_ms")) {
        if (!read_number(value, 0, 3600000, &options->stale_ms)) {
            return "must be between 0 and 3600000";
        }
    } else if (!strcmp(name, "shared_subscriptions")) {
        options->refuses_shared = !strcmp(value, "false");
        if (!options->refuses_shared && strcmp(value, "true")) {
            return "must be true or false";
        }
    } else if (!strcmp(name, "filter_subscriptions")) {
        options->filter_subscriptions = !strcmp(value, "true");
        if (!options->filter_subscriptions && strcmp(value, "false")) {
            return "must be true or false";
        }
    } else if (!strcmp(name, "readmit")) {
        options->readmits = !strcmp(value, "true");
        if (!options->readmits && strcmp(value, "false")) {
            return "must be true or false";
        }
    } else {
        return "is unknown or repeated";
    }
    return NULL;
}

/* Logs the first mistake, and returns false after it. */
bool read_options(struct options *options, const struct mosquitto_opt *lines, int count) {
    *options = (struct options){
        .timeout_ms = 250,
        .login_ms_per_second = 250,
        .source_ms_per_second = 250,
        .pause_ms = 1000,
        .cache_ms = 5000,
        .stale_ms = 10000,
        .readmits = true,
    };
    for (int i = 0; i < count; i++) {
        const char *why = read_option(options, lines[i].key, lines[i].value);
        if (why) {
            log_line(MOSQ_LOG_ERR, "plugin_opt_%s %s", lines[i].key, why);
            return false;
        }
    }
    if (!options->url_count || !options->headers) {
        log_line(MOSQ_LOG_ERR, "set plugin_opt_url and plugin_opt_api_key");
        return false;
    }
    return true;
}

void free_options(struct options *options) {
    curl_slist_free_all(options->headers);
    free(options->ca_file);
    free(options->url_line);
    free(options->listener);
    free(options->namespace);
}
