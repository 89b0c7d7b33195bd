"""The I/O thread, which runs the network code of all clients of a process.

It also serves the asyncio API, so that heartbeats and lease extensions continue while the application blocks its loop.
"""

import asyncio
import contextvars
import logging
import os
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar, TypeVarTuple

from . import _clock, _fork
from ._errors import ClosedError, UnsupportedError

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

_UNPATCHED_MODULES = ("threading", "thread", "socket", "select", "selectors", "queue")

log = logging.getLogger("flotilla_client")
# Whether this process is the child of a fork, and cannot use gRPC.
forked = False
# The clients that are not closed.
clients: set[object] = set()
# Whether a client was created since the last wait for gRPC's shutdown.
_has_connected = False
_is_fork_safe = False
_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def check_fork() -> None:
    """Must precede any lock or wait, because a forked child has none of the threads that would end it."""
    if forked:
        raise ClosedError(
            "this process was forked while its parent had an open client or another gRPC channel, which gRPC does not support; "
            'close these before the fork, connect only after it, or use multiprocessing.set_start_method("spawn")'
        )


def add_client(client: object) -> None:
    global _has_connected
    _clock.check_running()
    loop()
    _has_connected = True
    clients.add(client)


def _check_patches() -> None:
    """gRPC's threads block in C, which would block all green threads."""
    for library, module, query in (("gevent", "monkey", "is_module_patched"), ("eventlet", "patcher", "is_monkey_patched")):
        is_patched = getattr(sys.modules.get(f"{library}.{module}"), query, None)
        if is_patched and any(map(is_patched, _UNPATCHED_MODULES)):
            raise UnsupportedError(
                f"{library} has patched the standard library, but gRPC requires native threads and sockets; "
                "use threads (gunicorn --worker-class gthread) or asyncio instead"
            )


def loop() -> asyncio.AbstractEventLoop:
    """Returns the I/O thread's event loop, which starts on first use."""
    global _loop
    check_fork()
    _check_patches()
    if _loop is None:
        with _lock:
            if _loop is None:
                created = asyncio.new_event_loop()
                if isinstance(created, asyncio.BaseEventLoop):  # uvloop reads its clock in C.
                    created.time = _clock.monotonic  # type: ignore[method-assign]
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


def _before_fork() -> None:
    global _has_connected, _is_fork_safe
    _is_fork_safe = False
    if _loop is not None and not clients and not forked:
        if _has_connected:
            _has_connected = False
            _fork.await_grpc_shutdown()
        _is_fork_safe = not _fork.is_grpc_running()


def _after_fork() -> None:
    global forked, _lock, _loop
    if _is_fork_safe and not clients:
        _loop = None
    forked, _lock = _loop is not None, threading.Lock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_child=_after_fork)
