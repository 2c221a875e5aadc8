/* Paths, layers, views and units of work. tests/conformance has the rules that all languages share. */
#define _POSIX_C_SOURCE 200809L
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

static void put(cfgstore_t *store, const char *key, const char *value) {
    OK(cfgstore_put(store, key, strlen(key), value, strlen(value), CFGSTORE_ANY_REVISION, NULL, &error));
}

static bool has_item(const cfgstore_result_t *result, size_t index, const char *key, const char *value) {
    const cfgstore_item_t *item = cfgstore_result_item(result, index);
    return item && equals(item->key, item->key_length, key) && equals(item->value, item->value_length, value);
}

static cfgstore_options_t layered_options(const char *address) {
    static const cfgstore_text_t layers[] = {{CFGSTORE_TEXT("/v/prod/")}, {CFGSTORE_TEXT("/v/base/")}};
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    options.address = address, options.address_length = strlen(address);
    options.layers = layers, options.layer_count = 2, options.merge = 1;
    return options;
}

static void reads_take_paths(cfgstore_t *store) {
    cfgstore_result_t *result;
    put(store, "db", "{\"host\": \"a\"}");
    OK(cfgstore_get(store, CFGSTORE_TEXT("db.host"), &result, &error));
    CHECK(has_item(result, 0, "db", "\"a\""));
    cfgstore_result_free(result);
    EXPECT(CFGSTORE_NOT_FOUND, cfgstore_get(store, CFGSTORE_TEXT("db.port"), &result, &error));
    CHECK(!cfgstore_error_is_busy(&error) && !cfgstore_error_is_busy(NULL));
    OK(cfgstore_get_path(store, CFGSTORE_TEXT("db.host"), &result, &error));
    CHECK(has_item(result, 0, "db", "\"a\""));
    cfgstore_result_free(result);
    cfgstore_view_t *view;
    OK(cfgstore_view_open(store, &view, &error));
    for (int round = 0; round < 2; round++) {
        const char *value;
        size_t length;
        OK(cfgstore_view_get(view, CFGSTORE_TEXT("db.host"), &value, &length, &error));
        CHECK(equals(value, length, "\"a\""));
        put(store, "db", "{\"host\": \"b\"}");
    }
    cfgstore_view_close(view);
    EXPECT(CFGSTORE_INVALID_ARGUMENT,
           cfgstore_set(store, CFGSTORE_TEXT("db.host"), CFGSTORE_TEXT("1,\"x\":2"), CFGSTORE_ANY_REVISION, NULL, &error));
}

