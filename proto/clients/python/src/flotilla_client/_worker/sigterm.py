"""Shares SIGTERM among the workers that run in the main thread."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from .._session import on_sigterm

_callbacks: list[Callable[[], None]] = []
# The process to which they belong.
_owner = 0
_previous: Callable[[int, object], None] | signal.Handlers = signal.SIG_DFL


@contextmanager
def handled_by(callback: Callable[[], None]) -> Iterator[None]:
    """Does nothing if the application handles or ignores the signal."""
    global _previous, _owner
    is_main = threading.current_thread() is threading.main_thread()
    current = signal.getsignal(signal.SIGTERM)
    if not is_main or current not in (signal.SIG_DFL, on_sigterm, _handle):
        yield
        return
    if current is not _handle:
        _previous = on_sigterm if current is on_sigterm else signal.SIG_DFL
    if _owner != os.getpid():
        _owner = os.getpid()
        _callbacks.clear()
    _callbacks.append(callback)
    signal.signal(signal.SIGTERM, _handle)
    try:
        yield
    finally:
        _callbacks.remove(callback)
        if not _callbacks and signal.getsignal(signal.SIGTERM) is _handle:
            signal.signal(signal.SIGTERM, _previous)


def _handle(number: int, _frame: object) -> None:
    if _owner != os.getpid():
        # A handler has forked this process, which has no worker to stop.
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
    for callback in _callbacks:
        callback()
