/* Preloaded into a node: each sync takes as many milliseconds longer as the file SLOW_DISK_DELAY says.
 * A second line in that file limits the delay to the paths that contain it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static int has_path(int fd, const char *part) {
    char link[64];
    char path[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, part) != NULL;
}

static void delay(int fd) {
    const char *name = getenv("SLOW_DISK_DELAY");
    FILE *file = name == NULL ? NULL : fopen(name, "re");
    if (file == NULL) return;
    char text[256] = {0};
    size_t length = fread(text, 1, sizeof text - 1, file);
    fclose(file);
    char *end = text;
    long millis = strtol(text, &end, 10);
    if (length == 0 || *end != '\n' || !has_path(fd, end + 1)) return;
    struct timespec left = {.tv_sec = millis / 1000, .tv_nsec = millis % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0) {
    }
}

#define REAL(name) __typeof__(name) *real = (__typeof__(name) *)dlsym(RTLD_NEXT, #name)

int fsync(int fd) {
    REAL(fsync);
    delay(fd);
    return real(fd);
}

int fdatasync(int fd) {
    REAL(fdatasync);
    delay(fd);
    return real(fd);
}

int sync_file_range(int fd, off64_t offset, off64_t count, unsigned int flags) {
    REAL(sync_file_range);
    delay(fd);
    return real(fd, offset, count, flags);
}
