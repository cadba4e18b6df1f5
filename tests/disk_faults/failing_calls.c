/* Fails file calls of Python and RocksDB under LD_PRELOAD. failing_calls.py sets the variables. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fnmatch.h>
#include <string.h>
#include <sys/types.h>

/* The headers of these functions would conflict with the uniform signatures below. */
int snprintf(char *, size_t, const char *, ...), fileno(void *);
ssize_t readlink(const char *, char *, size_t);
off_t lseek(int, off_t, int);
int faccessat(int, const char *, int, int);

enum { OPEN, READ, WRITE, SYNC, RESIZE, RENAME, LINK, REMOVE, MKDIR, STAT, LIST, CALLS };
enum { PATH_BYTES = 4096, KINDS = 32 };

char root[PATH_BYTES], patterns[KINDS][PATH_BYTES];
long counts[CALLS][KINDS], failures, failing_call = -1, failing_kind, first, last, error_number, bad_byte = -1;

static int fails(int call, int descriptor, const char *name, long offset, long size) {
    char link[40], path[2 * PATH_BYTES] = "";
    int kind = 0;
    if (!*root) return 0;
    if (descriptor >= 0 && !(name && *name == '/')) {
        snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
        if (readlink(link, path, PATH_BYTES - 2) < 0) return 0;
        if (name) strcat(path, "/");
    }
    if (name) strncat(path, name, PATH_BYTES);
    if (strncmp(path, root, strlen(root))) return 0;
    while (fnmatch(patterns[kind], path, FNM_EXTMATCH)) kind++;
    long count = __sync_fetch_and_add(&counts[call][kind], 1);
    if (call != failing_call || kind != failing_kind || count < first || count > last) return 0;
    if (bad_byte >= 0) {
        if (offset < 0) offset = lseek(descriptor, 0, 1);
        if (bad_byte < offset || bad_byte >= offset + size || faccessat(-1, link, 1, 0)) return 0;
    }
    __sync_fetch_and_add(&failures, 1);
    errno = error_number;
    return 1;
}

#define HOOK(name, failure, ...)                                                         \
    long name(long a, long b, long c, long d, long e) {                                  \
        static long (*real)(long, long, long, long, long);                               \
        if (!real) real = dlsym(RTLD_NEXT, #name);                                       \
        return fails(__VA_ARGS__) ? failure : real(a, b, c, d, e);                       \
    }
#define ON_PATH(name, call, path) HOOK(name, -1, call, -1, (char *)path, 0, 0)
#define ON_FILE(name, call, descriptor) HOOK(name, -1, call, descriptor, 0, 0, 0)
#define IN_FOLDER(name, call) HOOK(name, -1, call, a, (char *)b, 0, 0)

ON_PATH(open, OPEN, a) ON_PATH(open64, OPEN, a) IN_FOLDER(openat64, OPEN)
HOOK(read, -1, READ, a, 0, -1, c) HOOK(pread, -1, READ, a, 0, d, c) HOOK(pread64, -1, READ, a, 0, d, c)
HOOK(fread_unlocked, 0, READ, fileno((void *)d), 0, -1, b * c) ON_FILE(sendfile64, WRITE, a)
ON_FILE(write, WRITE, a) ON_FILE(pwrite, WRITE, a) ON_FILE(pwrite64, WRITE, a)
ON_FILE(fsync, SYNC, a) ON_FILE(fdatasync, SYNC, a)
ON_FILE(ftruncate, RESIZE, a) ON_FILE(ftruncate64, RESIZE, a) ON_PATH(truncate64, RESIZE, a)
ON_FILE(fallocate, RESIZE, a) HOOK(posix_fallocate64, errno, RESIZE, a, 0, 0, 0)
ON_PATH(rename, RENAME, b) ON_PATH(link, LINK, a) IN_FOLDER(linkat, LINK)
ON_PATH(unlink, REMOVE, a) IN_FOLDER(unlinkat, REMOVE) ON_PATH(rmdir, REMOVE, a) ON_PATH(mkdir, MKDIR, a)
ON_PATH(stat, STAT, a) ON_PATH(stat64, STAT, a) ON_PATH(lstat64, STAT, a) ON_PATH(access, STAT, a)
ON_FILE(fstat, STAT, a) ON_FILE(fstat64, STAT, a) ON_PATH(statvfs64, STAT, a)
ON_PATH(__xstat, STAT, b) ON_PATH(__xstat64, STAT, b) ON_FILE(__fxstat, STAT, b) ON_FILE(__fxstat64, STAT, b)
HOOK(opendir, 0, LIST, -1, (char *)a, 0, 0)
