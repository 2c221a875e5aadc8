/* Prints each value of the variable argv[1], as a watch reports it and as the reads give it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cfgstore.h"

static cfgstore_error_t error;

static void check(cfgstore_status_t status) {
    if (status != CFGSTORE_OK) {
        printf("%s\n", error.message);
        exit(1);
    }
}

static void print(cfgstore_result_t *result, int max_length) {
    const cfgstore_item_t *item = cfgstore_result_item(result, 0);
    printf("%.*s ", (int)item->value_length < max_length ? (int)item->value_length : max_length, item->value);
    cfgstore_result_free(result);
}

int main(int argc, char **argv) {
    const char *name = argv[argc - 1], *value;
    size_t length = strlen(name), value_length;
    cfgstore_t *store;
    cfgstore_value_watch_t *watch;
    cfgstore_view_t *view;
    cfgstore_result_t *result;

    check(cfgstore_open(NULL, &store, &error));
    check(cfgstore_value_watch_open(store, name, length, &watch, &error));
    for (;;) {
        check(cfgstore_value_watch_next(watch, -1, &result, &error));
        print(result, 100);
        check(cfgstore_get(store, name, length, &result, &error));
        print(result, 100);
        check(cfgstore_get_bytes(store, name, length, &result, &error));
        print(result, 3);
        check(cfgstore_view_open(store, &view, &error));
        check(cfgstore_view_get(view, name, length, &value, &value_length, &error));
        printf("%.*s\n", (int)value_length, value);
        cfgstore_view_close(view);
        fflush(stdout);
    }
}
