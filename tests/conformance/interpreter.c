/* Runs the commands of the conformance table with the C library. README.md describes the protocol. */
#define _POSIX_C_SOURCE 200809L
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cfgstore.h"

#define MAX_WORDS 12
#define MAX_HELD 128
#define MAX_PARTS 16
#define TEXT(index) word[index], strlen(word[index])
#define IS(name) (strcmp(word[0], name) == 0)
#define TRY(call) do { cfgstore_status_t tried = (call); if (tried != CFGSTORE_OK) return tried; } while (0)

/* What the process holds under one name. `lock` belongs to the one handle that is not NULL. */
typedef struct {
    char name[32];
    const cfgstore_lock_t *lock;
    cfgstore_lock_t *plain;
    cfgstore_leader_latch_t *latch;
    cfgstore_double_barrier_t *barrier;
    cfgstore_job_t *job;
    cfgstore_share_t *share;
    cfgstore_view_t *view;
    cfgstore_value_watch_t *values;
    cfgstore_watch_t *watch;
    /* The last revision from the watch, which may have several changes. */
    cfgstore_result_t *changes;
    size_t changes_returned;
} held_t;

static cfgstore_t *store;
static char address[1024], prefix[256];
/* The names of the watches that were opened last. */
static held_t *last_watch, *last_values;
static held_t helds[MAX_HELD];
static cfgstore_error_t error;
/* The command. Omitted arguments are empty. */
static char *word[MAX_WORDS];
/* The result of the command as JSON. Null if nothing is written. */
static FILE *out;
/* Both are freed after each command. */
static cfgstore_result_t *result;
static cfgstore_txn_t *txn;
static cfgstore_service_watch_t *lists;
static int64_t list_wait_ms;
static const char *const health_names[] = {"", "passing", "warning", "critical"};

static int64_t number(int index, int64_t omitted) { return *word[index] ? atoll(word[index]) : omitted; }

static int64_t millis(int index) { return (int64_t)(atof(word[index]) * 1000); }

static cfgstore_status_t print_number(int64_t value) { return fprintf(out, "%" PRId64, value), CFGSTORE_OK; }

static cfgstore_status_t print_bool(bool value) { return fputs(value ? "true" : "false", out), CFGSTORE_OK; }

/* Prints true for success and false for the status `no`, and passes other failures on. */
static cfgstore_status_t print_unless(cfgstore_status_t no, cfgstore_status_t status) {
    return status == CFGSTORE_OK || status == no ? print_bool(status != no) : status;
}

static cfgstore_status_t print_value(void) {
    const cfgstore_item_t *item = cfgstore_result_item(result, 0);
    return fwrite(item->value, 1, item->value_length, out), CFGSTORE_OK;
}

static cfgstore_status_t print_text(void) {
    const cfgstore_item_t *item = cfgstore_result_item(result, 0);
    fputc('"', out);
    for (size_t i = 0; i < item->value_length; i++) fprintf(out, "\\u%04x", (unsigned char)item->value[i]);
    return fputc('"', out), CFGSTORE_OK;
}

static cfgstore_options_t options_for(const char *own_prefix) {
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    options.address = address, options.address_length = strlen(address);
    options.prefix = own_prefix, options.prefix_length = strlen(own_prefix);
    return options;
}

static cfgstore_status_t reopen(cfgstore_options_t options) {
    cfgstore_t *opened;
    TRY(cfgstore_open(&options, &opened, &error));
    cfgstore_close(store);
    store = opened;
    return CFGSTORE_OK;
}

static cfgstore_status_t open_for_releases(void) {
    static const char *const modes[] = {"off", "request", "host", "canary"};
    cfgstore_options_t options = options_for(prefix);
    while (options.release <= CFGSTORE_RELEASE_CANARY && strcmp(word[1], modes[options.release]) != 0) options.release++;
    return reopen(options);
}

static cfgstore_status_t open_layers(void) {
    char names[MAX_WORDS][2 * sizeof prefix];
    cfgstore_text_t layers[MAX_WORDS];
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    options.address = address, options.address_length = strlen(address);
    options.layers = layers, options.merge = strcmp(word[1], "true") == 0;
    for (int i = 2; i < MAX_WORDS && *word[i]; i++) {
        snprintf(names[i], sizeof names[i], "%s%s", prefix, word[i]);
        layers[options.layer_count++] = (cfgstore_text_t){names[i], strlen(names[i])};
    }
    return reopen(options);
}

