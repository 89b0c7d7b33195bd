"""The real monotonic clock, so that timeouts elapse even while a test patches it with freezegun or a mock."""

import importlib.util
import time as _shared
from collections.abc import Callable
from types import BuiltinFunctionType, ModuleType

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
sleep: Callable[[float], None] = _private.sleep


def is_patched() -> bool:
    """Whether the application's event loop may read a fake time."""
    return not isinstance(_shared.monotonic, BuiltinFunctionType)


def check_running() -> None:
    started = monotonic()
    for interval in (0, _TICK):
        sleep(interval)
        if monotonic() > started:
            return
    raise UnsupportedError(
        "the monotonic clock is frozen, so no timeout would elapse; with libfaketime, set FAKETIME_DONT_FAKE_MONOTONIC=1"
    )
