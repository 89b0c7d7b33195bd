"""Observes the JIT compilers of Java servers, which compete with the workload until the servers are warm."""

import os
import time
from collections.abc import Iterable
from pathlib import Path

# Servers are warm while their compilers together use less than this share of a core.
WARM_SHARE = 0.1
# Linux truncates thread names to 15 bytes.
COMPILER_THREADS = ("(C1 CompilerThre)", "(C2 CompilerThre)")


class CompilerLoad:
    """The CPU usage of the compiler threads of some processes, from the creation of this object."""

    def __init__(self, pids: Iterable[int]) -> None:
        self._pids = list(pids)
        self._started = time.monotonic()
        self._before = self._ticks()

    def share(self) -> float:
        """Returns the share of one core. Threads that have exited are not counted."""
        ticks = sum(now - self._before.get(thread, 0) for thread, now in self._ticks().items())
        return ticks / os.sysconf("SC_CLK_TCK") / (time.monotonic() - self._started)

    def _ticks(self) -> dict[Path, int]:
        ticks = {}
        for path in (path for pid in self._pids for path in Path(f"/proc/{pid}/task").glob("*/stat")):
            try:
                stat = path.read_text()
            except (FileNotFoundError, ProcessLookupError):
                continue
            if any(name in stat for name in COMPILER_THREADS):
                user, system = stat.rpartition(")")[2].split()[11:13]
                ticks[path] = int(user) + int(system)
        return ticks
