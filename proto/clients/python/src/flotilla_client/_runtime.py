"""The thread that passes the events of all native clients to Python: log messages, spans, notices and wake-ups."""

import contextvars
import functools
import logging
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, TypeVar

from . import _clock, _native, _tracing
from ._errors import UnsupportedError

if TYPE_CHECKING:
    import asyncio

T = TypeVar("T")

# Python runs a signal handler only when the main thread wakes, and another thread may have received the signal.
SIGNAL_CHECK_INTERVAL = 1
# Exceeds the resolution of the monotonic clock on every platform.
_TICK = 0.05
_UNPATCHED_MODULES = ("threading", "thread", "socket", "select", "selectors", "queue")

log = logging.getLogger("flotilla_client")


class Dispatcher:
    def __init__(self) -> None:
        self.events = _native.Events()
        # What the event loops are waiting for, by the token of the native call.
        self.sleepers: dict[int, asyncio.Future[None]] = {}
        # The functions that receive the notices of workers.
        self.workers: dict[int, Callable[[str, bytes, Any], None]] = {}
        self._lock = threading.RLock()
        threading.Thread(target=self._run, name="flotilla-events", daemon=True).start()

    def drain(self) -> None:
        """Returns once the events so far are handled, so that a call's warnings precede its result."""
        with self._lock:
            while event := self.events.pop():
                if event[0] == "log":
                    log.log(event[1], "%s", event[2])
                elif event[0] == "span":
                    _tracing.record(event[1])
                elif receive := self.workers.get(event[0]):
                    receive(*event[1:])

    def _run(self) -> None:
        while True:
            tokens = self.events.wait(SIGNAL_CHECK_INTERVAL)
            woken: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
            if not tokens:
                woken = {sleeper.get_loop(): [] for sleeper in self.sleepers.copy().values()}
            for sleeper in filter(None, map(self.sleepers.get, tokens)):
                woken.setdefault(sleeper.get_loop(), []).append(sleeper)
            for loop, sleepers in woken.items():
                with suppress(RuntimeError):  # The application has closed its loop.
                    loop.call_soon_threadsafe(wake, *sleepers)
            try:
                self.drain()
            except Exception:
                sys.excepthook(*sys.exc_info())


def wake(*sleepers: "asyncio.Future[None]") -> None:
    for sleeper in sleepers:
        if not sleeper.done():
            sleeper.set_result(None)


_creation = threading.RLock()


def dispatcher() -> Dispatcher:
    """Returns that of this process, which starts on first use."""
    with _creation:
        return _dispatcher()


_dispatcher = functools.cache(Dispatcher)


def check_supported() -> None:
    """Refuses a frozen clock, and green threads, which the native module would all block."""
    started = _clock.monotonic()
    _clock.sleep(0)
    if _clock.monotonic() <= started:
        _clock.sleep(_TICK)
    if _clock.monotonic() <= started:
        raise UnsupportedError(
            "the monotonic clock is frozen, so no timeout would elapse; with libfaketime, set FAKETIME_DONT_FAKE_MONOTONIC=1"
        )
    for library, module, query in (("gevent", "monkey", "is_module_patched"), ("eventlet", "patcher", "is_monkey_patched")):
        is_patched = getattr(sys.modules.get(f"{library}.{module}"), query, None)
        if is_patched and any(map(is_patched, _UNPATCHED_MODULES)):
            raise UnsupportedError(
                f"{library} has patched the standard library, but the client requires native threads; "
                "use threads (gunicorn --worker-class gthread) or asyncio instead"
            )


@contextmanager
def bound(variable: contextvars.ContextVar[T], value: T) -> Iterator[None]:
    """Sets a context variable for a block, and for the tasks that it starts."""
    previous = variable.get()
    variable.set(value)
    try:
        yield
    finally:
        variable.set(previous)  # `reset` would raise if the garbage collector ends an abandoned coroutine.


def after_fork() -> None:
    global _creation
    _native.forked()
    _creation = threading.RLock()
    _dispatcher.cache_clear()
