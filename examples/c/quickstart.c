/*
 * cfgstore from C: write a value, read it, watch it change, hold a lock.
 *
 *     make && ./quickstart                            the embedded store of this host, started on demand
 *     ./quickstart embedded:/tmp/quickstart           a store inside this process
 *     ./quickstart http://127.0.0.1:2379              a cluster, of cfgstore or of etcd
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cfgstore.h"

static cfgstore_error_t error;

/* Exits if a call failed. The message says what happened and what to do about it. */
static void check(cfgstore_status_t status) {
    if (status == CFGSTORE_OK)
        return;
    fprintf(stderr, "%s: %s\n", cfgstore_status_name((int32_t)status), error.message);
    if (cfgstore_status_retryable((int32_t)status))
        fprintf(stderr, "(the same call may succeed later)\n");
    if (cfgstore_status_maybe_committed((int32_t)status))
        fprintf(stderr, "(the write may have happened: sync and read before writing again)\n");
    exit(1);
}

int main(int argc, char **argv) {
    const char *address = argc > 1 ? argv[1] : "";
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    cfgstore_t *store;
    cfgstore_value_watch_t *watch;
    cfgstore_lock_t *lock;
    char host[256];

    /* Open: every key of this program is below one prefix. */
    options.address = address;
    options.address_length = strlen(address);
    options.prefix = "/quickstart/";
    options.prefix_length = strlen(options.prefix);
    check(cfgstore_open(&options, &store, &error));

    /* Put and get. Values are bytes; by convention they are JSON, so that every language reads them. */
    check(cfgstore_put(store, CFGSTORE_TEXT("database"), CFGSTORE_TEXT("{\"host\":\"db1\"}"), CFGSTORE_ANY_REVISION,
                       NULL, &error));
    check(cfgstore_get_string(store, CFGSTORE_TEXT("database.host"), host, sizeof host, NULL, &error));
    printf("got %s\n", host);

    /* A watch reports the present value, and then each new one. */
    check(cfgstore_value_watch_open(store, CFGSTORE_TEXT("database.host"), &watch, &error));
    for (int turn = 1; turn <= 2; turn++) {
        check(cfgstore_value_watch_next(watch, 5000, NULL, &error));
        check(cfgstore_get_string(store, CFGSTORE_TEXT("database.host"), host, sizeof host, NULL, &error));
        printf("watched %s\n", host);
        /* This simulates another client. */
        check(cfgstore_set(store, CFGSTORE_TEXT("database.host"), CFGSTORE_TEXT("\"db2\""), CFGSTORE_ANY_REVISION, NULL,
                           &error));
    }
    cfgstore_value_watch_close(watch);

    /* A lock has one holder at a time. Its increasing token lets the protected resource reject earlier holders. */
    check(cfgstore_lock_acquire(store, CFGSTORE_TEXT("nightly"), 10000, 5000, &lock, &error));
    printf("holding the lock, token %s\n", cfgstore_lock_token(lock) > 0 ? "granted" : "missing");
    check(cfgstore_lock_is_held(lock, &error));
    check(cfgstore_lock_release(lock, &error));

    cfgstore_close(store);
    printf("done\n");
    return 0;
}
