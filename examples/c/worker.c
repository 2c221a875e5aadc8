/*
 * A work queue from C. A job stays in the store until a worker completes it, so it survives a worker that dies.
 *
 *     make worker && ./worker [ADDRESS]               see quickstart.c for addresses
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cfgstore.h"

static cfgstore_error_t error;

static void check(cfgstore_status_t status) {
    if (status == CFGSTORE_OK)
        return;
    fprintf(stderr, "%s: %s\n", cfgstore_status_name((int32_t)status), error.message);
    exit(1);
}

int main(int argc, char **argv) {
    const int64_t ttl_ms = 10000, wait_ms = 0; /* A permanent worker waits. */
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    cfgstore_t *store;

    options.address = argc > 1 ? argv[1] : "";
    options.address_length = strlen(options.address);
    check(cfgstore_open(&options, &store, &error));
    check(cfgstore_queue_put(store, CFGSTORE_TEXT("mail"), CFGSTORE_TEXT("\"ada@example.org\""), &error));

    for (;;) {
        cfgstore_job_t *job;
        const char *value;
        size_t length;

        check(cfgstore_queue_take(store, CFGSTORE_TEXT("mail"), ttl_ms, wait_ms, &job, &error));
        if (job == NULL)
            break;
        if (cfgstore_job_attempts(job) > 3) {
            printf("giving up on %s\n", cfgstore_job_id(job));
        } else {
            check(cfgstore_job_value(job, &value, &length, &error));
            printf("mail to %.*s\n", (int)length, value);
        }
        check(cfgstore_job_complete(job, &error));
        check(cfgstore_job_release(job, &error));
    }
    cfgstore_close(store);
    return 0;
}
