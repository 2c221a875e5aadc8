/* A refusal names the holder, also in a copy of the error and after a message of any length. */
#define _POSIX_C_SOURCE 200809L

#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "check.h"

#define HOUR_MS 3600000

static cfgstore_t *open_named(const char *address, const char *client_name) {
    cfgstore_options_t options = CFGSTORE_OPTIONS_INIT;
    cfgstore_t *store;
    options.address = address;
    options.address_length = strlen(address);
    options.client_name = client_name;
    options.client_name_length = strlen(client_name);
    OK(cfgstore_open(&options, &store, &error));
    return store;
}

static void a_copy_of_the_error_has_the_holder(const char *address) {
    cfgstore_t *store = open_named(address, "nightly");
    cfgstore_lock_t *lock, *second;
    cfgstore_lock_holder_t holder;
    cfgstore_error_t copy;
    char host[256];
    time_t before = time(NULL);
    pid_t child;
    int status;

    OK(cfgstore_lock_acquire(store, CFGSTORE_TEXT("export"), HOUR_MS, 0, &lock, &error));
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_lock_acquire(store, CFGSTORE_TEXT("export"), HOUR_MS, 0, &second, &error));
    CHECK(message_has("did not wait; the holder is this process"));
    copy = error;

    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_lock_acquire(store, NULL, 0, HOUR_MS, 0, &second, &error));
    CHECK(!cfgstore_error_lock_holder(&error, &holder) && !cfgstore_error_lock_holder(NULL, &holder));

    CHECK(cfgstore_error_lock_holder(&copy, NULL) && cfgstore_error_lock_holder(&copy, &holder));
    CHECK(gethostname(host, sizeof host) == 0 && strcmp(holder.host, host) == 0);
    CHECK(holder.pid == (uint32_t)getpid() && holder.is_this_process && strcmp(holder.client, "nightly") == 0);
    /* time() may lag behind the exact clock by a tick. */
    CHECK(before <= holder.since_unix_ms / 1000 && holder.since_unix_ms / 1000 <= time(NULL) + 1);

    child = fork();
    if (child == 0) {
        EXPECT(CFGSTORE_TIMEOUT, cfgstore_lock_acquire(store, CFGSTORE_TEXT("export"), HOUR_MS, 0, &second, &error));
        CHECK(cfgstore_error_lock_holder(&error, &holder));
        CHECK(holder.pid == (uint32_t)getppid() && !holder.is_this_process);
        _exit(0);
    }
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    OK(cfgstore_lock_release(lock, &error));
    cfgstore_close(store);
}

static void a_long_message_leaves_room_for_the_holder(const char *address) {
    char client_name[129] = {0}, name[120];
    cfgstore_t *store;
    cfgstore_lock_t *lock, *second;
    cfgstore_lock_holder_t holder;

    /* The message escapes both. */
    memset(client_name, '"', sizeof client_name - 1);
    memset(name, 0x1b, sizeof name);
    store = open_named(address, client_name);
    OK(cfgstore_lock_acquire(store, name, sizeof name, HOUR_MS, 0, &lock, &error));
    EXPECT(CFGSTORE_TIMEOUT, cfgstore_lock_acquire(store, name, sizeof name, HOUR_MS, 0, &second, &error));
    CHECK(cfgstore_error_lock_holder(&error, &holder) && strcmp(holder.client, client_name) == 0);
    CHECK(holder.pid == (uint32_t)getpid());
    OK(cfgstore_lock_release(lock, &error));
    cfgstore_close(store);
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    a_copy_of_the_error_has_the_holder(argv[1]);
    a_long_message_leaves_room_for_the_holder(argv[1]);
    return 0;
}
