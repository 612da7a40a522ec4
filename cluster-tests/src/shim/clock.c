/* Preloaded into a node: its clocks are ahead by the seconds in the file CLOCK_OFFSET_FILE, which has a struct offsets.
 * The file is mapped, so a test can change it while the node runs. */

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct offsets {
    /* The wall clock was set ahead by this time. */
    int64_t set_ahead;
    /* This time has passed as on a suspended machine, which does not count it for timeouts. */
    int64_t skipped;
};

/* Other constructors can read the clock first. */
static const struct offsets no_offsets;
static const volatile struct offsets *offsets = &no_offsets;

__attribute__((constructor)) static void map_offset(void) {
    const char *path = getenv("CLOCK_OFFSET_FILE");
    int file = path ? open(path, O_RDONLY) : -1;
    void *mapped = mmap(NULL, sizeof(struct offsets), PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        abort();
    }
    close(file);
    offsets = mapped;
}

#ifdef __APPLE__
static int shifted_time(clockid_t clock, struct timespec *time) {
    int result = clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) {
        time->tv_sec += offsets->set_ahead + offsets->skipped;
    } else if (result == 0 && clock == CLOCK_MONOTONIC) {
        time->tv_sec += offsets->skipped;
    }
    return result;
}

/* The loader of macOS calls the first function in place of the second, except in this library. */
__attribute__((used, section("__DATA,__interpose"))) static const void *replacement[] = {(void *)shifted_time, (void *)clock_gettime};
#else
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        time->tv_sec += offsets->set_ahead + offsets->skipped;
    } else if (result == 0 && clock == CLOCK_BOOTTIME) {
        time->tv_sec += offsets->skipped;
    }
    return result;
}
#endif
