// Deployed as `order`, it publishes an order for a customer number.
// Deployed as `mailer`, it receives that message, and fails for customer 4711.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define IMPORT(field) __attribute__((import_module("env"), import_name(field)))

IMPORT("log_info") void log_info(const char *at, uint32_t len);
IMPORT("pubsub_publish")
uint32_t publish(const char *topic, uint32_t topic_len, const char *data, uint32_t len);

int main(int argc, char **argv) {
    static char input[4096], line[256];
    input[fread(input, 1, sizeof input - 1, stdin)] = 0;
    if (argc > 0 && !strcmp(argv[0], "order")) {
        int len = snprintf(line, sizeof line, "order of customer %s", input);
        log_info(line, (uint32_t)len);
        return publish("orders:new", 10, input, (uint32_t)strlen(input)) == 1 ? 0 : 1;
    }
    const char *data = strstr(input, "\"data\":");
    long customer = data ? atol(data + 7) : 0;
    int len = snprintf(line, sizeof line, "mail to customer %ld", customer);
    log_info(line, (uint32_t)len);
    if (customer == 4711) {
        fputs("the mailbox is full\n", stderr);
        return 1;
    }
    return 0;
}
