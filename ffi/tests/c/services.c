/* The structs and handles of service discovery. The conformance table has its behaviour. */
#define _POSIX_C_SOURCE 200809L
#include <poll.h>

#include "check.h"

#define NAME CFGSTORE_TEXT("pay")
#define WAIT_MS 50000

static cfgstore_t *store;

static void bad_input(void) {
    cfgstore_lookup_t options = CFGSTORE_LOOKUP_INIT;
    cfgstore_service_watch_t *watch;
    cfgstore_instances_t *found;
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_register(store, CFGSTORE_TEXT("{"), NULL, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_deregister(NULL, NAME, NULL, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_heartbeat(store, NAME, NULL, 0, 0, NULL, 0, NULL, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_maintain(store, NAME, NULL, 1, NULL, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_find(store, NAME, NULL, NULL, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_find(store, CFGSTORE_TEXT("\xff"), NULL, &found, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_watch_next(NULL, 0, &found, &error));
    options.fallback = 1;
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_watch_open(store, NAME, &options, &watch, &error));
    options.tag_count = 1;
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_pick(store, NAME, &options, &found, &error));
    options.tag_count = 0, options.size = 8;
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_pick(store, NAME, &options, &found, &error));
    CHECK(!found && !watch && !cfgstore_instances_count(NULL) && !cfgstore_instances_item(NULL, 0));
    cfgstore_instances_free(NULL);
    cfgstore_service_watch_close(NULL);
}

static void one_instance(void) {
    static const char registration[] = "{\"name\":\"pay\",\"id\":\"one\",\"address\":\"::1\",\"port\":8080,"
                                       "\"weights\":{\"warning\":7},\"check\":{\"ttl\":600}}";
    struct pollfd readable = {0, POLLIN, 0};
    cfgstore_service_watch_t *watch;
    cfgstore_instances_t *found;
    const cfgstore_instance_t *instance;
    cfgstore_status_t status;
    bool is_pending = true;

    OK(cfgstore_service_watch_open(store, NAME, NULL, &watch, &error));
    OK(cfgstore_service_watch_next(watch, 0, &found, &error));
    CHECK(found && cfgstore_instances_count(found) == 0);
    cfgstore_instances_free(found);
    OK(cfgstore_service_watch_fd(watch, &readable.fd, &error));

    OK(cfgstore_service_register(store, registration, strlen(registration), NULL, &error));
    while (is_pending) {
        OK(cfgstore_service_heartbeat(store, CFGSTORE_TEXT("one"), NULL, 0, CFGSTORE_HEALTH_WARNING,
                                      CFGSTORE_TEXT("slow disk"), &is_pending, &error));
    }
    OK(cfgstore_service_local(store, &found, &error));
    CHECK(strstr(cfgstore_instances_item(found, 0)->json, "\"output\":\"slow disk\""));
    cfgstore_instances_free(found);

    while ((status = cfgstore_service_watch_next(watch, 0, &found, &error)) == CFGSTORE_TIMEOUT)
        CHECK(poll(&readable, 1, WAIT_MS) == 1);
    CHECK(status == CFGSTORE_OK);
    /* The list outlives its watch and its store. */
    cfgstore_service_watch_close(watch);
    cfgstore_close(store);
    instance = cfgstore_instances_item(found, 0);
    CHECK(!strcmp(instance->id, "one") && !strcmp(instance->address, "::1") && *instance->host && !*instance->datacenter);
    CHECK(instance->port == 8080 && instance->weight == 7 && instance->health == CFGSTORE_HEALTH_WARNING);
    CHECK(!cfgstore_instances_item(found, 1));
    cfgstore_instances_free(found);
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    store = open_store(argv[1], "/elsewhere/");
    bad_input();
    if (strncmp(argv[1], "http:", 5) == 0) {
        EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_service_deregister(store, NAME, NULL, &error));
        cfgstore_close(store);
    } else {
        one_instance();
    }
    return 0;
}
