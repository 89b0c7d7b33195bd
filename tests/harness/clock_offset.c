// A library for LD_PRELOAD that adds CLOCK_OFFSET_SECONDS to the wall clock of a process. Monotonic clocks are unchanged.
//
// libfaketime cannot be used: it allocates memory in its first call, which deadlocks while jemalloc initializes. This
// library does not allocate. It leaves gettimeofday alone, because RocksDB and jemalloc pass its result to the kernel
// as a deadline.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t offset_seconds;

__attribute__((constructor)) static void read_offset(void) {
    const char *text = getenv("CLOCK_OFFSET_SECONDS");
    offset_seconds = text ? strtoll(text, NULL, 10) : 0;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = (int)syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += offset_seconds;
    }
    return result;
}