static held_t *held_as(const char *name) {
    for (held_t *entry = helds; entry < helds + MAX_HELD; entry++) {
        if (!*entry->name) snprintf(entry->name, sizeof entry->name, ":%s", name);
        if (strncmp(entry->name + 1, name, sizeof entry->name - 2) == 0) return entry;
    }
    abort();
}

static held_t *held(void) { return held_as(word[1]); }

static cfgstore_status_t keep(const cfgstore_lock_t *lock) { return print_bool((held()->lock = lock) != NULL); }

static cfgstore_status_t release(held_t *entry) {
    held_t was = *entry;
    entry->lock = entry->plain = NULL, entry->latch = NULL, entry->barrier = NULL, entry->job = NULL;
    if (was.latch) return cfgstore_leader_latch_close(was.latch, &error);
    if (was.barrier) return cfgstore_double_barrier_close(was.barrier, &error);
    if (was.job) return cfgstore_job_release(was.job, &error);
    return cfgstore_lock_release(was.plain, &error);
}

/* Each word is a verb, a name and perhaps a revision or a value. C has no condition that a name exists. */
static cfgstore_status_t commit_steps(void) {
    int64_t revision;
    TRY(cfgstore_txn_new(store, &txn, &error));
    for (int i = 1; i < MAX_WORDS && *word[i]; i++) {
        const char *verb = strtok(word[i], " "), *name = strtok(NULL, " "), *argument = strtok(NULL, "");
        if (strcmp(verb, "put") == 0) TRY(cfgstore_txn_put(txn, name, strlen(name), argument, strlen(argument), &error));
        else if (strcmp(verb, "delete") == 0) TRY(cfgstore_txn_delete(txn, name, strlen(name), &error));
        else if (strcmp(verb, "if_absent") == 0) TRY(cfgstore_txn_if_revision(txn, name, strlen(name), 0, &error));
        else TRY(cfgstore_txn_if_revision(txn, name, strlen(name), atoll(argument), &error));
    }
    TRY(cfgstore_txn_commit(txn, &revision, &error));
    return print_number(revision);
}

static void close_watch(held_t *entry) {
    cfgstore_result_free(entry->changes);
    cfgstore_watch_close(entry->watch);
    entry->watch = NULL, entry->changes = NULL, entry->changes_returned = 0;
}

static cfgstore_status_t next_change(void) {
    held_t *entry = *word[2] ? held_as(word[2]) : last_watch;
    if (entry->changes_returned == cfgstore_result_count(entry->changes)) {
        cfgstore_result_free(entry->changes);
        entry->changes = NULL, entry->changes_returned = 0;
        cfgstore_status_t status = cfgstore_watch_next(entry->watch, millis(1), &entry->changes, &error);
        if (status != CFGSTORE_OK) return status == CFGSTORE_TIMEOUT ? CFGSTORE_OK : status;
    }
    const cfgstore_item_t *item = cfgstore_result_item(entry->changes, entry->changes_returned++);
    fprintf(out, "[\"%.*s\",", (int)item->key_length, item->key);
    if (item->kind == CFGSTORE_ITEM_DELETE) fputs("\"deleted\"]", out);
    else fprintf(out, "%.*s]", (int)item->value_length, item->value);
    return CFGSTORE_OK;
}

static cfgstore_status_t next_value(void) {
    const held_t *entry = *word[2] ? held_as(word[2]) : last_values;
    cfgstore_status_t status = cfgstore_value_watch_next(entry->values, millis(1), &result, &error);
    if (status != CFGSTORE_OK) return status == CFGSTORE_TIMEOUT || status == CFGSTORE_CANCELED ? CFGSTORE_OK : status;
    const cfgstore_item_t *item = cfgstore_result_item(result, 0);
    fprintf(out, "[%.*s]", (int)item->value_length, item->value);
    return CFGSTORE_OK;
}

static cfgstore_status_t print_instances(cfgstore_instances_t *instances) {
    const cfgstore_instance_t *instance;
    fputc('[', out);
    for (size_t i = 0; (instance = cfgstore_instances_item(instances, i)); i++) {
        fprintf(out, "%s\"%u %s\"", i ? "," : "", (unsigned)instance->port, health_names[instance->health]);
    }
    cfgstore_instances_free(instances);
    return fputc(']', out), CFGSTORE_OK;
}

