// The function of the stored cluster that outsiders call. It uses no libc, so that its module is small.
//
// It records its input and HTTP request in the table `visits`. After a leading `!`, it publishes the input on the topic
// `visits` instead.
#include <stdint.h>

#define IMPORT(module, field) __attribute__((import_module(module), import_name(field)))
#define EXPORT(field) __attribute__((export_name(field)))

struct buffer {
    char *data;
    uint32_t length;
};

IMPORT("wasi_snapshot_preview1", "fd_read") int fd_read(int fd, const struct buffer *, int count, uint32_t *read);
IMPORT("env", "db_execute") uint32_t db_execute(const char *sql, uint32_t sql_len, const char *args, uint32_t args_len);
IMPORT("env", "get_http_request") uint64_t get_http_request(void);
IMPORT("env", "get_trigger") uint32_t get_trigger(void);
IMPORT("env", "pubsub_publish") uint32_t pubsub_publish(const char *topic, uint32_t, const char *data, uint32_t);
IMPORT("env", "set_http_response") uint32_t set_http_response(int status, const char *, uint32_t, const char *, uint32_t);

enum { SOCKET_OPEN = 8, SOCKET_FRAME = 9 };

// The inputs and requests are short, and contain no single quotes.
#define INSERT "INSERT INTO visits VALUES ('"
static char sql[4096] = INSERT;
static uint32_t length = sizeof INSERT - 1;

static void append(const char *text) {
    while (*text) sql[length++] = *text++;
}

// The host writes the request straight into the statement.
EXPORT("orama_alloc") char *orama_alloc(uint32_t size) { return sql + length; }

EXPORT("_start") void start(void) {
    char *input = sql + length;
    uint32_t count;
    fd_read(0, &(struct buffer){input, 512}, 1, &count);
    if (*input == '!') {
        pubsub_publish("visits", 6, input + 1, count - 1);
        return;
    }
    length += count;
    append("', '");
    uint32_t request_length = get_http_request();
    length += request_length;
    append("')");
    db_execute(sql, length, "[]", 2);
    uint32_t trigger = get_trigger();
    if (trigger == SOCKET_OPEN || trigger == SOCKET_FRAME) set_http_response(101, "{}", 2, "", 0);
}
