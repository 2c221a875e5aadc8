/* A lock fences the writes of the thread that took it, and only that thread's request releases it. */
#define _POSIX_C_SOURCE 200809L
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

#define HOUR_MS 3600000
#define KEY CFGSTORE_TEXT("k")
#define ANY CFGSTORE_ANY_REVISION

static cfgstore_t *store, *other;

static cfgstore_status_t put(const cfgstore_t *through) {
    return cfgstore_put(through, KEY, CFGSTORE_TEXT("{\"a\":1}"), ANY, NULL, &error);
}

static cfgstore_lock_t *take(const cfgstore_t *through) {
    cfgstore_lock_t *lock;
    OK(cfgstore_lock_acquire(through, CFGSTORE_TEXT("l"), HOUR_MS, 0, &lock, &error));
    return lock;
}

/* Revokes the store's only lease, as an operator would. */
static void revoke_lease(void) {
    char listed[512], request[64], id[32];
    const char *leases;
    cfgstore_result_t *result;
    const cfgstore_item_t *item;
    OK(cfgstore_call(store, CFGSTORE_TEXT("lease/leases"), NULL, 0, &result, &error));
    item = cfgstore_result_item(result, 0);
    snprintf(listed, sizeof listed, "%.*s", (int)item->value_length, item->value);
    cfgstore_result_free(result);
    leases = strstr(listed, "\"ID\"");
    CHECK(leases != NULL && sscanf(leases, "\"ID\":\"%31[0-9]", id) == 1);
    snprintf(request, sizeof request, "{\"ID\":\"%s\"}", id);
    OK(cfgstore_call(store, CFGSTORE_TEXT("lease/revoke"), request, strlen(request), &result, &error));
    cfgstore_result_free(result);
}

static void in_thread(void *(*work)(void *), void *argument) {
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, work, argument) == 0 && pthread_join(thread, NULL) == 0);
}

static void *put_succeeds(void *through) {
    OK(put(through));
    return NULL;
}

static void *put_is_fenced(void *through) {
    EXPECT(CFGSTORE_LOCK_LOST, put(through));
    return NULL;
}

static void *release_lost(void *lock) {
    CHECK(cfgstore_lock_release(lock, &error) == CFGSTORE_LOCK_LOST);
    return NULL;
}

static void *whole_request(void *through) {
    cfgstore_begin_request(through);
    cfgstore_end_request(through);
    return NULL;
}

static void *end_request(void *through) {
    cfgstore_end_request(through);
    return NULL;
}

static void every_write_of_the_holder_is_fenced(void) {
    cfgstore_lock_t *lock = take(store);
    cfgstore_txn_t *txn;
    int status;
    pid_t pid;
    OK(put(store));
    revoke_lease();

    put_is_fenced(store);
    put_is_fenced(other);
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_put_bytes(store, KEY, "2", 1, ANY, NULL, &error));
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_put_expiring(store, KEY, "2", 1, HOUR_MS, ANY, NULL, &error));
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_expire(store, KEY, HOUR_MS, ANY, NULL, &error));
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_set(store, CFGSTORE_TEXT("k.b"), "2", 1, ANY, NULL, &error));
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_remove(store, CFGSTORE_TEXT("k.a"), ANY, NULL, &error));
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_delete(store, KEY, ANY, NULL, NULL, &error));
    OK(cfgstore_txn_new(store, &txn, &error));
    OK(cfgstore_txn_put(txn, KEY, "2", 1, &error));
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_txn_commit(txn, NULL, &error));
    cfgstore_txn_free(txn);

    in_thread(put_succeeds, store);
    pid = fork();
    CHECK(pid >= 0);
    if (pid == 0)
        _exit(put(store) != CFGSTORE_OK);
    CHECK(waitpid(pid, &status, 0) == pid && status == 0);

    in_thread(release_lost, lock);
    OK(put(store));
}

static void taking_the_lock_again_ends_the_fence(void) {
    cfgstore_lock_t *lost = take(store), *again;
    revoke_lease();
    again = take(store);
    OK(put(store));
    release_lost(lost);
    OK(cfgstore_lock_release(again, &error));
}

static void a_leader_is_fenced(void) {
    cfgstore_leader_latch_t *latch;
    const cfgstore_lock_t *leadership;
    OK(cfgstore_leader_latch_start(store, CFGSTORE_TEXT("e"), NULL, 0, HOUR_MS, &latch, &error));
    OK(cfgstore_leader_latch_await(latch, HOUR_MS, &leadership, &error));
    revoke_lease();
    put_is_fenced(store);
    CHECK(cfgstore_leader_latch_close(latch, &error) == CFGSTORE_LOCK_LOST);
    OK(put(store));
}

static void a_request_releases_only_the_locks_of_its_thread(void) {
    cfgstore_lock_t *lock;
    cfgstore_begin_request(store);
    lock = take(store);
    in_thread(whole_request, store);
    OK(cfgstore_lock_is_held(lock, &error));
    cfgstore_end_request(store);
    EXPECT(CFGSTORE_LOCK_LOST, cfgstore_lock_is_held(lock, &error));
    OK(cfgstore_lock_release(lock, &error));
}

static void the_request_of_a_pinned_store_spans_threads(void) {
    cfgstore_t *mine;
    cfgstore_lock_t *lock;
    OK(cfgstore_pinned(store, &mine, &error));
    cfgstore_begin_request(mine);
    lock = take(mine);
    revoke_lease();
    in_thread(put_is_fenced, mine);
    in_thread(end_request, mine);
    OK(put(mine));
    OK(cfgstore_lock_release(lock, &error));
    cfgstore_close(mine);
}

static void *open_request(void *through) {
    cfgstore_begin_request(through);
    return NULL;
}

static void the_oldest_of_too_many_requests_keeps_its_locks(void) {
    cfgstore_lock_t *lock;
    int i;
    cfgstore_begin_request(other);
    lock = take(other);
    for (i = 0; i < 1024; i++)
        in_thread(open_request, other);
    cfgstore_end_request(other);
    OK(cfgstore_lock_is_held(lock, &error));
    OK(cfgstore_lock_release(lock, &error));
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    store = open_store(argv[1], "/fence/");
    other = open_store(argv[1], "/other/");
    every_write_of_the_holder_is_fenced();
    taking_the_lock_again_ends_the_fence();
    a_leader_is_fenced();
    a_request_releases_only_the_locks_of_its_thread();
    the_request_of_a_pinned_store_spans_threads();
    the_oldest_of_too_many_requests_keeps_its_locks();
    cfgstore_close(other);
    cfgstore_close(store);
    return 0;
}
