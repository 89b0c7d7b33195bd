// An LD_PRELOAD library that slows the disk of one process. The file SLOW_DISK holds its settings, which can change at any time.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// A bandwidth of 0 has no limit. Reads and syncs do not return while their flag is set.
static volatile struct {
    uint64_t bytes_per_second, sync_microseconds, reads_hang, syncs_hang;
} *settings;
static _Atomic uint64_t unsynced_bytes;
static pthread_mutex_t transfer = PTHREAD_MUTEX_INITIALIZER;

__attribute__((constructor)) static void map_settings(void) {
    int fd = open(getenv("SLOW_DISK"), O_RDONLY);
    settings = mmap(NULL, sizeof *settings, PROT_READ, MAP_SHARED, fd, 0);
    if (settings == MAP_FAILED) abort();
    close(fd);
}

static void wait_microseconds(uint64_t microseconds) {
    struct timespec left = {microseconds / 1000000, microseconds % 1000000 * 1000};
    while (microseconds && nanosleep(&left, &left) != 0 && errno == EINTR) {
    }
}

static ssize_t counted(int fd, ssize_t bytes) {
    struct stat file;
    if (bytes > 0 && settings && settings->bytes_per_second && fstat(fd, &file) == 0 && S_ISREG(file.st_mode)) {
        unsynced_bytes += bytes;
    }
    return bytes;
}

// Each sync waits for the bytes that were written to any file since the previous one.
static int slow_sync(long call, int fd) {
    pthread_mutex_lock(&transfer);
    uint64_t bytes = atomic_exchange(&unsynced_bytes, 0), rate = settings->bytes_per_second;
    wait_microseconds(rate ? bytes * 1000000 / rate : 0);
    pthread_mutex_unlock(&transfer);
    wait_microseconds(settings->sync_microseconds);
    while (settings->syncs_hang) wait_microseconds(10000);
    return (int)syscall(call, fd);
}

int fsync(int fd) { return slow_sync(SYS_fsync, fd); }

int fdatasync(int fd) { return slow_sync(SYS_fdatasync, fd); }

ssize_t write(int fd, const void *data, size_t size) { return counted(fd, syscall(SYS_write, fd, data, size)); }

ssize_t writev(int fd, const void *parts, int count) { return counted(fd, syscall(SYS_writev, fd, parts, count)); }

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at) {
    return counted(fd, syscall(SYS_pwrite64, fd, data, size, at));
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t at) { return pwrite64(fd, data, size, at); }

ssize_t pread64(int fd, void *data, size_t size, off64_t at) {
    while (settings && settings->reads_hang) wait_microseconds(10000);
    return syscall(SYS_pread64, fd, data, size, at);
}

ssize_t pread(int fd, void *data, size_t size, off_t at) { return pread64(fd, data, size, at); }
