"""The I/O thread, which runs the network code of all clients of a process.

It also serves the asyncio API, so that heartbeats and lease extensions continue while the application blocks its loop.
"""

import asyncio
import contextvars
import logging
import os
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar, TypeVarTuple

from ._errors import ClosedError

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

log = logging.getLogger("flotilla_client")
forked = False
_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def check_fork() -> None:
    """Must precede any lock or wait, because a forked child has none of the threads that would end it."""
    if forked:
        raise ClosedError(
            "this process was forked after its parent had connected, which gRPC does not support; "
            'connect only after the fork, or use multiprocessing.set_start_method("spawn")'
        )


def loop() -> asyncio.AbstractEventLoop:
    """Returns the I/O thread's event loop, which starts on first use."""
    global _loop
    check_fork()
    if _loop is None:
        with _lock:
            if _loop is None:
                created = asyncio.new_event_loop()
                threading.Thread(target=created.run_forever, name="flotilla-io", daemon=True).start()
                _loop = created
    return _loop


def post(function: Callable[[*Arguments], object], *arguments: *Arguments) -> None:
    """Calls a function on the I/O thread, outside the caller's trace context."""
    loop().call_soon_threadsafe(function, *arguments, context=contextvars.Context())


@contextmanager
def bound(variable: contextvars.ContextVar[T], value: T) -> Iterator[None]:
    """Sets a context variable for a block, and for the tasks that it starts."""
    previous = variable.get()
    variable.set(value)
    try:
        yield
    finally:
        variable.set(previous)  # `reset` would raise if the garbage collector ends an abandoned coroutine.


class Tasks:
    """The background tasks of one object, on the I/O thread."""

    def __init__(self, on_error: Callable[[BaseException], object] = log.error) -> None:
        self._on_error = on_error
        self._running: set[asyncio.Task[None]] = set()
        self._closed = False

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(coroutine, context=contextvars.Context())
        self._running.add(task)
        task.add_done_callback(self._finished)
        if self._closed:
            task.cancel()
        return task

    def cancel(self) -> None:
        self._closed = True
        for task in self._running:
            task.cancel()

    async def close(self) -> None:
        self.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)

    def _finished(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        if not task.cancelled() and (error := task.exception()):
            self._on_error(error)


def _after_fork() -> None:
    global forked
    forked = _loop is not None


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
