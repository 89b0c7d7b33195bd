"""Builds and starts the programs in tools/, and those of benches/peers."""

import functools
import json
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .processes import WORK, BenchmarkError, Placement, Run, free_address, output_of, placed, without_settings

HERE = Path(__file__).resolve().parent
PEERS = HERE.parent / "peers"


@dataclass(frozen=True)
class Slice:
    seconds: float
    p50_ms: float
    # Connections that were opened again after an error, such as a leader change.
    retries: int


class Load:
    """Producers with one record in flight each. `leaders` has ADDRESS/TOPIC for each partition."""

    def __init__(self, run: Run, protocol: str, producers: int, leaders: Sequence[str], placement: Placement) -> None:
        self.process = _start(run, ["load", "-protocol", protocol, "-producers", producers, *leaders], placement)
        _read_line(self.process)

    def produce(self, records: int) -> Slice:
        print(records, file=self.process.stdin, flush=True)
        return Slice(**json.loads(_read_line(self.process)))


class Floor:
    """The three nodes of the minimal replicated log."""

    def __init__(self, run: Run, placement: Placement) -> None:
        self.addresses = [free_address() for _ in range(3)]
        peers = [free_address() for _ in range(3)]
        processes = []
        for number, (client, peer) in enumerate(zip(self.addresses, peers)):
            options = ["-client", client, "-peer", peer, "-log", run.directory / f"floor-{number}"]
            processes.append(_start(run, ["floor", *options, *(other for other in peers if other != peer)], placement))
        for process in processes:
            _read_line(process)
        self.pids = [process.pid for process in processes]


class Peer:
    """A cluster of another server, which its script in benches/peers runs with data on disk."""

    def __init__(self, run: Run, server: str, mode: str, placement: Placement) -> None:
        self.script, self.output = PEERS / f"{server}.sh", run.directory / f"{server}.out"
        _install(server)
        self.call("clean")
        run.callback(self.call, "clean")
        self.call("start", mode, placement=placement)
        self.addresses = self.call("urls").split(",")

    def call(self, *words: object, placement: Placement = "anywhere") -> str:
        # Not a pipe, which the servers would keep open.
        with self.output.open("w") as output:
            subprocess.run(placed([self.script, *words], placement), stdout=output, check=True)
        return self.output.read_text().strip()


def delayed(run: Run, addresses: Sequence[str], round_trip_ms: float | None) -> list[str]:
    """Returns the addresses of a proxy for `addresses`. With None, there is no proxy."""
    if round_trip_ms is None:
        return list(addresses)
    routes = {free_address(): address for address in addresses}
    _read_line(_start(run, ["proxy", "-round-trip", f"{round_trip_ms}ms", *map("=".join, routes.items())], "anywhere"))
    return list(routes)


def probe(driver: str, addresses: Sequence[str], placement: Placement, **flags: object) -> Mapping[str, Any]:
    """The report of one run of benches/peers/probe."""
    words = [f"-{name}={value}" for name, value in flags.items()]
    report: dict[str, Any] = json.loads(
        output_of([_probe(), "-driver", driver, "-urls", ",".join(addresses), *words], placement)
    )
    if report.get("errors") or report.get("unfinished") or report.get("read") != flags.get("count"):
        raise BenchmarkError(f"the probe did not complete all records: {report}")
    return report


@functools.cache
def slow_fsync_library() -> Path:
    library = _binaries() / "slow_fsync.so"
    output_of(["cc", "-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-o", library, HERE / "slow_fsync.c"])
    return library


def _start(run: Run, words: Sequence[object], placement: Placement) -> subprocess.Popen[str]:
    # Preemption signals would interrupt the raw system calls.
    return run.start([_tools(), *words], placement, {"GOMAXPROCS": "1", "GODEBUG": "asyncpreemptoff=1"})


def _read_line(process: subprocess.Popen[str]) -> str:
    if process.stdout and (line := process.stdout.readline()):
        return line
    raise BenchmarkError(f"speed-tools exited with code {process.wait()}")


def _binaries() -> Path:
    (WORK / "bin").mkdir(parents=True, exist_ok=True)
    return WORK / "bin"


@functools.cache
def _tools() -> Path:
    binary = _binaries() / "speed-tools"
    output_of(["go", "build", "-C", HERE / "tools", "-buildvcs=false", "-o", binary])
    return binary


@functools.cache
def _probe() -> Path:
    output_of(["bash", "-c", '. "$0" && build_probe', PEERS / "prepare.sh"])
    return _binaries() / "probe"


@functools.cache
def _install(server: str) -> None:
    environment = without_settings() | {"NO_OFFICIAL": "1"}
    subprocess.run([PEERS / f"{server}.sh", "install"], env=environment, stdout=sys.stderr, check=True)
