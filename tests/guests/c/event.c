// Records its event's number, id and depth in the table `seen`.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define IMPORT(module, field) __attribute__((import_module(module), import_name(field)))

IMPORT("env", "db_execute")
uint32_t db_execute(const char *sql, uint32_t sql_len, const char *args, uint32_t args_len);

// The value of a field of the event, up to the next comma or brace.
static const char *value(const char *event, const char *name) {
    static char found[3][64];
    static int next;
    char *out = found[next++ % 3];
    const char *at = strstr(event, name);
    if (at == NULL) {
        fprintf(stderr, "no %s in %s\n", name, event);
        exit(1);
    }
    at += strlen(name);
    size_t len = strcspn(at, ",}");
    snprintf(out, 64, "%.*s", (int)len, at);
    return out;
}

int main(void) {
    static char event[4096];
    event[fread(event, 1, sizeof event - 1, stdin)] = 0;
    char args[256];
    int len = snprintf(args, sizeof args, "[%s,%s,%s]", value(event, "\"n\":"),
                       value(event, "\"event_id\":"), value(event, "\"trigger_depth\":"));
    const char *sql = "INSERT INTO seen (n, event, depth) VALUES (?, ?, ?)";
    // Fail unless the write was acknowledged, so that the event is retried.
    return db_execute(sql, (uint32_t)strlen(sql), args, (uint32_t)len) == 1 ? 0 : 1;
}
