/* A forked child closes every descriptor, reuses the numbers for its own files, and continues to use the store. */
#define _POSIX_C_SOURCE 200809L
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

#define FILES 100

static void write_and_read(cfgstore_t *store, const char *value) {
    cfgstore_result_t *result;
    const cfgstore_item_t *item;
    OK(cfgstore_put(store, CFGSTORE_TEXT("k"), value, strlen(value), CFGSTORE_ANY_REVISION, NULL, &error));
    OK(cfgstore_get(store, CFGSTORE_TEXT("k"), &result, &error));
    item = cfgstore_result_item(result, 0);
    CHECK(equals(item->value, item->value_length, value));
    cfgstore_result_free(result);
}

static void as_daemon(cfgstore_t *store, cfgstore_watch_t *watch) {
    cfgstore_result_t *result;
    struct stat found;
    int files[FILES], i;

    for (i = 3; i < 1024; i++)
        close(i);
    for (i = 0; i < FILES; i++) {
        FILE *file = tmpfile();
        CHECK(file != NULL);
        files[i] = fileno(file);
    }
    write_and_read(store, "daemon");
    OK(cfgstore_watch_next(watch, 20000, &result, &error));
    cfgstore_result_free(result);
    cfgstore_watch_close(watch);
    cfgstore_close(store);
    for (i = 0; i < FILES; i++)
        CHECK(fstat(files[i], &found) == 0 && S_ISREG(found.st_mode) && found.st_size == 0);
    exit(0);
}

int main(int argc, char **argv) {
    cfgstore_t *store;
    cfgstore_watch_t *watch;
    int status;
    pid_t pid;

    CHECK(argc == 2);
    store = open_store(argv[1], "/daemon/");
    write_and_read(store, "parent");
    OK(cfgstore_watch_open(store, CFGSTORE_WATCH_PREFIX, CFGSTORE_TEXT(""), 0, &watch, &error));
    pid = fork();
    CHECK(pid >= 0);
    if (pid == 0)
        as_daemon(store, watch);
    CHECK(waitpid(pid, &status, 0) == pid && WIFEXITED(status) && WEXITSTATUS(status) == 0);
    cfgstore_watch_close(watch);
    cfgstore_close(store);
    return 0;
}
