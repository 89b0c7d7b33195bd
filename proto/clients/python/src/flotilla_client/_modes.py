"""The only difference between the two APIs: how the application's side waits.

Shared code consists of coroutines that wait through a `Mode`. `BLOCKING` blocks the thread instead of suspending, so
`complete` can run such a coroutine without an event loop.
"""

import inspect
import math
import queue
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from . import _check, _clock, _runtime
from ._native import Call

if TYPE_CHECKING:
    import asyncio

T = TypeVar("T")
Condition = Callable[[], object]

# A signal does not interrupt the wait for a native call, so the main thread wakes this often.
_MAIN_THREAD_WAIT_MAX = 0.05
_WAIT_MAX = 3600
_PLAIN_FUNCTION = "a plain function; use flotilla_client.aio for coroutine functions"


class NotAwaitedError(TypeError):
    """A callback of the blocking API returned a coroutine, so its code has not run."""


class Signal:
    """Wakes waiters in any thread. It has no lock, so it is cheap without waiters and safe in a signal handler."""

    __slots__ = ("waiters",)

    def __init__(self) -> None:
        self.waiters: dict[Callable[[], None], bool] = {}

    def notify(self) -> None:
        for wake in list(self.waiters):
            if self.waiters.pop(wake, False):
                wake()


def deadline_in(timeout: float | None) -> float:
    return math.inf if timeout is None else _clock.monotonic() + timeout


class Mode:
    """Waits by blocking the thread. The asyncio API has a subclass."""

    async def until(self, signal: Signal, condition: Condition, timeout: float | None = None) -> bool:
        """Waits for a condition whose changes `signal` announces. Returns False after the timeout."""
        deadline = deadline_in(timeout)
        while not condition():
            if (left := deadline - _clock.monotonic()) <= 0:
                return False
            await self._sleep(signal, condition, left)
        return True

    def check_callback(self, what: str, function: object, *parameters: str) -> None:
        if not callable(function) or inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise _check.wrong_type(what, function, "a function that does not yield")
        try:
            with suppress(ValueError):  # Some built-in functions have no signature.
                inspect.signature(function, follow_wrapped=False).bind(*parameters)
        except TypeError as error:
            raise TypeError(f"{what} cannot be called as {what}({', '.join(parameters)}): {error}") from None
        if self is BLOCKING and inspect.iscoroutinefunction(function):
            raise _check.wrong_type(what, function, _PLAIN_FUNCTION)

    async def wait(self, call: Any, deadline: float = math.inf) -> Any:
        """Returns the result of a native method. An interruption cancels it, and so does `TimeoutError` at the deadline."""
        if type(call) is not Call:
            return call
        longest = _MAIN_THREAD_WAIT_MAX if threading.get_ident() == threading.main_thread().ident else _WAIT_MAX
        try:
            while (result := call.wait(min(longest, deadline - _clock.monotonic()))) is call:
                if _clock.monotonic() >= deadline:
                    raise TimeoutError
            return result
        finally:
            call.cancel()

    async def resolve(self, result: object) -> object:
        """Completes the call of a callback that has returned `result`, and returns its value."""
        if inspect.iscoroutine(result):
            result.close()
            raise NotAwaitedError(f"the callback returned a coroutine, expected {_PLAIN_FUNCTION}")
        return result

    def caller(self) -> object:
        """Returns the current thread or task."""
        return threading.current_thread()

    async def checkpoint(self) -> None:
        """Lets other tasks run, and a cancellation arrive, in a loop that may never wait."""

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> "asyncio.Task[None] | None":
        """Runs application code concurrently. Returns its task if it can be cancelled."""
        threading.Thread(target=copy_context().run, args=(complete, coroutine), name="flotilla-handler", daemon=True).start()
        return None

    async def _sleep(self, signal: Signal, condition: Condition, timeout: float) -> None:
        """Waits for one notification, unless the condition holds once the waiter is registered."""
        woken: queue.SimpleQueue[None] = queue.SimpleQueue()
        wake = partial(woken.put, None)
        signal.waiters[wake] = True
        try:
            if not condition():
                with suppress(queue.Empty):
                    woken.get(timeout=min(timeout, _runtime.SIGNAL_CHECK_INTERVAL))
        finally:
            signal.waiters.pop(wake, None)


BLOCKING = Mode()


def complete(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only through `BLOCKING`."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        # A call, even of `cast`, would let a signal handler raise and discard the result.
        result: T = stop.value
        return result
    raise AssertionError("a blocking call was suspended")
