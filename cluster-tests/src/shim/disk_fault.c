/* Preloaded into a node: once the trigger file exists, the files below DISK_FAULT_FOLDER fail with EIO.
 * If the file is not empty, the disk hangs instead, until the file is deleted. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

static int fails(int fd) {
    const char *trigger = getenv("DISK_FAULT_TRIGGER");
    char link[64], path[PATH_MAX];
    if (trigger == NULL || access(trigger, F_OK) != 0) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return 0;
    path[length] = '\0';
    if (strstr(path, getenv("DISK_FAULT_FOLDER")) == NULL) return 0;
    for (struct stat file; stat(trigger, &file) == 0; usleep(10000)) {
        if (file.st_size == 0) return 1;
    }
    return 0;
}

#define REAL(name) __typeof__(name) *real = (__typeof__(name) *)dlsym(RTLD_NEXT, #name)

int fsync(int fd) {
    REAL(fsync);
    if (fails(fd)) { errno = EIO; return -1; }
    return real(fd);
}

int fdatasync(int fd) {
    REAL(fdatasync);
    if (fails(fd)) { errno = EIO; return -1; }
    return real(fd);
}

ssize_t pwrite(int fd, const void *data, size_t count, off_t offset) {
    REAL(pwrite);
    if (fails(fd)) { errno = EIO; return -1; }
    return real(fd, data, count, offset);
}

ssize_t pwrite64(int fd, const void *data, size_t count, off64_t offset) {
    REAL(pwrite64);
    if (fails(fd)) { errno = EIO; return -1; }
    return real(fd, data, count, offset);
}
