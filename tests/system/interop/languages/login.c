/* See mod.rs. */
#include <stdio.h>
#include <string.h>

#include "cfgstore.h"

#define SET(field, index) (options.field = argv[index], options.field##_length = strlen(argv[index]))

static cfgstore_status_t run(char **argv, cfgstore_error_t *error) {
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    const char *key = argv[2];
    cfgstore_status_t status;
    cfgstore_t *store;
    cfgstore_lock_t *lock;
    cfgstore_result_t *result;

    SET(address, 1);
    SET(user, 3);
    SET(password, 4);
    SET(password_file, 5);
    SET(ca_file, 6);
    SET(cert_file, 7);
    SET(key_file, 8);
    SET(server_name, 9);
    options.call_timeout_ms = 60000;
    if ((status = cfgstore_open(&options, &store, error)) ||
        (status = cfgstore_put(store, key, strlen(key), CFGSTORE_TEXT("1"), CFGSTORE_ANY_REVISION, NULL, error)) ||
        (status = cfgstore_sync(store, NULL, error)) ||
        (status = cfgstore_get(store, key, strlen(key), &result, error)) ||
        (status = cfgstore_lock_acquire(store, key, strlen(key), 60000, 0, &lock, error)))
        return status;
    return cfgstore_lock_release(lock, error);
}

int main(int argc, char **argv) {
    cfgstore_error_t error;

    if (argc != 10)
        return 2;
    if (run(argv, &error) == CFGSTORE_OK)
        puts("done");
    else
        printf("%s: %s\n", cfgstore_status_name((int32_t)error.status), error.message);
    return 0;
}
