/* The handles of the recipes. The client core tests their rules. */
#include "check.h"

#define NAME CFGSTORE_TEXT("name")
#define POOL CFGSTORE_TEXT("pool")
#define TTL_MS 600000

static cfgstore_t *store;

static cfgstore_status_t guarded_write(const cfgstore_lock_t *lock) {
    cfgstore_txn_t *txn;
    cfgstore_status_t status;
    OK(cfgstore_txn_new(store, &txn, &error));
    OK(cfgstore_txn_put(txn, NAME, "1", 1, &error));
    status = cfgstore_txn_if_held(txn, lock, &error);
    if (status == CFGSTORE_OK)
        status = cfgstore_txn_commit(txn, NULL, &error);
    cfgstore_txn_free(txn);
    return status;
}

static void locks(void) {
    cfgstore_lock_t *held[4], *lock;
    for (int i = 0; i < 2; i++) {
        OK(cfgstore_read_lock_acquire(store, NAME, TTL_MS, 0, &held[i], &error));
        OK(cfgstore_semaphore_acquire(store, POOL, 2, TTL_MS, 0, &held[2 + i], &error));
    }
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_write_lock_acquire(store, NAME, TTL_MS, 10, &lock, &error));
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_semaphore_acquire(store, POOL, 2, TTL_MS, 0, &lock, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_semaphore_acquire(store, POOL, 0, TTL_MS, 0, &lock, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, guarded_write(lock));
    for (int i = 0; i < 4; i++)
        OK(cfgstore_lock_release(held[i], &error));
    OK(cfgstore_write_lock_acquire(store, NAME, TTL_MS, 0, &lock, &error));
    OK(guarded_write(lock));
    OK(cfgstore_lock_release(lock, &error));
}

static void election(void) {
    cfgstore_leader_latch_t *first, *second;
    const cfgstore_lock_t *leadership;
    cfgstore_result_t *result;
    EXPECT(CFGSTORE_NOT_FOUND, cfgstore_leader(store, NAME, &result, &error));
    OK(cfgstore_leader_latch_start(store, NAME, NULL, 0, TTL_MS, &first, &error));
    OK(cfgstore_leader_latch_start(store, NAME, "b", 1, TTL_MS, &second, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_leader_latch_await(second, 0, NULL, &error));
    OK(cfgstore_leader_latch_await(second, 0, &leadership, &error));
    CHECK(leadership == NULL);
    OK(cfgstore_leader_latch_close(first, &error));
    OK(cfgstore_leader_latch_await(second, 0, &leadership, &error));
    OK(guarded_write(leadership));
    OK(cfgstore_leader(store, NAME, &result, &error));
    CHECK(equals(cfgstore_result_item(result, 0)->value, cfgstore_result_item(result, 0)->value_length, "b"));
    cfgstore_result_free(result);
    OK(cfgstore_leader_latch_close(second, &error));
}

static void barrier(void) {
    cfgstore_double_barrier_t *first, *second;
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_double_barrier_enter(store, NAME, 2, TTL_MS, 0, &first, &error));
    OK(cfgstore_double_barrier_enter(store, NAME, 1, TTL_MS, 0, &first, &error));
    OK(cfgstore_double_barrier_enter(store, NAME, 1, TTL_MS, 0, &second, &error));
    OK(guarded_write(cfgstore_double_barrier_lock(first)));
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_double_barrier_leave(first, 0, &error));
    OK(cfgstore_double_barrier_leave(second, 0, &error));
    OK(cfgstore_double_barrier_leave(first, 0, &error));
    OK(cfgstore_double_barrier_close(first, &error));
    OK(cfgstore_double_barrier_close(second, &error));
}

static void shared_work(void) {
    cfgstore_share_t *first, *second;
    const cfgstore_lock_t *lock;
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_share_rebalance(NULL, 0, &error));
    CHECK(!cfgstore_share_lock(NULL, 0) && !cfgstore_share_is_standby(NULL, 0));
    OK(cfgstore_share_join(store, NAME, 1, 1, TTL_MS, &first, &error));
    OK(cfgstore_share_join(store, NAME, 1, 1, TTL_MS, &second, &error));
    OK(cfgstore_share_rebalance(first, 0, &error));
    lock = cfgstore_share_lock(first, 0);
    CHECK(!cfgstore_share_lock(first, -1) && !cfgstore_share_lock(first, 1));
    OK(cfgstore_share_rebalance(second, 0, &error));
    CHECK(!cfgstore_share_lock(second, 0) && cfgstore_share_is_standby(second, 0));
    /* The pointer outlasts one more call. */
    OK(cfgstore_share_rebalance(first, 0, &error));
    OK(guarded_write(lock));
    OK(cfgstore_share_close(first, &error));
    OK(cfgstore_share_rebalance(second, 0, &error));
    OK(guarded_write(cfgstore_share_lock(second, 0)));
    OK(cfgstore_share_close(second, &error));
}

static void queue(void) {
    cfgstore_job_t *job;
    const char *value;
    size_t length;
    int64_t count;
    OK(cfgstore_queue_take(store, NAME, TTL_MS, 10, &job, &error));
    CHECK(!job && !cfgstore_job_id(job) && !cfgstore_job_lock(job) && !cfgstore_job_attempts(job));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_job_complete(job, &error));
    OK(cfgstore_queue_put(store, NAME, "a\0b", 3, &error));
    for (int attempt = 1; attempt <= 2; attempt++) {
        OK(cfgstore_job_release(job, &error));
        OK(cfgstore_queue_take(store, NAME, TTL_MS, 0, &job, &error));
        CHECK(cfgstore_job_attempts(job) == attempt && strlen(cfgstore_job_id(job)) == 33);
    }
    OK(cfgstore_job_value(job, &value, &length, &error));
    CHECK(length == 3 && memcmp(value, "a\0b", 3) == 0);
    OK(cfgstore_queue_count(store, NAME, &count, &error));
    CHECK(count == 1);
    OK(guarded_write(cfgstore_job_lock(job)));
    OK(cfgstore_job_complete(job, &error));
    EXPECT(CFGSTORE_LOCK_LOST, guarded_write(cfgstore_job_lock(job)));
    /* The job keeps the store open. */
    cfgstore_close(store);
    OK(cfgstore_job_release(job, &error));
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    store = open_store(argv[1], "/recipes/");
    locks();
    election();
    barrier();
    shared_work();
    queue();
    return 0;
}