/* Runs the operations of service discovery, and refuses all others. */
static cfgstore_status_t run_on_service(void) {
    char name[1024];
    size_t length = (size_t)snprintf(name, sizeof name, "%s%.256s", prefix, word[1]);
    cfgstore_text_t tag = {TEXT(2)};
    cfgstore_lookup_t options = CFGSTORE_LOOKUP_INIT;
    cfgstore_instances_t *found;
    options.tags = &tag, options.tag_count = tag.length > 0;
    options.all = strcmp(word[3], "all") == 0, options.fallback = strcmp(word[3], "fallback") == 0;
    options.datacenter = word[4], options.datacenter_length = strlen(word[4]);
    if (IS("register")) {
        char json[4096];
        bool is_pending;
        snprintf(json, sizeof json, "{\"name\":\"%s\",\"id\":\"%s%s\",%s", name, prefix, word[2], word[3] + 1);
        TRY(cfgstore_service_register(store, json, strlen(json), &is_pending, &error));
        return print_bool(is_pending);
    } else if (IS("deregister")) {
        return cfgstore_service_deregister(store, name, length, NULL, &error);
    } else if (IS("heartbeat")) {
        int32_t health = CFGSTORE_HEALTH_CRITICAL;
        while (health > 0 && strcmp(health_names[health], word[2]) != 0) health--;
        return cfgstore_service_heartbeat(store, name, length, NULL, 0, health, NULL, 0, NULL, &error);
    } else if (IS("maintain")) {
        return cfgstore_service_maintain(store, name, length, *word[2] ? word[2] : NULL, tag.length, NULL, &error);
    } else if (IS("find")) {
        TRY(cfgstore_service_find(store, name, length, &options, &found, &error));
    } else if (IS("pick")) {
        TRY(cfgstore_service_pick(store, name, length, &options, &found, &error));
    } else if (IS("watch_service")) {
        cfgstore_service_watch_close(lists);
        list_wait_ms = millis(2);
        return cfgstore_service_watch_open(store, name, length, NULL, &lists, &error);
    } else if (IS("next_list")) {
        cfgstore_status_t status = cfgstore_service_watch_next(lists, list_wait_ms, &found, &error);
        if (status != CFGSTORE_OK) return status == CFGSTORE_TIMEOUT ? CFGSTORE_OK : status;
    } else {
        fprintf(stderr, "there is no operation %s\n", word[0]);
        exit(2);
    }
    return print_instances(found);
}

