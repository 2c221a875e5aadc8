/* Preload this library to block a process's syncs while the file $HANG exists. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int descriptor) {
    const char *file = getenv("HANG");
    while (file != NULL && access(file, F_OK) == 0) {
        usleep(20000);
    }
    return (int)syscall(SYS_fdatasync, descriptor);
}
