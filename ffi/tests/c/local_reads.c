/* Reads from shared memory: the lifetime of results, pins, and races with writers and forks. */
#define _POSIX_C_SOURCE 200809L
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

enum { READERS = 3, ROUNDS = 40 };

static cfgstore_t *store;
static int written;

/* Sets the keys "a" and "b" in one revision. */
static int64_t write_pair(cfgstore_t *to, int number) {
    cfgstore_txn_t *txn;
    int64_t revision;
    OK(cfgstore_txn_new(to, &txn, &error));
    OK(cfgstore_txn_put(txn, "a", 1, &number, sizeof number, &error));
    OK(cfgstore_txn_put(txn, "b", 1, &number, sizeof number, &error));
    OK(cfgstore_txn_commit(txn, &revision, &error));
    cfgstore_txn_free(txn);
    return revision;
}

static int take_number(cfgstore_result_t *result) {
    int number;
    memcpy(&number, cfgstore_result_item(result, 0)->value, sizeof number);
    cfgstore_result_free(result);
    return number;
}

static int read_number(cfgstore_t *from, const char *key) {
    cfgstore_result_t *result;
    CHECK(cfgstore_get(from, key, 1, &result, NULL) == CFGSTORE_OK);
    return take_number(result);
}

static void pins(const char *address) {
    cfgstore_t *other = open_store(address, "/local/");
    int64_t revision, expected = write_pair(store, 1);
    OK(cfgstore_pin(store, &revision, &error));
    CHECK(revision == expected);
    expected = write_pair(other, 2);
    CHECK(read_number(store, "a") == 1 && read_number(other, "a") == 2);
    OK(cfgstore_refresh(store, &revision, &error));
    CHECK(revision == expected && read_number(store, "a") == 2);
    write_pair(store, 3);
    CHECK(read_number(store, "a") == 3);
    write_pair(other, 4);
    CHECK(read_number(store, "a") == 3);
    OK(cfgstore_sync(store, NULL, &error));
    write_pair(other, 0);
    CHECK(read_number(store, "a") == 4 && read_number(other, "a") == 0);
    cfgstore_unpin(store);
    CHECK(read_number(store, "a") == 0);
    cfgstore_close(other);
}

static void *read_until_done(void *unused) {
    int at_least;
    do {
        cfgstore_t *pinned;
        at_least = __atomic_load_n(&written, __ATOMIC_SEQ_CST);
        CHECK(read_number(store, "a") >= at_least);
        CHECK(cfgstore_pinned(store, &pinned, NULL) == CFGSTORE_OK);
        CHECK(read_number(pinned, "a") == read_number(pinned, "b"));
        cfgstore_close(pinned);
    } while (at_least < ROUNDS);
    return unused;
}

static void read_in_child(int expected) {
    int status;
    pid_t pid = fork();
    CHECK(pid >= 0);
    if (pid == 0)
        _exit(read_number(store, "a") == expected ? 0 : 1);
    CHECK(waitpid(pid, &status, 0) == pid && status == 0);
}

static void *check_results(void *results) {
    int i;
    for (i = 0; i < ROUNDS; i++)
        CHECK(take_number(((cfgstore_result_t **)results)[i]) == i);
    return NULL;
}

static void linearizable(const char *address) {
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    cfgstore_mirror_status_t status;
    cfgstore_t *direct;
    options.address = address;
    options.address_length = strlen(address);
    options.linearizable = 2;
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_open(&options, &direct, &error));
    options.linearizable = 1;
    OK(cfgstore_open(&options, &direct, &error));
    write_pair(direct, 7);
    CHECK(read_number(direct, "a") == 7);
    OK(cfgstore_mirror_status(direct, &status, &error));
    CHECK(!status.synced && status.stale_ms == -1);
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_mirror_status(direct, NULL, &error));
    cfgstore_close(direct);
}

/* Options of every size work. Those that end before `linearizable` read from the server. */
static void older_options(const char *address, bool has_mirror) {
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    cfgstore_mirror_status_t status;
    cfgstore_t *older;
    options.address = address;
    options.address_length = strlen(address);
    for (options.size = offsetof(cfgstore_options_t, keyring); options.size <= sizeof options; options.size += 8) {
        OK(cfgstore_open(&options, &older, &error));
        write_pair(older, (int)options.size);
        CHECK(read_number(older, "a") == (int)options.size);
        OK(cfgstore_mirror_status(older, &status, &error));
        CHECK(status.synced == (has_mirror && options.size > offsetof(cfgstore_options_t, linearizable)));
        cfgstore_close(older);
    }
}

int main(int argc, char **argv) {
    cfgstore_result_t *results[ROUNDS];
    cfgstore_mirror_status_t status;
    pthread_t threads[READERS];
    int i;

    CHECK(argc == 2);
    store = open_store(argv[1], "/local/");
    pins(argv[1]);
    OK(cfgstore_mirror_status(store, &status, &error));
    CHECK(status.synced == (strncmp(argv[1], "http", 4) != 0));
    CHECK(status.keys == (status.synced ? 2 : 0) && status.last_error[0] == 0);

    for (i = 0; i < READERS; i++)
        CHECK(pthread_create(&threads[i], NULL, read_until_done, NULL) == 0);
    for (i = 1; i <= ROUNDS; i++) {
        OK(cfgstore_get(store, "a", 1, &results[i - 1], &error));
        write_pair(store, i);
        __atomic_store_n(&written, i, __ATOMIC_SEQ_CST);
        if (status.synced)
            read_in_child(i);
    }
    for (i = 0; i < READERS; i++)
        CHECK(pthread_join(threads[i], NULL) == 0);
    linearizable(argv[1]);
    older_options(argv[1], status.synced);

    /* Results outlive their revision and their store, and another thread may free them. */
    cfgstore_close(store);
    CHECK(pthread_create(&threads[0], NULL, check_results, results) == 0);
    CHECK(pthread_join(threads[0], NULL) == 0);
    return 0;
}