static cfgstore_status_t run(void) {
    const cfgstore_item_t *item;
    int64_t revision;
    if (IS("open")) {
        cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
        options.address = word[1], options.address_length = strlen(word[1]);
        options.prefix = word[2], options.prefix_length = strlen(word[2]);
        options.call_timeout_ms = millis(3), options.max_staleness_ms = millis(4);
        TRY(cfgstore_open(&options, &store, &error));
        snprintf(address, sizeof address, "%s", word[1]);
        snprintf(prefix, sizeof prefix, "%s", word[2]);
    } else if (IS("layers")) {
        return open_layers();
    } else if (IS("open_prefix")) {
        return reopen(options_for(word[1]));
    } else if (IS("releases")) {
        return open_for_releases();
    } else if (IS("get")) {
        TRY(cfgstore_get(store, TEXT(1), &result, &error));
        return print_value();
    } else if (IS("get_path")) {
        TRY(cfgstore_get_path(store, TEXT(1), &result, &error));
        return print_value();
    } else if (IS("tree")) {
        TRY(cfgstore_tree(store, TEXT(1), &result, &error));
        return print_value();
    } else if (IS("tree_text")) {
        TRY(cfgstore_tree(store, TEXT(1), &result, &error));
        return print_text();
    } else if (IS("get_text")) {
        TRY(cfgstore_get_bytes(store, TEXT(1), &result, &error));
        return print_text();
    } else if (IS("get_bytes")) {
        TRY(cfgstore_get_bytes(store, TEXT(1), &result, &error));
        item = cfgstore_result_item(result, 0);
        fputc('"', out);
        for (size_t i = 0; i < item->value_length; i++) fprintf(out, "%02x", (unsigned char)item->value[i]);
        fputc('"', out);
    } else if (IS("has")) {
        return print_unless(CFGSTORE_NOT_FOUND, cfgstore_get_path(store, TEXT(1), &result, &error));
    } else if (IS("all")) {
        TRY(cfgstore_range(store, TEXT(1), 0, 0, &result, &error));
        fputc('{', out);
        for (size_t i = 0; (item = cfgstore_result_item(result, i)); i++) {
            fprintf(out, "%s\"%.*s\":", i ? "," : "", (int)item->key_length, item->key);
            fwrite(item->value, 1, item->value_length, out);
        }
        fputc('}', out);
    } else if (IS("revision_of")) {
        TRY(cfgstore_entry(store, TEXT(1), &result, &error));
        return print_number(cfgstore_result_item(result, 0)->mod_revision);
    } else if (IS("entry")) {
        TRY(cfgstore_entry(store, TEXT(1), &result, &error));
        item = cfgstore_result_item(result, 0);
        fprintf(out, "[%.*s,%" PRId64 "]", (int)item->value_length, item->value, item->mod_revision);
    } else if (IS("put_text")) {
        TRY(cfgstore_put_bytes(store, TEXT(1), TEXT(2), CFGSTORE_ANY_REVISION, &revision, &error));
        return print_number(revision);
    } else if (IS("put")) {
        TRY(cfgstore_put(store, TEXT(1), TEXT(2), number(3, CFGSTORE_ANY_REVISION), &revision, &error));
        return print_number(revision);
    } else if (IS("put_bytes")) {
        size_t length = strlen(word[2]) / 2;
        for (size_t i = 0; i < length; i++) {
            word[2][i] = (char)strtol((char[]){word[2][2 * i], word[2][2 * i + 1], 0}, NULL, 16);
        }
        TRY(cfgstore_put_bytes(store, TEXT(1), word[2], length, CFGSTORE_ANY_REVISION, &revision, &error));
        return print_number(revision);
    } else if (IS("put_ttl")) {
        int64_t if_revision = number(4, CFGSTORE_ANY_REVISION);
        TRY(cfgstore_put_expiring(store, TEXT(1), TEXT(2), millis(3), if_revision, &revision, &error));
        return print_number(revision);
    } else if (IS("put_two_ttl")) {
        TRY(cfgstore_txn_new(store, &txn, &error));
        TRY(cfgstore_txn_put_expiring(txn, TEXT(1), CFGSTORE_TEXT("1"), millis(3), &error));
        TRY(cfgstore_txn_put_expiring(txn, TEXT(2), CFGSTORE_TEXT("2"), millis(3), &error));
        TRY(cfgstore_txn_commit(txn, &revision, &error));
        return print_number(revision);
    } else if (IS("expire")) {
        TRY(cfgstore_expire(store, TEXT(1), millis(2), number(3, CFGSTORE_ANY_REVISION), &revision, &error));
        return print_number(revision);
    } else if (IS("ttl")) {
        int64_t ttl_ms;
        TRY(cfgstore_ttl(store, TEXT(1), &ttl_ms, &error));
        if (ttl_ms >= 0) fprintf(out, "%.3f", (double)ttl_ms / 1000);
    } else if (IS("set")) {
        TRY(cfgstore_set(store, TEXT(1), TEXT(2), number(3, CFGSTORE_ANY_REVISION), &revision, &error));
        return print_number(revision);
    } else if (IS("remove")) {
        TRY(cfgstore_remove(store, TEXT(1), number(2, CFGSTORE_ANY_REVISION), &revision, &error));
        return print_number(revision);
    } else if (IS("delete")) {
        TRY(cfgstore_delete(store, TEXT(1), number(2, CFGSTORE_ANY_REVISION), NULL, NULL, &error));
    } else if (IS("move")) {
        TRY(cfgstore_txn_new(store, &txn, &error));
        TRY(cfgstore_txn_if_revision(txn, TEXT(1), number(2, 0), &error));
        TRY(cfgstore_txn_delete(txn, TEXT(1), &error));
        TRY(cfgstore_txn_put(txn, TEXT(3), TEXT(4), &error));
        TRY(cfgstore_txn_commit(txn, &revision, &error));
        return print_number(revision);
    } else if (IS("txn")) {
        return commit_steps();
    } else if (IS("put_if_held")) {
        TRY(cfgstore_txn_new(store, &txn, &error));
        TRY(cfgstore_txn_if_held(txn, held()->lock, &error));
        TRY(cfgstore_txn_put(txn, TEXT(2), TEXT(3), &error));
        TRY(cfgstore_txn_commit(txn, &revision, &error));
        return print_number(revision);
    } else if (IS("call")) {
        TRY(cfgstore_call(store, TEXT(1), TEXT(2), &result, &error));
        return print_value();
    } else if (IS("pin")) {
        TRY(cfgstore_pin(store, &revision, &error));
        return print_number(revision);
    } else if (IS("unpin")) {
        cfgstore_unpin(store);
    } else if (IS("refresh")) {
        TRY(cfgstore_refresh(store, &revision, &error));
        return print_number(revision);
    } else if (IS("flag")) {
        TRY(cfgstore_flag_details(store, TEXT(1), TEXT(2), TEXT(3), &result, &error));
        const char *details = (const char *)cfgstore_result_item(result, 0)->value;
        fprintf(out, "%.*s}", (int)(strstr(details, ",\"message\":") - details), details);
    } else if (IS("is_on")) {
        return print_bool(cfgstore_flag(store, TEXT(1), false, TEXT(2)));
    } else if (IS("flag_or")) {
        return print_bool(cfgstore_flag(store, TEXT(1), strcmp(word[2], "true") == 0, NULL, 0));
    } else if (IS("subject")) {
        return cfgstore_set_subject(store, TEXT(1), &error);
    } else if (IS("begin")) {
        cfgstore_begin_request(store);
    } else if (IS("end")) {
        cfgstore_end_request(store);
    } else if (IS("fail")) {
        cfgstore_fail_request(store);
    } else if (IS("view")) {
        TRY(cfgstore_view_open(store, &held()->view, &error));
    } else if (IS("view_get")) {
        const char *value;
        size_t length;
        TRY(cfgstore_view_get(held()->view, TEXT(2), &value, &length, &error));
        fwrite(value, 1, length, out);
    } else if (IS("agent_alive")) {
        cfgstore_mirror_status_t mirror;
        TRY(cfgstore_mirror_status(store, &mirror, &error));
        return print_bool(mirror.agent_alive);
    } else if (IS("watch")) {
        close_watch(last_watch = held());
        TRY(cfgstore_watch_open(store, CFGSTORE_WATCH_PREFIX, TEXT(1), number(2, 0), &last_watch->watch, &error));
    } else if (IS("close_watch")) {
        close_watch(held());
    } else if (IS("next_change")) {
        return next_change();
    } else if (IS("watch_value")) {
        last_values = held();
        cfgstore_value_watch_close(last_values->values);
        TRY(cfgstore_value_watch_open(store, TEXT(1), &last_values->values, &error));
    } else if (IS("next_value")) {
        return next_value();
    } else if (IS("close_value")) {
        cfgstore_value_watch_stop(last_values->values);
    } else if (IS("lock")) {
        TRY(cfgstore_lock_acquire(store, TEXT(1), millis(2), millis(3), &held()->plain, &error));
        return keep(held()->plain);
    } else if (IS("many_locks")) {
        for (int i = 1; i <= number(1, 0); i++) {
            char name[32];
            cfgstore_lock_t *until_exit;
            snprintf(name, sizeof name, "many%d", i);
            TRY(cfgstore_lock_acquire(store, name, strlen(name), 3600000, 0, &until_exit, &error));
        }
    } else if (IS("read_lock")) {
        TRY(cfgstore_read_lock_acquire(store, TEXT(1), millis(2), millis(3), &held()->plain, &error));
        return keep(held()->plain);
    } else if (IS("write_lock")) {
        TRY(cfgstore_write_lock_acquire(store, TEXT(1), millis(2), millis(3), &held()->plain, &error));
        return keep(held()->plain);
    } else if (IS("try_read")) {
        cfgstore_lock_t *lock;
        cfgstore_status_t status = cfgstore_read_lock_acquire(store, TEXT(1), 60000, 0, &lock, &error);
        if (status != CFGSTORE_OK) return cfgstore_error_is_busy(&error) ? print_bool(false) : status;
        TRY(cfgstore_lock_release(lock, &error));
        return print_bool(true);
    } else if (IS("upgrade")) {
        TRY(cfgstore_lock_upgrade(held()->lock, millis(2), &error));
    } else if (IS("downgrade")) {
        TRY(cfgstore_lock_downgrade(held()->lock, &error));
    } else if (IS("semaphore")) {
        TRY(cfgstore_semaphore_acquire(store, TEXT(1), number(4, 1), millis(2), millis(3), &held()->plain, &error));
        return keep(held()->plain);
    } else if (IS("lead")) {
        const cfgstore_lock_t *leadership;
        if (!held()->latch) {
            TRY(cfgstore_leader_latch_start(store, TEXT(1), TEXT(4), millis(2), &held()->latch, &error));
        }
        cfgstore_status_t status = cfgstore_leader_latch_await(held()->latch, millis(3), &leadership, &error);
        if (status == CFGSTORE_OK) return keep(leadership);
        /* A failure ends the candidacy. */
        cfgstore_leader_latch_close(held()->latch, NULL);
        held()->latch = NULL;
        return status;
    } else if (IS("leader")) {
        cfgstore_status_t status = cfgstore_leader(store, TEXT(1), &result, &error);
        if (status != CFGSTORE_OK) return status == CFGSTORE_NOT_FOUND ? CFGSTORE_OK : status;
        item = cfgstore_result_item(result, 0);
        fprintf(out, "\"%.*s\"", (int)item->value_length, item->value);
    } else if (IS("enter")) {
        cfgstore_double_barrier_t **barrier = &held()->barrier;
        TRY(cfgstore_double_barrier_enter(store, TEXT(1), number(4, 0), millis(2), millis(3), barrier, &error));
        return keep(cfgstore_double_barrier_lock(*barrier));
    } else if (IS("leave")) {
        TRY(cfgstore_double_barrier_leave(held()->barrier, millis(2), &error));
        TRY(release(held()));
    } else if (IS("put_job")) {
        TRY(cfgstore_queue_put(store, TEXT(1), TEXT(2), &error));
    } else if (IS("count_jobs")) {
        int64_t count;
        TRY(cfgstore_queue_count(store, TEXT(1), &count, &error));
        return print_number(count);
    } else if (IS("take_job")) {
        TRY(cfgstore_queue_take(store, TEXT(1), millis(2), millis(3), &held()->job, &error));
        return keep(cfgstore_job_lock(held()->job));
    } else if (IS("job")) {
        const char *value;
        size_t length;
        TRY(cfgstore_job_value(held()->job, &value, &length, &error));
        fprintf(out, "[%.*s,%" PRId64 "]", (int)length, value, cfgstore_job_attempts(held()->job));
    } else if (IS("complete")) {
        TRY(cfgstore_job_complete(held()->job, &error));
        TRY(release(held()));
    } else if (IS("share")) {
        TRY(cfgstore_share_join(store, TEXT(1), number(3, 0), number(4, 0), millis(2), &held()->share, &error));
    } else if (IS("rebalance")) {
        int owned = 0, standby = 0;
        TRY(cfgstore_share_rebalance(held()->share, millis(2), &error));
        for (int part = 0; part < MAX_PARTS; part++) {
            owned += cfgstore_share_lock(held()->share, part) != NULL;
            standby += cfgstore_share_is_standby(held()->share, part);
        }
        fprintf(out, "[%d,%d]", owned, standby);
    } else if (IS("part")) {
        const cfgstore_lock_t *lock = NULL;
        for (int part = 0; part < MAX_PARTS && !lock; part++) lock = cfgstore_share_lock(held()->share, part);
        return keep(lock);
    } else if (IS("close")) {
        cfgstore_share_t *share = held()->share;
        held()->share = NULL, held()->lock = NULL;
        TRY(cfgstore_share_close(share, &error));
    } else if (IS("held")) {
        return print_unless(CFGSTORE_LOCK_LOST, cfgstore_lock_is_held(held()->lock, &error));
    } else if (IS("token")) {
        return print_number(cfgstore_lock_token(held()->lock));
    } else if (IS("release")) {
        TRY(release(held()));
    } else {
        return run_on_service();
    }
    return CFGSTORE_OK;
}

