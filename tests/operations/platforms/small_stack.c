/* Uses a store from a thread with a stack of 64 KiB, or the platform's smallest, and with documents of the greatest depth and beyond.
 * usage: small_stack ADDRESS [CA_FILE] */
#include <cfgstore.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { DEEPEST = 512, TOO_DEEP = 3000 };
#define TEXT(text) text, strlen(text)

static cfgstore_error_t error;
static cfgstore_result_t *result;

static void check(cfgstore_status_t status, const char *what) {
    if (status != CFGSTORE_OK) {
        printf("%s: %s\n", what, error.message);
        exit(1);
    }
}

static void check_too_deep(cfgstore_status_t status, const char *what) {
    if (status != CFGSTORE_INVALID_ARGUMENT || !strstr(error.message, "512 levels")) printf("%s: not refused for its depth\n", what);
}

static char *repeat(char *end, const char *text, int times) {
    while (times--) end = stpcpy(end, text);
    return end;
}

static const char *nested(int depth, const char *leaf) {
    static char text[TOO_DEEP * 6 + 100];
    repeat(stpcpy(repeat(text, "{\"a\":", depth - 1), leaf), "}", depth - 1);
    return text;
}

static void *use(void *argument) {
    char **arguments = argument;
    cfgstore_text_t layers[] = {{TEXT("/own/")}, {TEXT("/base/")}};
    cfgstore_options_t options = {.size = sizeof options, .call_timeout_ms = 120000, .start_timeout_ms = 120000};
    options.address = arguments[1], options.address_length = strlen(arguments[1]);
    if (arguments[2]) options.ca_file = arguments[2], options.ca_file_length = strlen(arguments[2]);
    cfgstore_t *plain, *merged;
    check(cfgstore_open(&options, &plain, &error), "open");
    options.layers = layers, options.layer_count = 2, options.merge = 1;
    check(cfgstore_open(&options, &merged, &error), "open with layers");

    const int depths[] = {TOO_DEEP, DEEPEST};
    for (int i = 0; i < 2; i++) {
        check(cfgstore_put_bytes(plain, TEXT("/base/d"), TEXT(nested(depths[i], "{\"x\":1}")), CFGSTORE_ANY_REVISION, NULL, &error), "put");
        check(cfgstore_put_bytes(merged, TEXT("d"), TEXT(nested(depths[i], "{\"y\":2}")), CFGSTORE_ANY_REVISION, NULL, &error), "put");
        /* Any status is right for the document that is too deep, as long as the process survives. */
        cfgstore_status_t statuses[4];
        statuses[0] = cfgstore_tree(merged, TEXT(""), &result, &error);
        statuses[1] = cfgstore_set(merged, TEXT("d.b"), TEXT("3"), CFGSTORE_ANY_REVISION, NULL, &error);
        statuses[2] = cfgstore_remove(merged, TEXT("d.b"), CFGSTORE_ANY_REVISION, NULL, &error);
        statuses[3] = cfgstore_get_path(merged, TEXT("d.a"), &result, &error);
        for (int call = 0; call < 4 && depths[i] == DEEPEST; call++) check(statuses[call], "a deep document");
    }
    const cfgstore_item_t *item = cfgstore_result_item(result, 0);
    printf("%.*s\n", (int)item->value_length, (const char *)item->value);
    if (cfgstore_call(plain, TEXT("kv/range"), TEXT(nested(TOO_DEEP, "{}")), &result, &error) == CFGSTORE_OK) puts("accepted");
    for (int depth = 64; depth <= 128; depth += 63) {
        if (cfgstore_service_register(plain, TEXT(nested(depth, "{}")), NULL, &error) == CFGSTORE_OK) puts("registered");
    }

    cfgstore_watch_t *watch;
    int64_t revision;
    check(cfgstore_put(plain, TEXT("e"), TEXT(nested(DEEPEST, "{}")), CFGSTORE_ANY_REVISION, &revision, &error), "the deepest put");
    check(cfgstore_watch_open(plain, CFGSTORE_WATCH_KEY, TEXT("e"), revision, &watch, &error), "watch");
    check(cfgstore_watch_next(watch, 120000, &result, &error), "the change");
    cfgstore_watch_close(watch);

    const char *deeper = nested(DEEPEST + 1, "{}");
    check_too_deep(cfgstore_put(plain, TEXT("e"), TEXT(deeper), CFGSTORE_ANY_REVISION, NULL, &error), "put");
    check_too_deep(cfgstore_set(plain, TEXT("e"), TEXT(deeper), CFGSTORE_ANY_REVISION, NULL, &error), "set");
    check_too_deep(cfgstore_queue_put(plain, TEXT("jobs"), TEXT(deeper), &error), "job");

    static char flag[1000], key[200];
    char *rule = stpcpy(flag, "{\"state\":\"ENABLED\",\"variants\":{\"true\":true,\"false\":false},\"targeting\":");
    repeat(stpcpy(repeat(rule, "{\"!!\":", 46), "{\"var\":\"a\"}"), "}", 47);
    check(cfgstore_put(plain, TEXT("flags/deep"), TEXT(flag), CFGSTORE_ANY_REVISION, NULL, &error), "flag");
    if (!cfgstore_flag(plain, TEXT("deep"), false, TEXT(nested(48, "{}")))) puts("the flag is off");
    repeat(key, "t/", 64);
    check(cfgstore_put(plain, TEXT(key), TEXT("1"), CFGSTORE_ANY_REVISION, NULL, &error), "a key of 64 parts");
    check(cfgstore_tree(plain, TEXT(""), &result, &error), "the deepest tree");

    cfgstore_lock_t *lock;
    check(cfgstore_lock_acquire(plain, TEXT("job"), 60000, 0, &lock, &error), "lock");
    check(cfgstore_lock_release(lock, &error), "release");
    cfgstore_close(merged);
    cfgstore_close(plain);
    return NULL;
}

int main(int count, char **arguments) {
    pthread_t thread;
    pthread_attr_t small;
    long smallest = sysconf(_SC_THREAD_STACK_MIN);
    if (pthread_attr_init(&small) || pthread_attr_setstacksize(&small, smallest > 65536 ? smallest : 65536)) return 1;
    return count < 2 || pthread_create(&thread, &small, use, arguments) || pthread_join(thread, NULL);
}
