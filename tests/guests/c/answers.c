/* The input selects the response: a failure, a stream, or the URL of a file. */

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HOST(name) __attribute__((import_module("env"), import_name(#name)))
HOST(set_http_response) int set_http_response(int, const char *, int, const char *, int);
HOST(stream_http_response) int stream_http_response(const char *, int);
HOST(cache_get) uint64_t cache_get(const char *, int);
HOST(storage_url) uint64_t storage_url(const char *, int, const char *, int, int64_t);

static char input[256], chunk[100000];

static int is(const char *word) { return strcmp(input, word) == 0; }

int main(void) {
    int length = read(0, input, sizeof input - 1);
    if (is("taken") || is("broken")) {
        fputs("password=hunter2\nthis name is taken\n", stderr);
        return is("taken") ? 422 : 1;
    }
    if (strncmp(input, "baf", 3) == 0) {
        uint64_t url = storage_url(input, length, "", 0, 0);
        printf("\"%.*s\"", (int)url, (char *)(uintptr_t)(url >> 32));
        return 0;
    }
    const char *headers = "{\"Content-Type\":\"text/event-stream\"}";
    set_http_response(200, headers, strlen(headers), "one ", 4);
    stream_http_response("two ", 4);
    /* Continue once the test has received the first chunks. */
    if (strncmp(input, "wait", 4) == 0)
        while (!cache_get(input, length))
            usleep(20000);
    if (is("wait and fail"))
        return 1;
    for (int left = is("long") ? 120 : is("endless") ? 10000000 : 0; left > 0; left--)
        stream_http_response(chunk, sizeof chunk);
    /* This is rejected if the response has already started to stream. */
    if (is("wait"))
        set_http_response(500, "", 0, "", 0);
    stream_http_response("three", 5);
    return 0;
}
