/* The C part of bench.py. Usage: reads ADDRESS REDIS_PORT. Prints "nanoseconds name" for each measurement. */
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

static int compare(const void *a, const void *b) {
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void measure(const char *name, int (*get)(void), clockid_t clock, int count) {
    enum { BATCHES = 21 };
    double costs[BATCHES];
    for (int batch = 0; batch < BATCHES; batch++) {
        double began = now_ns(clock);
        for (int i = 0; i < count; i++)
            if (!get())
                abort();
        costs[batch] = (now_ns(clock) - began) / count;
    }
    qsort(costs, BATCHES, sizeof *costs, compare);
    printf("%f %s\n", costs[BATCHES / 2], name);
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

    measure("hsearch", table_get, CLOCK_THREAD_CPUTIME_ID, 100000);
    measure("cfgstore_get, item and free", store_get, CLOCK_THREAD_CPUTIME_ID, 100000);
    measure("Redis GET on loopback", redis_get, CLOCK_MONOTONIC, 100);
    cfgstore_close(store);
    return 0;
}
