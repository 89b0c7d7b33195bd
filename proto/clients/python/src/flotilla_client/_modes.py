"""The only difference between the two APIs: how the application's side waits.

Shared code consists of coroutines that wait through a `Mode`. `BLOCKING` blocks the thread instead of suspending, so
`complete` can run such a coroutine without an event loop.
"""

import asyncio
import inspect
import queue
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, TypeVar, cast

from . import _check, _clock, _runtime

T = TypeVar("T")
Condition = Callable[[], object]

# How long asyncio code that never has to wait may run before it yields to other tasks.
_TIME_SLICE = 0.005
# Python runs a signal handler only when the main thread wakes. A signal does not wake it if another thread receives the
# signal, or if it arrives just before the main thread blocks.
_SIGNAL_CHECK_INTERVAL = 1


class NotAwaitedError(TypeError):
    """A callback of the blocking API returned a coroutine, so its code has not run."""


class Signal:
    """Wakes waiters in any thread. It has no lock, so it is cheap without waiters and safe in a signal handler."""

    __slots__ = ("waiters",)

    def __init__(self) -> None:
        self.waiters: dict[Callable[[], None], bool] = {}

    def notify(self, count: int | None = None) -> None:
        if self.waiters:
            for wake in list(self.waiters)[:count]:
                if self.waiters.pop(wake, False):
                    wake()


class Mode(ABC):
    async def until(self, signal: Signal, condition: Condition, timeout: float | None = None) -> bool:
        """Waits for a condition whose changes `signal` announces. Returns False after the timeout."""
        deadline = None if timeout is None else _clock.monotonic() + timeout
        while not condition():
            _runtime.check_fork()
            left = None if deadline is None else deadline - _clock.monotonic()
            if left is not None and left <= 0:
                return False
            await self._wait(signal, condition, left)
        return True

    async def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine on the I/O thread, and cancels it if the caller is interrupted."""
        future, done = asyncio.run_coroutine_threadsafe(coroutine, _runtime.loop()), Signal()
        try:
            future.add_done_callback(lambda _: done.notify())
            await self.until(done, future.done)
            return future.result()
        finally:
            future.cancel()

    def check_callback(self, what: str, function: object, *parameters: str) -> None:
        if not callable(function) or inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise _check.wrong_type(what, function, "a function that does not yield")
        try:
            with suppress(ValueError):  # Some built-in functions have no signature.
                inspect.signature(function, follow_wrapped=False).bind(*parameters)
        except TypeError as error:
            raise TypeError(f"{what} cannot be called as {what}({', '.join(parameters)}): {error}") from None

    @abstractmethod
    def caller(self) -> object:
        """Returns the current thread or task."""

    @abstractmethod
    async def resolve(self, result: object) -> object:
        """Completes the call of a callback that has returned `result`, and returns its value."""

    @abstractmethod
    async def checkpoint(self) -> None:
        """Lets other tasks run, and a cancellation arrive, in a loop that may never wait."""

    @abstractmethod
    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None] | None:
        """Runs application code concurrently. Returns its task if it can be cancelled."""

    @abstractmethod
    async def _wait(self, signal: Signal, condition: Condition, timeout: float | None) -> None:
        """Waits for one notification, unless the condition holds once the waiter is registered."""


class Blocking(Mode):
    _EXPECTED = "a plain function; use flotilla_client.aio for coroutine functions"

    def check_callback(self, what: str, function: object, *parameters: str) -> None:
        super().check_callback(what, function, *parameters)
        if inspect.iscoroutinefunction(function):
            raise _check.wrong_type(what, function, self._EXPECTED)

    async def resolve(self, result: object) -> object:
        if inspect.iscoroutine(result):
            result.close()
            raise NotAwaitedError(f"the callback returned a coroutine, expected {self._EXPECTED}")
        return result

    def caller(self) -> object:
        return threading.current_thread()

    async def checkpoint(self) -> None:
        pass

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> None:
        threading.Thread(target=complete, args=(coroutine,), name="flotilla-handler", daemon=True).start()

    async def _wait(self, signal: Signal, condition: Condition, timeout: float | None) -> None:
        woken: queue.SimpleQueue[None] = queue.SimpleQueue()

        def wake() -> None:
            woken.put(None)

        signal.waiters[wake] = True
        try:
            if not condition():
                with suppress(queue.Empty):
                    woken.get(timeout=min(timeout or _SIGNAL_CHECK_INTERVAL, _SIGNAL_CHECK_INTERVAL))
        finally:
            signal.waiters.pop(wake, None)


class Async(Mode):
    def __init__(self) -> None:
        self._yield_at = 0.0
        self._signal_checks = _SignalChecks()

    def caller(self) -> object:
        return asyncio.current_task()

    async def resolve(self, result: object) -> object:
        return await result if inspect.isawaitable(result) else result

    async def checkpoint(self) -> None:
        if _clock.monotonic() >= self._yield_at:
            await asyncio.sleep(0)
            self._yield_at = _clock.monotonic() + _TIME_SLICE

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        return asyncio.create_task(coroutine)

    async def _wait(self, signal: Signal, condition: Condition, timeout: float | None) -> None:
        loop, thread, woken = asyncio.get_running_loop(), threading.get_ident(), asyncio.Event()

        def wake() -> None:
            if self is IO and threading.get_ident() == thread:
                woken.set()
            else:
                with suppress(RuntimeError):  # The application has closed its loop.
                    loop.call_soon_threadsafe(woken.set)

        timer = None if timeout is None else self._start_timer(timeout, wake)
        signal.waiters[wake] = True
        try:
            if not condition():
                await (self._signal_checks.during(woken) if thread == threading.main_thread().ident else woken.wait())
        finally:
            signal.waiters.pop(wake, None)
            if timer:
                timer.cancel()

    def _start_timer(self, timeout: float, wake: Callable[[], None]) -> asyncio.TimerHandle | Future[None]:
        if self is IO or not _clock.is_patched():
            return asyncio.get_running_loop().call_later(timeout, wake)
        # The timers of the application's loop may be frozen.
        timer = asyncio.run_coroutine_threadsafe(asyncio.sleep(timeout), _runtime.loop())
        timer.add_done_callback(lambda _: wake())
        return timer


class _SignalChecks:
    """Wakes the main thread's event loop periodically, with one timer for all waits."""

    def __init__(self) -> None:
        self._waits = 0
        self._scheduled_on: asyncio.AbstractEventLoop | None = None

    async def during(self, event: asyncio.Event) -> None:
        self._waits += 1
        try:
            if self._scheduled_on is not asyncio.get_running_loop():
                self._schedule()
            await event.wait()
        finally:
            self._waits -= 1

    def _schedule(self) -> None:
        self._scheduled_on = asyncio.get_running_loop() if self._waits else None
        if self._scheduled_on:
            self._scheduled_on.call_later(_SIGNAL_CHECK_INTERVAL, self._schedule)


BLOCKING = Blocking()
# For code on the I/O thread.
IO = Async()


def complete(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only through `BLOCKING`."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return cast("T", stop.value)
    raise AssertionError("a blocking call was suspended")
