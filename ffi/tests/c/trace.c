/* Only the first put is part of a trace. The caller checks that in the server's log. */
#include <pthread.h>

#include "check.h"

#define PARENT CFGSTORE_TEXT("00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01")

static void *put(void *store) {
    OK(cfgstore_put(store, CFGSTORE_TEXT("a"), CFGSTORE_TEXT("1"), CFGSTORE_ANY_REVISION, NULL, &error));
    return NULL;
}

int main(int count, char **arguments) {
    cfgstore_t *store = open_store(arguments[count - 1], "");
    pthread_t thread;

    OK(cfgstore_set_trace_context(PARENT, CFGSTORE_TEXT("first=1"), &error));
    put(store);
    CHECK(pthread_create(&thread, NULL, put, store) == 0 && pthread_join(thread, NULL) == 0);

    OK(cfgstore_set_trace_context(NULL, 0, NULL, 0, &error));
    put(store);

    OK(cfgstore_set_trace_context(PARENT, NULL, 0, &error));
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_set_trace_context(CFGSTORE_TEXT("00-1-2-01"), NULL, 0, &error));
    put(store);
    EXPECT(CFGSTORE_INVALID_ARGUMENT, cfgstore_set_trace_context(NULL, 55, NULL, 0, &error));
    cfgstore_close(store);
    return 0;
}