int main(void) {
    char *line = NULL, *json;
    size_t capacity = 0, json_length;
    while (getline(&line, &capacity, stdin) > 0) {
        char *rest = line;
        for (int i = 0; i < MAX_WORDS; i++) {
            word[i] = rest;
            rest += strcspn(rest, "\t\n");
            if (*rest) *rest++ = 0;
        }
        out = open_memstream(&json, &json_length);
        cfgstore_status_t status = run();
        fclose(out);
        if (status == CFGSTORE_OK) {
            printf("ok\t%s\n", json_length ? json : "null");
        } else {
            const char *kind = cfgstore_status_name(cfgstore_status_kind(status)) + strlen("CFGSTORE_");
            if (status == CFGSTORE_TIMEOUT && cfgstore_error_is_busy(&error)) kind = "LOCK_BUSY";
            const char *flag = cfgstore_status_retryable(status) ? "retryable" : "final";
            if (cfgstore_status_maybe_committed(status)) flag = "maybe-committed";
            for (char *newline; (newline = strchr(error.message, '\n'));) *newline = ' ';
            printf("error\t%s\t%s\t%s\n", kind, flag, error.message);
        }
        fflush(stdout);
        free(json);
        cfgstore_result_free(result), result = NULL;
        cfgstore_txn_free(txn), txn = NULL;
    }
    return 0;
}
