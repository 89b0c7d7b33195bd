"""The real monotonic clock, so that timeouts elapse even while a test patches it with freezegun or a mock."""

import importlib.util
import time as _shared
from collections.abc import Callable
from types import BuiltinFunctionType

# A private instance of `time`. Saved functions would not do: a patch can precede this import.
assert _shared.__spec__ and _shared.__spec__.loader
_private = importlib.util.module_from_spec(_shared.__spec__)
_shared.__spec__.loader.exec_module(_private)
monotonic: Callable[[], float] = _private.monotonic
sleep: Callable[[float], None] = _private.sleep


def is_patched() -> bool:
    """Whether the application's event loop may read a fake time."""
    return not isinstance(_shared.monotonic, BuiltinFunctionType)