static void a_view_of_layers(cfgstore_t *writer, const char *address) {
    cfgstore_options_t options = layered_options(address);
    cfgstore_t *store;
    cfgstore_view_t *view;
    cfgstore_result_t *result;
    const char *merged, *plain, *again;
    size_t merged_length, plain_length, length;
    put(writer, "base/a", "1");
    put(writer, "base/b", "{\"x\":1}");
    put(writer, "prod/b", "{\"y\":2}");
    put(writer, "prod/c", "3");
    OK(cfgstore_open(&options, &store, &error));
    OK(cfgstore_view_open(store, &view, &error));
    OK(cfgstore_view_get(view, CFGSTORE_TEXT("b"), &merged, &merged_length, &error));
    OK(cfgstore_view_get(view, CFGSTORE_TEXT("a"), &plain, &plain_length, &error));

    put(store, "a", "4");
    put(store, "b", "5");
    OK(cfgstore_range(store, NULL, 0, 0, cfgstore_view_revision(view), &result, &error));
    CHECK(cfgstore_result_count(result) == 3 && has_item(result, 0, "a", "1"));
    cfgstore_result_free(result);
    cfgstore_close(store);

    OK(cfgstore_view_get(view, CFGSTORE_TEXT("b"), &again, &length, &error));
    CHECK(again == merged && equals(merged, merged_length, "{\"x\":1,\"y\":2}") && equals(plain, plain_length, "1"));
    OK(cfgstore_view_range(view, NULL, 0, 2, &result, &error));
    CHECK(cfgstore_result_count(result) == 2 && cfgstore_result_more(result));
    CHECK(has_item(result, 1, "b", "{\"x\":1,\"y\":2}"));
    cfgstore_result_free(result);
    OK(cfgstore_view_tree(view, NULL, 0, &result, &error));
    CHECK(has_item(result, 0, "", "{\"a\":1,\"b\":{\"x\":1,\"y\":2},\"c\":3}"));
    CHECK(cfgstore_result_revision(result) == cfgstore_view_revision(view));
    cfgstore_result_free(result);

    EXPECT(CFGSTORE_NOT_FOUND, cfgstore_view_get(view, CFGSTORE_TEXT("b.z"), &again, &length, &error));
    CHECK(again == NULL && length == 0);
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_view_get(NULL, CFGSTORE_TEXT("a"), &again, &length, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_view_get(view, NULL, 1, &again, &length, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_view_get(view, "", 0, &again, &length, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_view_get(view, CFGSTORE_TEXT("a"), NULL, &length, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_view_get(view, CFGSTORE_TEXT("a"), &again, NULL, &error));
    EXPECT(CFGSTORE_TOO_LARGE, cfgstore_view_get(view, "a", SIZE_MAX, &again, &length, &error));
    cfgstore_view_close(view);
    cfgstore_view_close(NULL);
}

static void *read_a_path_until_canceled(void *view) {
    for (;;) {
        const char *value;
        size_t length;
        CHECK(cfgstore_view_get(view, CFGSTORE_TEXT("plain.x"), &value, &length, NULL) == CFGSTORE_OK);
        pthread_testcancel();
    }
    return NULL;
}

static void a_child_reads_a_copy_although_a_path_was_read_during_the_fork(const char *address) {
    cfgstore_options_t options = layered_options(address);
    cfgstore_t *store, *base = open_store(address, "/v/base/");
    cfgstore_view_t *view;
    pthread_t reader;
    put(base, "merged", "{\"x\":1}");
    cfgstore_close(base);
    OK(cfgstore_open(&options, &store, &error));
    put(store, "plain", "{\"x\":1}");
    put(store, "merged", "{\"y\":2}");
    OK(cfgstore_view_open(store, &view, &error));
    CHECK(pthread_create(&reader, NULL, read_a_path_until_canceled, view) == 0);
    for (int round = 0; round < 50; round++) {
        int status;
        pid_t pid = fork();
        CHECK(pid >= 0);
        if (pid == 0) {
            const char *value;
            size_t length;
            alarm(30);
            OK(cfgstore_view_get(view, CFGSTORE_TEXT("merged"), &value, &length, &error));
            CHECK(equals(value, length, "{\"x\":1,\"y\":2}"));
            cfgstore_view_close(view);
            _exit(0);
        }
        CHECK(waitpid(pid, &status, 0) == pid && status == 0);
    }
    CHECK(pthread_cancel(reader) == 0 && pthread_join(reader, NULL) == 0);
    cfgstore_view_close(view);
    cfgstore_close(store);
}

static void wrong_options(const char *address) {
    for (int fault = 0; fault < 6; fault++) {
        cfgstore_options_t options = layered_options(address);
        cfgstore_t *store;
        if (fault == 0) options.layers = NULL;
        if (fault == 1) options.layer_count = SIZE_MAX;
        if (fault == 2) options.merge = 2;
        if (fault == 3) options.prefix = "/", options.prefix_length = 1;
        if (fault == 4) options.release = 4;
        if (fault == 5) options.release = CFGSTORE_RELEASE_HOST, options.linearizable = 1;
        EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_open(&options, &store, &error));
    }
}

static void a_lock_outlives_its_unit_as_a_handle(cfgstore_t *store) {
    cfgstore_lock_t *lock, *second;
    cfgstore_begin_request(store);
    OK(cfgstore_write_lock_acquire(store, CFGSTORE_TEXT("l"), 60000, 0, &lock, &error));
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_read_lock_acquire(store, CFGSTORE_TEXT("l"), 60000, 0, &second, &error));
    CHECK(cfgstore_error_is_busy(&error));
    cfgstore_end_request(store);
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_lock_downgrade(lock, &error));
    OK(cfgstore_write_lock_acquire(store, CFGSTORE_TEXT("l"), 60000, 0, &second, &error));
    OK(cfgstore_lock_release(lock, &error));
    OK(cfgstore_lock_release(second, &error));
    cfgstore_begin_request(NULL);
    cfgstore_end_request(NULL);
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    cfgstore_t *store = open_store(argv[1], "/v/");
    reads_take_paths(store);
    a_view_of_layers(store, argv[1]);
    /* Only reads from the mirror may run during a fork. */
    if (strncmp(argv[1], "http", 4) != 0) a_child_reads_a_copy_although_a_path_was_read_during_the_fork(argv[1]);
    wrong_options(argv[1]);
    a_lock_outlives_its_unit_as_a_handle(store);
    cfgstore_close(store);
    return 0;
}
