"""Divides the machine's CPUs between the servers and the load generator."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass


@dataclass(frozen=True)
class Cpus:
    """A client that shares CPUs with its servers takes time from them, which favors the server with the cheaper client."""

    servers: frozenset[int]
    load: frozenset[int]

    @classmethod
    def divide(cls, *, shared: bool) -> "Cpus":
        """Reserves a quarter of the available CPUs, and at least one, for the load generator."""
        available = sorted(os.sched_getaffinity(0))
        if shared or len(available) == 1:
            return cls(frozenset(available), frozenset(available))
        reserved = max(1, len(available) // 4)
        return cls(frozenset(available[:-reserved]), frozenset(available[-reserved:]))

    @contextmanager
    def unpinned(self, pids: Sequence[int]) -> Iterator[None]:
        """Lets running servers also use the load generator's CPUs."""
        _set_affinity(pids, self.servers | self.load)
        try:
            yield
        finally:
            _set_affinity(pids, self.servers)

    def describe(self) -> str:
        if self.servers == self.load:
            return "The nodes and the load generator share all cores."
        return f"The load generator is pinned to {_cores(self.load)}, and the three nodes together to {_cores(self.servers)}."


def pinned(cpus: frozenset[int], command: list[str]) -> list[str]:
    """Runtimes size their thread pools at startup, so a process must be pinned before it starts."""
    return ["taskset", "--cpu-list", ",".join(map(str, sorted(cpus))), *command]


def _set_affinity(pids: Sequence[int], cpus: frozenset[int]) -> None:
    # The second pass covers threads that were created during the first.
    for pid in (*pids, *pids):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread), cpus)


def _cores(cpus: frozenset[int]) -> str:
    return "1 core" if len(cpus) == 1 else f"{len(cpus)} cores"
