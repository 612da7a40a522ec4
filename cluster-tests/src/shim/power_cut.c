/* Preloaded into a node: keeps an image of each file and folder as it was at its last sync. `power_cut.rs` reads the images.
 *
 * POWER_CUT_IMAGES is the folder for the images, which are named after their inodes. The image of a folder has a line
 * `d|f INODE NAME` for each entry. The link `root` names the image of POWER_CUT_ROOT, whose content at the start counts as synced. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define BLOCK 4096
#define CHUNK (16 * BLOCK)
/* A sync of the journal takes longer than a response needs to reach its client. So a cut can fall between a response that is sent
 * too early and the end of its sync. */
#define JOURNAL_SYNC_MICROS 30000
/* The same for the planted fault, which must be found on a busy machine too. */
#define LATE_SYNC_MICROS 150000

static int images = -1;
/* The planted fault: a sync of the journal returns at once, and ends in the background. The next one waits for that. */
static int journal_is_late;
static sem_t late_sync_ended;

static int checked(int result, const char *what) {
    if (result < 0) {
        fprintf(stderr, "power_cut.c: cannot %s: %s\n", what, strerror(errno));
        abort();
    }
    return result;
}

struct name { char text[48]; };

static struct name image_name(ino_t inode, const char *suffix) {
    struct name name;
    snprintf(name.text, sizeof name.text, "%ju%s", (uintmax_t)inode, suffix);
    return name;
}

static struct name link_to(int fd) {
    struct name name;
    snprintf(name.text, sizeof name.text, "/proc/self/fd/%d", fd);
    return name;
}

static int open_image(ino_t inode, const char *suffix, int flags) {
    return openat(images, image_name(inode, suffix).text, O_RDWR | O_CREAT | O_CLOEXEC | flags, 0600);
}

/* Gives a new inode an empty image. It stays open for ever, so that no other file gets its number. */
static void track(int fd, ino_t inode) {
    int image = open_image(inode, "", O_EXCL);
    if (image < 0 && errno == EEXIST) return;
    close(checked(image, "create an image"));
    checked(open(link_to(fd).text, O_PATH | O_CLOEXEC), "hold an inode");
}

/* Copies the blocks that differ. A process that is killed meanwhile leaves a part of them, as an unfinished sync does. */
static void copy(int from, int to) {
    char new[CHUNK], old[CHUNK];
    struct stat file;
    checked(fstat(from, &file), "examine a file");
    checked(ftruncate(to, file.st_size), "resize an image");
    for (off_t offset = 0; offset < file.st_size; offset += CHUNK) {
        int in_file = checked(pread(from, new, CHUNK, offset), "read a file");
        int in_image = checked(pread(to, old, CHUNK, offset), "read an image");
        int count = in_file < in_image ? in_file : in_image;
        for (int at = 0; at < count; at += BLOCK) {
            int length = count - at < BLOCK ? count - at : BLOCK;
            if (memcmp(new + at, old + at, length) == 0) continue;
            checked(pwrite(to, new + at, length, offset + at) == length ? 0 : -1, "write an image");
        }
    }
}

static void save_file(int fd, ino_t inode, const char *suffix) {
    /* `fd` may not be open for reading. */
    int file = checked(open(link_to(fd).text, O_RDONLY | O_CLOEXEC), "open a file");
    int image = checked(open_image(inode, suffix, 0), "open an image");
    while (flock(image, LOCK_EX) < 0) checked(errno == EINTR ? 0 : -1, "lock an image");
    copy(file, image);
    close(image);
    close(file);
}

static void *end_late_sync(void *inode) {
    usleep(LATE_SYNC_MICROS);
    int pending = checked(open_image((uintptr_t)inode, ".late", 0), "open an image");
    save_file(pending, (uintptr_t)inode, "");
    close(pending);
    sem_post(&late_sync_ended);
    return NULL;
}

static void begin_late_sync(int fd, ino_t inode) {
    pthread_t thread;
    while (sem_wait(&late_sync_ended) < 0) checked(errno == EINTR ? 0 : -1, "wait for a sync");
    save_file(fd, inode, ".late");
    checked(-pthread_create(&thread, NULL, end_late_sync, (void *)(uintptr_t)inode), "start a thread");
    pthread_detach(thread);
}

static void save_folder(int fd, ino_t inode, int with_contents) {
    DIR *folder = opendir(link_to(fd).text);
    checked(folder == NULL ? -1 : 0, "list a folder");
    int list = checked(open_image(inode, ".new", O_TRUNC), "open an image");
    for (struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        int child = openat(fd, entry->d_name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
        if (child < 0 && errno == ENOENT) continue;
        struct stat found;
        checked(fstat(checked(child, "open an entry"), &found), "examine an entry");
        int is_folder = S_ISDIR(found.st_mode);
        if (is_folder || S_ISREG(found.st_mode)) {
            track(child, found.st_ino);
            checked(dprintf(list, "%c %ju %s\n", is_folder ? 'd' : 'f', (uintmax_t)found.st_ino, entry->d_name), "write a list");
            if (with_contents && is_folder) save_folder(child, found.st_ino, 1);
            if (with_contents && !is_folder) save_file(child, found.st_ino, "");
        }
        close(child);
    }
    close(list);
    closedir(folder);
    checked(renameat(images, image_name(inode, ".new").text, images, image_name(inode, "").text), "replace a list");
}

static int is_journal(int fd) {
    char path[PATH_MAX] = {0};
    return readlink(link_to(fd).text, path, sizeof path - 1) > 0 && strstr(path, "/journal/") != NULL;
}

static int sync_and_save(const char *call, int fd) {
    static pthread_mutex_t folders = PTHREAD_MUTEX_INITIALIZER;
    int result = ((int (*)(int))dlsym(RTLD_NEXT, call))(fd);
    struct stat synced;
    if (result != 0 || images < 0) return result;
    checked(fstat(fd, &synced), "examine a file");
    track(fd, synced.st_ino);
    if (S_ISDIR(synced.st_mode)) {
        pthread_mutex_lock(&folders);
        save_folder(fd, synced.st_ino, 0);
        pthread_mutex_unlock(&folders);
    } else if (journal_is_late && is_journal(fd)) {
        begin_late_sync(fd, synced.st_ino);
    } else {
        if (is_journal(fd)) usleep(JOURNAL_SYNC_MICROS);
        save_file(fd, synced.st_ino, "");
    }
    return 0;
}

int fsync(int fd) { return sync_and_save("fsync", fd); }

int fdatasync(int fd) { return sync_and_save("fdatasync", fd); }

__attribute__((constructor)) static void start(void) {
    const char *folder = getenv("POWER_CUT_IMAGES"), *root_path = getenv("POWER_CUT_ROOT"), *fault = getenv("PLANTED_FAULT");
    struct stat found;
    if (folder == NULL || root_path == NULL) return;
    journal_is_late = fault != NULL && strcmp(fault, "acknowledge-before-sync") == 0;
    sem_init(&late_sync_ended, 0, 1);
    images = checked(open(folder, O_PATH | O_CLOEXEC), "open POWER_CUT_IMAGES");
    /* A child process continues with the images of its parent. */
    if (faccessat(images, "root", F_OK, 0) == 0) return;
    int root = checked(open(root_path, O_PATH | O_CLOEXEC), "open POWER_CUT_ROOT");
    checked(fstat(root, &found), "examine POWER_CUT_ROOT");
    save_folder(root, found.st_ino, 1);
    checked(symlinkat(image_name(found.st_ino, "").text, images, "root"), "link the root");
    close(root);
}
