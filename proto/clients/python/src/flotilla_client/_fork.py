"""Determines whether the child of a fork can use gRPC, which requires that gRPC has shut down in the parent."""

import gc
import threading
from contextlib import suppress
from pathlib import Path

from . import _clock

# After the last client has closed, the I/O thread can still hold its calls for a moment.
_SHUTDOWN_INTERVALS = (0.001, 0.01, 0.05, 0.2, 0.5, 1)
_NATIVE_THREADS = ("event_engine", "lifeguard", "grpc", "default-executo", "resolver-execut")


def await_grpc_shutdown() -> None:
    for interval in _SHUTDOWN_INTERVALS:
        if not is_grpc_running():
            return
        gc.collect()
        _clock.sleep(interval)


def is_grpc_running() -> bool:
    if any("_poll_wrapper" in thread.name for thread in threading.enumerate()):
        return True
    # Only Linux lists the threads that Python has not started.
    with suppress(FileNotFoundError):
        for thread in Path("/proc/self/task").iterdir():
            with suppress(OSError):
                if (thread / "comm").read_text(errors="replace").startswith(_NATIVE_THREADS):
                    return True
    return False
