/* Typed reads, where a watch starts, and how the watches of values wait and stop. */
#define _POSIX_C_SOURCE 200809L
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>

#include "check.h"

#define T CFGSTORE_TEXT

static cfgstore_value_watch_t *watch;

static void put(cfgstore_t *store, const char *key, const char *value) {
    OK(cfgstore_put(store, key, strlen(key), value, strlen(value), CFGSTORE_ANY_REVISION, NULL, &error));
}

static void strings(cfgstore_t *store) {
    char text[8] = "default";
    size_t length = 0;
    put(store, "d", "{\"host\": \"a\\/\\u00e9\", \"long\": \"12345678\", \"nul\": \"a\\u0000b\", \"port\": 5432}");
    put(store, "raw", "no json");

    EXPECT(CFGSTORE_NOT_FOUND, cfgstore_get_string(store, T("d.user"), text, sizeof text, NULL, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_string(store, T("d.port"), text, sizeof text, NULL, &error));
    CHECK(message_has("is a number, not a string") && strstr(error.message, "5432") == NULL);
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_string(store, T("d.nul"), text, sizeof text, NULL, &error));
    EXPECT(CFGSTORE_TOO_LARGE, cfgstore_get_string(store, T("d.long"), text, sizeof text, &length, &error));
    CHECK(length == 8 && strcmp(text, "default") == 0);
    EXPECT(CFGSTORE_TOO_LARGE, cfgstore_get_string(store, T("raw"), NULL, 0, &length, &error));
    CHECK(length == 7);

    OK(cfgstore_get_string(store, T("d.host"), text, sizeof text, NULL, &error));
    CHECK(strcmp(text, "a/\xc3\xa9") == 0);
    OK(cfgstore_get_string(store, T("d.nul"), text, sizeof text, &length, &error));
    CHECK(length == 3 && memcmp(text, "a\0b", 4) == 0);
    OK(cfgstore_get_string(store, T("raw"), text, sizeof text, NULL, &error));
    CHECK(strcmp(text, "no json") == 0);

    put(store, "secret", "{\"$sealed\":\"v1:k:AAAA\"}");
    EXPECT(CFGSTORE_SEALED, cfgstore_get_string(store, T("secret"), text, sizeof text, NULL, &error));
}

