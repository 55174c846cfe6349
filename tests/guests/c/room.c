// Runs commands of the form `word argument argument …`. The last argument is the rest of the text.
// A persistent instance responds with `ws_send`, and any other on stdout.
// `count` returns the number of commands that the instance has received.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define IMPORT(name) __attribute__((import_module("env"), import_name(#name)))
#define EXPORT(name) __attribute__((export_name(#name)))
#define TEXT(s) (s), (uint32_t)strlen(s)

IMPORT(get_env) uint64_t get_env(const char *key, uint32_t key_len);
IMPORT(log_info) void log_info(const char *text, uint32_t len);
IMPORT(get_ws_client_id) uint64_t get_ws_client_id(void);
IMPORT(ws_send) uint32_t ws_send(const char *client, uint32_t client_len, const char *data, uint32_t len);
IMPORT(ws_send_as) uint32_t ws_send_as(const char *client, uint32_t client_len, const char *data, uint32_t len, uint32_t binary);
IMPORT(ws_broadcast) uint32_t ws_broadcast(const char *topic, uint32_t topic_len, const char *data, uint32_t len);
IMPORT(ws_pubsub_bridge) uint32_t ws_pubsub_bridge(const char *client, uint32_t client_len, const char *topic, uint32_t len);
IMPORT(ws_pubsub_unbridge) uint32_t ws_pubsub_unbridge(const char *client, uint32_t client_len, const char *topic, uint32_t len);
IMPORT(ephemeral_state_set) uint32_t ephemeral_state_set(const char *topic, uint32_t topic_len, const char *key, uint32_t key_len, const char *payload, uint32_t len, int64_t ttl_ms);
IMPORT(ephemeral_state_clear) uint32_t ephemeral_state_clear(const char *topic, uint32_t topic_len, const char *key, uint32_t key_len);
IMPORT(ephemeral_state_list) uint64_t ephemeral_state_list(const char *topic, uint32_t topic_len);

static int count;

static char *given(uint64_t packed) {
    char *text = calloc(1, (uint32_t)packed + 1);
    return packed ? memcpy(text, (char *)(uintptr_t)(packed >> 32), (uint32_t)packed) : text;
}

static uint32_t micros(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static char *number(uint32_t value) {
    static char text[16];
    snprintf(text, sizeof text, "%u", value);
    return text;
}

// Returns the response, or NULL to close the connection.
static const char *run_command(char *text) {
    char *word = strsep(&text, " ");
    count++;
#define WORD(name) (strcmp(word, name) == 0)
#define NEXT (text ? strsep(&text, " ") : "")
#define REST (text ? text : "")
    if (WORD("count")) return number(count);
    if (WORD("echo")) return REST;
    if (WORD("clock")) return number(micros());
    if (WORD("id")) return given(get_ws_client_id());
    if (WORD("send")) { char *to = NEXT; return number(ws_send(TEXT(to), TEXT(REST))); }
    if (WORD("text")) return number(ws_send_as("", 0, TEXT(REST), 0));
    if (WORD("binary")) return number(ws_send_as("", 0, TEXT(REST), 1));
    if (WORD("all")) { char *on = NEXT; return number(ws_broadcast(TEXT(on), TEXT(REST))); }
    if (WORD("bridge")) return number(ws_pubsub_bridge("", 0, TEXT(REST)));
    if (WORD("unbridge")) return number(ws_pubsub_unbridge("", 0, TEXT(REST)));
    if (WORD("set")) {
        char *on = NEXT, *key = NEXT, *ttl = NEXT;
        return number(ephemeral_state_set(TEXT(on), TEXT(key), TEXT(REST), atoll(ttl)));
    }
    if (WORD("fill")) {
        char *on = NEXT, key[16];
        int set = 0;
        for (int n = 0; n < atoi(REST); n++) {
            snprintf(key, sizeof key, "k%d", n);
            set += ephemeral_state_set(TEXT(on), TEXT(key), "", 0, 0);
        }
        return number(set);
    }
    if (WORD("clear")) { char *on = NEXT; return number(ephemeral_state_clear(TEXT(on), TEXT(REST))); }
    if (WORD("list")) return given(ephemeral_state_list(TEXT(REST)));
    if (WORD("trap")) __builtin_trap();
    if (WORD("hang")) for (volatile int n = 0;; n++) {}
    return NULL;
}

static char *taken(char *data, uint32_t len) {
    char *text = calloc(1, len + 1);
    memcpy(text, data, len);
    free(data);
    return text;
}

EXPORT(ws_open) int32_t ws_open(char *hello, uint32_t len) {
    log_info(hello, len);
    free(hello);
    return *given(get_env("REFUSE", 6)) != 0;
}

EXPORT(ws_frame) int32_t ws_frame(char *frame, uint32_t len) {
    const char *response = run_command(taken(frame, len));
    return response == NULL || ws_send("", 0, TEXT(response)) == 0;
}

EXPORT(ws_close) void ws_close(char *reason, uint32_t len) {
    log_info(reason, len);
    free(reason);
}

int main(void) {
    static char input[65536];
    size_t len = fread(input, 1, sizeof input - 1, stdin);
    const char *response = len ? run_command(input) : "";
    return response == NULL || printf("%s", response) < 0;
}
