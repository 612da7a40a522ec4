/* Preloaded into a node: its wall clock is CLOCK_OFFSET seconds ahead. A negative number turns it back. */

#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long offset_seconds;

__attribute__((constructor)) static void read_offset(void) {
    const char *text = getenv("CLOCK_OFFSET");
    offset_seconds = text ? atol(text) : 0;
}

#ifdef __APPLE__
static int shifted_time(clockid_t clock, struct timespec *time) {
    int result = clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) {
        time->tv_sec += offset_seconds;
    }
    return result;
}

/* The loader of macOS calls the first function in place of the second, except in this library. */
__attribute__((used, section("__DATA,__interpose"))) static const void *replacement[] = {(void *)shifted_time, (void *)clock_gettime};
#else
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        time->tv_sec += offset_seconds;
    }
    return result;
}
#endif
