/* Preloaded by slow_disk.py. While the file $SLOW_READS exists, each read of a table file takes 1 ms longer. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static void delay(int descriptor) {
    char link[40], path[1024] = "";
    const char *flag = getenv("SLOW_READS");
    if (!flag || access(flag, F_OK)) return;
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    if (readlink(link, path, sizeof path - 1) > 0 && (strstr(path, ".sst") || strstr(path, "/data/base/"))) usleep(1000);
}

ssize_t pread64(int descriptor, void *buffer, size_t size, off64_t offset) {
    delay(descriptor);
    return syscall(SYS_pread64, descriptor, buffer, size, offset);
}

ssize_t pread(int descriptor, void *buffer, size_t size, off_t offset) {
    return pread64(descriptor, buffer, size, offset);
}

ssize_t preadv(int descriptor, const struct iovec *parts, int count, off_t offset) {
    delay(descriptor);
    return syscall(SYS_preadv, descriptor, parts, count, offset, 0L);
}
