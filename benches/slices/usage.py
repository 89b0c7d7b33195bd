"""Measures what a server uses during a slice: CPU time, bytes written, fsyncs and JIT compilation."""

import ctypes
import os
import platform
import struct
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from .processes import cpu_seconds, output_of, server_core_idle_seconds, thread_nanoseconds, threads

# Linux truncates thread names to 15 bytes.
COMPILER_THREADS = ("C1 CompilerThre", "C2 CompilerThre")
# Servers are warm while their JIT compilers together use less than this share of a core.
WARM_SHARE = 0.1
# Unlike the tracepoints of system calls, these do not slow down other calls.
FSYNC_TRACEPOINTS = {"ext4": "ext4/ext4_sync_file_enter", "xfs": "xfs/xfs_file_fsync", "btrfs": "btrfs/btrfs_sync_file"}
PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
SECTOR_BYTES = 512
SETTLE_SECONDS, SETTLE_STEPS, SETTLED_SHARE = 0.05, 10, 0.2


def filesystem(directory: Path) -> str:
    return output_of(["df", "--output=fstype", directory]).split()[-1]


def compiler_seconds(pids: Sequence[int]) -> float:
    used = thread_nanoseconds(pids)
    return sum(used[name] for name in COMPILER_THREADS) / 1e9


class Meter(ExitStack):
    def __init__(self, pids: Sequence[int], directory: Path) -> None:
        super().__init__()
        self.pids, device = pids, directory.stat().st_dev
        self.disk_statistics = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        try:
            self.fsync_counters = list(self._open_fsync_counters(directory))
        except (OSError, KeyError):
            self.fsync_counters = []

    def _open_fsync_counters(self, directory: Path) -> Iterator[int]:
        """One perf counter per thread, which new threads inherit. It needs tracefs, and usually root."""
        tracepoint = int(Path("/sys/kernel/tracing/events", FSYNC_TRACEPOINTS[filesystem(directory)], "id").read_text())
        type_tracepoint, size, inherit = 2, 64, 2
        attributes = struct.pack("IIQ24xQ16x", type_tracepoint, size, tracepoint, inherit)
        for thread in threads(self.pids):
            counter = ctypes.CDLL(None).syscall(PERF_EVENT_OPEN[platform.machine()], attributes, int(thread.name), -1, -1, 0)
            if counter >= 0:
                self.callback(os.close, counter)
                yield counter

    @contextmanager
    def measuring(self) -> Iterator[dict[str, float]]:
        """The caller sets "records". The counts per record include the background work that follows the slice."""
        os.sync()  # The writeback of another server would delay this one's fsyncs.
        self._settle()
        sample: dict[str, float] = {}
        counts, compiling = self._counts(), compiler_seconds(self.pids)
        start, used, idle = time.monotonic(), cpu_seconds(self.pids), server_core_idle_seconds()
        yield sample
        seconds = time.monotonic() - start
        sample["usage"] = (cpu_seconds(self.pids) - used) / seconds
        sample["foreign"] = max(0, 1 - (server_core_idle_seconds() - idle) / seconds - sample["usage"])
        sample["jit"] = max(0, compiler_seconds(self.pids) - compiling) / seconds
        self._settle()
        os.sync()
        sample |= {name: (count - counts[name]) / sample["records"] for name, count in self._counts().items()}

    def _counts(self) -> Counter[str]:
        counts = Counter(cpu_us=round(cpu_seconds(self.pids) * 1e6))
        # A process's own count has whole folios, which can be much larger than what a small write changes.
        with suppress(FileNotFoundError):
            counts["written"] = SECTOR_BYTES * int(self.disk_statistics.read_text().split()[6])
        for counter in self.fsync_counters:
            counts["fsyncs"] += struct.unpack("Q", os.read(counter, 8))[0]
        return counts

    def _settle(self) -> None:
        for _ in range(SETTLE_STEPS):
            before = cpu_seconds(self.pids)
            time.sleep(SETTLE_SECONDS)
            if cpu_seconds(self.pids) - before < SETTLED_SHARE * SETTLE_SECONDS:
                return


@contextmanager
def unpinned(pids: Sequence[int]) -> Iterator[None]:
    """Lets running servers use all CPUs."""

    def set_affinity(cpus: set[int]) -> None:
        # The second pass covers threads that were created during the first.
        for thread in threads([*pids, *pids]):
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), cpus)

    before = os.sched_getaffinity(pids[0])
    set_affinity(os.sched_getaffinity(0))
    try:
        yield
    finally:
        set_affinity(before)
