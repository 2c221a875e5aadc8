/* A preloaded library that advances the wall clock by one day while the file $CLOCK_JUMP_FILE exists. */

#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && access(getenv("CLOCK_JUMP_FILE"), F_OK) == 0) {
        time->tv_sec += 24 * 3600;
    }
    return result;
}
