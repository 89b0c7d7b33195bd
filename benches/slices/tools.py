"""Builds and starts the probe, which is the load generator, the floor and the delaying proxy."""

import functools
import hashlib
import json
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from .processes import ROOT, TIMEOUT_SECONDS, WORK, BenchmarkError, Placement, Run, free_address, output_of, say

PROBE = ROOT / "benches/peers/probe"
# Preemption signals would interrupt the raw system calls of an event loop.
EVENT_LOOP = {"GOMAXPROCS": "1", "GODEBUG": "asyncpreemptoff=1"}
UNLIMITED_RECORDS = 1 << 60


@dataclass(frozen=True)
class Slice:
    """See `report` in the probe's load.go."""

    records: int
    seconds: float
    p50_ms: float
    p99_ms: float
    gap_ms: float
    retries: int

    @property
    def rate(self) -> float:
        return self.records / self.seconds


class Load:
    """A probe that stays connected between slices. It verifies its records on exit, or at the end of the run."""

    def __init__(self, run: Run, driver: str, addresses: Sequence[str], placement: Placement, **flags: object) -> None:
        environment = EVENT_LOOP if "leaders" in flags else {"GOGC": "400"}
        self.process = run.start(_command(driver, addresses, flags), placement, environment)
        self.is_readable = driver != "floor"
        _read_line(self.process)
        run.push(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        if error:
            self.is_readable = False
        self.close()

    def close(self) -> None:
        is_readable, self.is_readable = self.is_readable, False
        try:
            if is_readable:
                self.verify()
        finally:
            self.process.kill()

    def produce(self, records: int = UNLIMITED_RECORDS, seconds: float = TIMEOUT_SECONDS) -> Slice:
        return self._request(f"run {records} {seconds}")

    def verify(self) -> Slice:
        """Reads the records since the last call."""
        return self._request("verify")

    def read(self) -> Slice:
        """Reads and verifies all records."""
        return self._request("read")

    def _request(self, line: str) -> Slice:
        print(line, file=self.process.stdin, flush=True)
        return Slice(**json.loads(_read_line(self.process)))


def event_loop(leaders: Mapping[int, str], producers: int) -> dict[str, object]:
    """The flags of producers with one record in flight each. `leaders` has the addresses by partition."""
    targets = ",".join(f"{partition}={address}" for partition, address in leaders.items())
    return {"mode": "unbatched", "producers": producers, "leaders": targets}


class Floor:
    """The three nodes of the minimal replicated log."""

    def __init__(self, run: Run, placement: Placement) -> None:
        self.addresses = [free_address() for _ in range(3)]
        peers = [free_address() for _ in range(3)]
        processes = []
        for number, (client, peer) in enumerate(zip(self.addresses, peers)):
            options = ["-client", client, "-peer", peer, "-log", run.directory / f"floor-{number}"]
            others = (other for other in peers if other != peer)
            processes.append(run.start([_probe(), "floor", *options, *others], placement, EVENT_LOOP))
        for process in processes:
            _read_line(process)
        self.pids = [process.pid for process in processes]


def delayed(run: Run, addresses: Sequence[str], round_trip_ms: float | None, jitter_ms: float | None = None) -> list[str]:
    """Returns the addresses of a proxy for `addresses`. With None, there is no proxy."""
    if (jitter_ms or 0) > (round_trip_ms or 0):
        raise BenchmarkError(f"a jitter of {jitter_ms} ms exceeds the delay")
    if round_trip_ms is None:
        return list(addresses)
    routes = {free_address(): address for address in addresses}
    delays = [f"-round-trip={round_trip_ms}ms", f"-jitter={jitter_ms or 0}ms"]
    _read_line(run.start([_probe(), "proxy", *delays, *map("=".join, routes.items())], "anywhere", EVENT_LOOP))
    return list(routes)


def probe(driver: str, addresses: Sequence[str], **flags: object) -> Any:
    """The result of a mode that makes one request."""
    return json.loads(output_of(_command(driver, addresses, flags)) or "null")


@functools.cache
def slow_fsync_library() -> Path:
    library = binaries() / "slow_fsync.so"
    output_of(["cc", "-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("slow_fsync.c")])
    return library


def binaries() -> Path:
    (WORK / "bin").mkdir(parents=True, exist_ok=True)
    return WORK / "bin"


def install(what: str, *command: object) -> None:
    """Unlike a measurement, an installation has no time limit."""
    say(f"installing {what} into {WORK}")
    subprocess.run(list(map(str, command)), stdout=2, check=True)


def _command(driver: str, addresses: Sequence[str], flags: Mapping[str, object]) -> list[object]:
    words = (f"-{name.replace('_', '-')}={value}" for name, value in flags.items())
    return [_probe(), f"-driver={driver}", f"-urls={','.join(addresses)}", *words]


def _read_line(process: subprocess.Popen[str]) -> str:
    if process.stdout and (line := process.stdout.readline()):
        return line
    raise BenchmarkError(f"the probe exited with code {process.wait()}")


@functools.cache
def _probe() -> Path:
    sources = sorted([*PROBE.glob("*.*"), PROBE / "generate", *ROOT.glob("proto/flotilla/v1/*.proto")])
    binary = binaries() / f"probe-{hashlib.sha256(b''.join(map(Path.read_bytes, sources))).hexdigest()[:12]}"
    if not binary.exists():
        script = 'cd "$0" && ./generate "$1" && go vet . && go test . && go build -buildvcs=false -o "$2"'
        install("the probe, which needs Go and protoc,", "sh", "-c", script, PROBE, binaries(), binary)
    return binary
