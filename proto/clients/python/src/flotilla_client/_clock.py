"""The real clocks, even while a test patches them with freezegun, time-machine or a mock.

Timeouts must elapse, and the nodes compare leases and the times of records with their own clocks.
"""

import importlib.util
import sys
import time as _shared
from collections.abc import Callable
from contextlib import suppress
from types import BuiltinFunctionType, ModuleType
from typing import Any

from ._errors import UnsupportedError

# Exceeds the resolution of the monotonic clock on every platform.
_TICK = 0.05


def _load_time() -> ModuleType:
    """Returns a private instance of `time`. Saved functions would not do: a patch can precede this import."""
    spec = _shared.__spec__
    assert spec and spec.loader
    spec.loader.exec_module(module := importlib.util.module_from_spec(spec))
    return module


_private = _load_time()
monotonic: Callable[[], float] = _private.monotonic
perf_counter: Callable[[], float] = _private.perf_counter
sleep: Callable[[float], None] = _private.sleep


def _escape_hatch() -> Any:
    """time-machine patches the wall clock in C, which affects every instance of `time`."""
    hatch = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    return hatch if hatch and hatch.is_travelling() else None


def time() -> float:
    if hatch := _escape_hatch():
        with suppress(ValueError):  # Another thread has just removed the patch.
            return float(hatch.time.time())
    return float(_private.time())


def is_patched() -> bool:
    """Whether gRPC and the application's event loop may read a fake time."""
    return bool(_escape_hatch()) or not all(isinstance(one, BuiltinFunctionType) for one in (_shared.time, _shared.monotonic))


def check_running() -> None:
    started = monotonic()
    for interval in (0, _TICK):
        sleep(interval)
        if monotonic() > started:
            return
    raise UnsupportedError(
        "the monotonic clock is frozen, so no timeout would elapse; with libfaketime, set FAKETIME_DONT_FAKE_MONOTONIC=1"
    )
