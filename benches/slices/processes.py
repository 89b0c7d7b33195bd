"""Starts the processes of one run, and measures their CPU time."""

import itertools
import os
import resource
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Literal

ROOT = Path(__file__).resolve().parents[2]
BINARIES = Path(os.environ.get("FLOTILLA_BIN") or ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release")
WORK = Path(os.environ.get("PEERS_WORK") or Path.home() / ".cache/peers").resolve()
STORAGE = {"memory": Path("/dev/shm"), "disk": WORK / "data"}
TIMEOUT_SECONDS = 300

# Where a process runs. On a machine with one CPU, these are all the same.
Placement = Literal["server-core", "load-core", "anywhere"]

# Below the ephemeral range, so that no outgoing connection takes a port before its listener starts.
# Concurrent runs start at different ones.
_ports = itertools.islice(itertools.cycle(range(21000, 32000)), os.getpid() % 11 * 1000, None)


class BenchmarkError(Exception):
    """A run could not be completed."""


FAILURES = (BenchmarkError, OSError, subprocess.SubprocessError)


class Run(ExitStack):
    """Owns the directory and the processes of one run, and removes them on exit."""

    def __init__(self, storage: str) -> None:
        super().__init__()
        STORAGE[storage].mkdir(parents=True, exist_ok=True)
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="speed-", dir=STORAGE[storage])))

    def start(
        self, command: Sequence[object], placement: Placement, environment: Mapping[str, str], log: Path | None = None
    ) -> subprocess.Popen[str]:
        """Without a log, the process has pipes for its input and output."""
        output = self.enter_context(log.open("a")) if log else None
        process = subprocess.Popen(
            placed(command, placement),
            env=without_settings() | dict(environment),
            stdin=subprocess.PIPE,
            stdout=output or subprocess.PIPE,
            stderr=output,
            text=True,
        )
        self.enter_context(process)
        self.callback(process.kill)
        return process


def run_program(name: str, main: Callable[[], None]) -> None:
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    # Unwinds the stack, which stops the nodes and deletes their data.
    for each in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, signal.default_int_handler)
    try:
        main()
    except FAILURES as error:
        sys.exit(f"{name}: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


def say(text: object) -> None:
    print(text, file=sys.stderr, flush=True)


def without_settings() -> dict[str, str]:
    """The environment without the variables that a node or the CLI would read as settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA_")}


def output_of(command: Sequence[object], placement: Placement = "anywhere", stdin: str | None = None) -> str:
    words = placed(command, placement)
    done = subprocess.run(
        words, input=stdin, env=without_settings(), capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
    )
    if done.returncode:
        raise BenchmarkError(f"{' '.join(words)} exited with code {done.returncode}:\n{done.stderr[-2000:]}")
    return done.stdout


def placed(command: Sequence[object], placement: Placement) -> list[str]:
    """SCHED_BATCH disables preemption on wake-up, which would make the size of a round depend on the scheduler."""
    pinning = [] if placement == "anywhere" else ["chrt", "--batch", "0", "taskset", "--cpu-list", str(_core(placement))]
    return [*pinning, *map(str, command)]


def _core(placement: Placement) -> int:
    return (min if placement == "server-core" else max)(os.sched_getaffinity(0))


def free_address() -> str:
    for port in itertools.islice(_ports, 1000):
        with socket.socket() as listener, suppress(OSError):
            listener.bind(("127.0.0.1", port))
            return f"127.0.0.1:{port}"
    raise BenchmarkError("no free port on loopback")


def wait_until(condition: Callable[[], bool], what: str, interval: float = 0.05) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise BenchmarkError(f"timed out after {TIMEOUT_SECONDS} s while waiting for {what}")
        time.sleep(interval)


def cpu_seconds(pids: Iterable[int]) -> float:
    """Reads the clocks of clock_getcpuclockid(3), which Python does not export."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def bytes_read(pids: Iterable[int]) -> int:
    """The sum of `rchar`, which includes reads from the page cache."""
    return proc_field(pids, "io", "rchar")


def proc_field(pids: Iterable[int], file: str, name: str) -> int:
    """The sum of a field in /proc/PID/`file`."""
    lines = (line.split() for pid in pids for line in Path(f"/proc/{pid}/{file}").read_text().splitlines())
    return sum(int(words[1]) for words in lines if words[0] == f"{name}:")


def threads(pids: Iterable[int]) -> Iterator[Path]:
    return (thread for pid in pids for thread in Path(f"/proc/{pid}/task").iterdir())


def thread_nanoseconds(pids: Iterable[int]) -> Counter[str]:
    """The CPU time of the running threads, by name."""
    used: Counter[str] = Counter()
    for thread in threads(pids):
        with suppress(FileNotFoundError, ProcessLookupError):
            used[(thread / "comm").read_text().strip()] += int((thread / "schedstat").read_text().split()[0])
    return used


def server_core_idle_seconds() -> float:
    lines = (line.split() for line in Path("/proc/stat").read_text().splitlines())
    idle, iowait = next(fields[4:6] for fields in lines if fields[0] == f"cpu{_core('server-core')}")
    return (int(idle) + int(iowait)) / os.sysconf("SC_CLK_TCK")


@contextmanager
def running_half_the_time(processes: Sequence[subprocess.Popen[str]]) -> Iterator[None]:
    """Suspends the processes for 50 of every 100 ms, as a container's CPU limit does, but without privileges."""
    finished = threading.Event()

    def throttle() -> None:
        while not finished.is_set():
            for each in (signal.SIGSTOP, signal.SIGCONT):
                for process in processes:
                    process.send_signal(each)
                time.sleep(0.05)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()
