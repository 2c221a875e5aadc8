/* The C part of bench.py. Usage: reads ADDRESS REDIS_PORT. Each line of its output has a name, a tab, and the
 * nanoseconds of each round. */
#define _XOPEN_SOURCE 700
#include <arpa/inet.h>
#include <assert.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "cfgstore.h"

static cfgstore_t *store;
static cfgstore_view_t *view;
static int redis;

static int store_get(void) {
    cfgstore_result_t *result;
    cfgstore_error_t error;
    if (cfgstore_get(store, CFGSTORE_TEXT("scalar"), &result, &error) != CFGSTORE_OK)
        return 0;
    char first = cfgstore_result_item(result, 0)->value[0];
    cfgstore_result_free(result);
    return first == '1';
}

static int view_read(const char *name, size_t name_length) {
    const char *value;
    size_t length;
    cfgstore_error_t error;
    return cfgstore_view_get(view, name, name_length, &value, &length, &error) == CFGSTORE_OK && *value == '1';
}

static int view_get(void) {
    return view_read(CFGSTORE_TEXT("scalar"));
}

static int view_get_path(void) {
    return view_read(CFGSTORE_TEXT("small.port"));
}

static int table_get(void) {
    return hsearch((ENTRY){"scalar", NULL}, FIND) != NULL;
}

static int redis_get(void) {
    char reply[sizeof "$5\r\n12345\r\n" - 1];
    return send(redis, CFGSTORE_TEXT("GET scalar\r\n"), 0) > 0 && recv(redis, reply, sizeof reply, MSG_WAITALL) > 0;
}

static double now_ns(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec * 1e9 + time.tv_nsec;
}

enum { ROUNDS = 41 };

static struct {
    const char *name;
    int (*get)(void);
    clockid_t clock;
    int count;
    double costs[ROUNDS];
} reads[] = {
    {"hsearch", table_get, CLOCK_THREAD_CPUTIME_ID, 100000},
    {"cfgstore_view_get", view_get, CLOCK_THREAD_CPUTIME_ID, 100000},
    {"cfgstore_view_get of a path", view_get_path, CLOCK_THREAD_CPUTIME_ID, 10000},
    {"cfgstore_get, item and free", store_get, CLOCK_THREAD_CPUTIME_ID, 50000},
    {"Redis GET on loopback", redis_get, CLOCK_MONOTONIC, 50},
};

/* Each round measures every read, so that a change in the machine's speed affects all alike. */
static void measure(void) {
    const size_t count = sizeof reads / sizeof *reads;
    for (int round = 0; round < ROUNDS; round++)
        for (size_t r = 0; r < count; r++) {
            double began = now_ns(reads[r].clock);
            for (int i = 0; i < reads[r].count; i++)
                if (!reads[r].get())
                    abort();
            reads[r].costs[round] = (now_ns(reads[r].clock) - began) / reads[r].count;
        }
    for (size_t r = 0; r < count; r++) {
        printf("%s\t", reads[r].name);
        for (int round = 0; round < ROUNDS; round++)
            printf("%f%c", reads[r].costs[round], round + 1 < ROUNDS ? ' ' : '\n');
    }
}

int main(int argc, char **argv) {
    assert(argc == 3);
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    options.address = argv[1];
    options.address_length = strlen(argv[1]);
    options.prefix = "/bench/";
    options.prefix_length = strlen(options.prefix);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(argv[2]))};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    redis = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(redis, (struct sockaddr *)&address, sizeof address) || cfgstore_open(&options, &store, NULL))
        return 1;
    hcreate(1000);
    hsearch((ENTRY){"scalar", "12345"}, ENTER);

    if (cfgstore_view_open(store, &view, NULL))
        return 1;
    measure();
    cfgstore_view_close(view);
    cfgstore_close(store);
    return 0;
}