static void scalars(cfgstore_t *store) {
    int64_t integer = 7;
    double number = 0;
    bool flag = false;
    put(store, "n", "[-9223372036854775808, 9223372036854775808, 1.0, 25e-1, \"1\", true, null]");
    put(store, "nan", "NaN");

    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_int(store, T("n.1"), &integer, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_int(store, T("n.2"), &integer, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_int(store, T("n.4"), &integer, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_bool(store, T("n.6"), &flag, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_float(store, T("nan"), &number, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_get_int(NULL, T("n.0"), &integer, &error));
    CHECK(integer == 7 && number == 0 && !flag);

    OK(cfgstore_get_int(store, T("n.0"), &integer, &error));
    OK(cfgstore_get_float(store, T("n.3"), &number, &error));
    OK(cfgstore_get_bool(store, T("n.5"), &flag, &error));
    CHECK(integer == INT64_MIN && number == 2.5 && flag);
    OK(cfgstore_get_float(store, T("d.port"), &number, &error));
    CHECK(number == 5432);
}

static void stop(int number) {
    (void)number;
    cfgstore_value_watch_stop(watch);
}

static void *wait_for_stop(void *status) {
    *(cfgstore_status_t *)status = cfgstore_value_watch_next(watch, -1, NULL, NULL);
    return NULL;
}

static void stopping(cfgstore_t *store) {
    struct pollfd readable = {0, POLLIN, 0};
    cfgstore_status_t status = CFGSTORE_OK;
    pthread_t waiter;
    OK(cfgstore_value_watch_open(store, T("d.port"), &watch, &error));
    OK(cfgstore_value_watch_fd(watch, &readable.fd, &error));
    CHECK(poll(&readable, 1, -1) == 1);
    OK(cfgstore_value_watch_next(watch, 0, NULL, &error));
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_value_watch_next(watch, 1, NULL, &error));

    CHECK(pthread_create(&waiter, NULL, wait_for_stop, &status) == 0);
    signal(SIGUSR1, stop);
    raise(SIGUSR1);
    CHECK(pthread_join(waiter, NULL) == 0 && status == CFGSTORE_CANCELED);
    CHECK(poll(&readable, 1, 0) == 1);
    EXPECT(CFGSTORE_CANCELED, cfgstore_value_watch_next(watch, -1, NULL, &error));

    cfgstore_value_watch_close(watch);
    cfgstore_value_watch_stop(NULL);
    cfgstore_value_watch_close(NULL);
}

static int count_descriptors(void) {
    int count = 0;
    for (int fd = 0; fd < 2048; fd++) count += fcntl(fd, F_GETFD) != -1;
    return count;
}

/* A thread that is reading may have a file open for a moment. */
static int descriptors_fall_below(int limit) {
    for (int attempt = 0; attempt < 6000; attempt++) {
        if (count_descriptors() < limit) return 1;
        poll(NULL, 0, 10);
    }
    return 0;
}

static void *wait_for_value(void *own_watch) {
    return cfgstore_value_watch_next(own_watch, -1, NULL, NULL) == CFGSTORE_OK ? own_watch : NULL;
}

/* Each watch has a thread, which sleeps until its key is written. */
static void a_hundred_watches(cfgstore_t *store) {
    cfgstore_value_watch_t *watches[100];
    pthread_t threads[100];
    char names[100][16];
    int before = count_descriptors();
    for (int i = 0; i < 100; i++) {
        snprintf(names[i], sizeof names[i], "tenants/%d", i);
        OK(cfgstore_value_watch_open(store, names[i], strlen(names[i]), &watches[i], &error));
        EXPECT(CFGSTORE_NOT_FOUND, cfgstore_value_watch_next(watches[i], 0, NULL, &error));
        CHECK(pthread_create(&threads[i], NULL, wait_for_value, watches[i]) == 0);
    }
    for (int i = 0; i < 100; i++) {
        void *woken;
        CHECK(descriptors_fall_below(before + 20));
        put(store, names[i], "1");
        CHECK(pthread_join(threads[i], &woken) == 0 && woken == watches[i]);
    }
    for (int i = 0; i < 100; i++) cfgstore_value_watch_close(watches[i]);
}

/* Opens a watch of `name`, and checks that its first change is a write of `value` to `key`. */
static void expect_first_change(cfgstore_t *store, const char *name, const char *key, const char *value) {
    cfgstore_watch_t *changes;
    cfgstore_result_t *result;
    OK(cfgstore_watch_open(store, CFGSTORE_WATCH_PREFIX, name, strlen(name), 0, &changes, &error));
    OK(cfgstore_watch_next(changes, 60000, &result, &error));
    const cfgstore_item_t *item = cfgstore_result_item(result, 0);
    CHECK(item->key_length == strlen(key) && memcmp(item->key, key, item->key_length) == 0);
    CHECK(item->value_length == strlen(value) && memcmp(item->value, value, item->value_length) == 0);
    cfgstore_result_free(result);
    cfgstore_watch_close(changes);
}

static void changes_since_a_read(cfgstore_t *store) {
    int64_t number;
    put(store, "seen/key", "1");
    OK(cfgstore_get_int(store, T("seen/key"), &number, &error));
    put(store, "seen/key", "2");
    OK(cfgstore_get_int(store, T("seen/key"), &number, &error));
    put(store, "seen/key", "3");
    expect_first_change(store, "seen/k", "seen/key", "3");
    put(store, "seen/key", "4");
    expect_first_change(store, "seen/k", "seen/key", "4");

    put(store, "seen/db", "{\"a\":1,\"b\":1}");
    OK(cfgstore_get_int(store, T("seen/db.a"), &number, &error));
    put(store, "seen/db", "{\"a\":2,\"b\":1}");
    OK(cfgstore_get_int(store, T("seen/db.b"), &number, &error));
    expect_first_change(store, "seen/db.a", "seen/db.a", "2");
    expect_first_change(store, "seen/db", "seen/db", "{\"a\":2,\"b\":1}");

    /* Neither the read of a field nor that of a value watch keeps a later read of the key from counting. */
    cfgstore_result_t *whole;
    put(store, "seen/doc", "{\"a\":1,\"b\":1}");
    OK(cfgstore_get_int(store, T("seen/doc.a"), &number, &error));
    OK(cfgstore_get(store, T("seen/doc"), &whole, &error));
    cfgstore_result_free(whole);
    put(store, "seen/doc", "{\"a\":1,\"b\":2}");
    OK(cfgstore_get_int(store, T("seen/doc.a"), &number, &error));
    expect_first_change(store, "seen/doc", "seen/doc", "{\"a\":1,\"b\":2}");

    cfgstore_value_watch_t *follower;
    put(store, "seen/value", "1");
    OK(cfgstore_value_watch_open(store, T("seen/value"), &follower, &error));
    OK(cfgstore_value_watch_next(follower, 60000, NULL, &error));
    OK(cfgstore_get_int(store, T("seen/value"), &number, &error));
    put(store, "seen/value", "2");
    OK(cfgstore_value_watch_next(follower, 60000, NULL, &error));
    expect_first_change(store, "seen/value", "seen/value", "2");
    cfgstore_value_watch_close(follower);

    EXPECT(CFGSTORE_NOT_FOUND, cfgstore_get_int(store, T("seen/new"), &number, &error));
    put(store, "seen/new", "1");
    expect_first_change(store, "seen/new", "seen/new", "1");
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    cfgstore_t *store = open_store(argv[1], "/values/");
    strings(store);
    scalars(store);
    stopping(store);
    a_hundred_watches(store);
    changes_since_a_read(store);
    cfgstore_close(store);
    return 0;
}
