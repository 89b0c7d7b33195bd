"""A client, and the lifetime of everything that it creates, up to the end of the process."""

import _thread
import atexit
import functools
import math
import os
import signal
import sys
import threading
import weakref
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, ClassVar

from . import _check, _native, _runtime, _tracing
from ._errors import ClosedError
from ._modes import BLOCKING, Mode, Signal, complete, deadline_in
from ._options import ClientOptions
from ._runtime import log
from ._types import Confirm, Effect

# How long a step of closing waits for an unavailable cluster.
CLOSE_TIMEOUT = 10.0
# The client whose `close` has invoked the current code.
_CLOSING: ContextVar[object] = ContextVar("flotilla_closing", default=None)
_FAILURE = 1
# Follows the finalizers of multiprocessing's own queues and temporary files.
_LAST_PRIORITY = -1000
# The write end of the pipe that reports signals in a daemonic process.
_signals: int | None = None
# The latest closed clients with a failed send that the application had not seen.
_lossy: deque[_native.Handle] = deque(maxlen=1000)


def flush_timeout(cause: BaseException | None) -> float | None:
    """How long closing waits for sent records after Ctrl-C or a cancellation. Their delivery timeout also applies."""
    return None if isinstance(cause, Exception | SystemExit | None) else CLOSE_TIMEOUT


def is_failure(cause: BaseException | None) -> bool:
    """Whether closing either raises its own error, or the propagating exception already fails the program."""
    return cause.code not in (None, 0) if isinstance(cause, SystemExit) else isinstance(cause, Exception | None)


class Usage:
    """Held by a client and by everything that it creates. When the application has dropped them all, the client closes."""

    def __init__(self, session: "Session") -> None:
        session.usage = weakref.ref(self)
        weakref.finalize(self, _close_dropped, session).atexit = False


class Resource:
    """A native object that is opened once, and closed by the application, by its client or at exit."""

    kind: ClassVar[str]
    closed = False

    def __init__(self, session: "Session", arguments: Mapping[str, object]) -> None:
        self.session, self._usage = session, session.usage()
        self.check()
        self.handle: _native.Handle = session.handle.call(self.kind.replace(" ", "_"), arguments)

    def check(self) -> None:
        if self.closed or self.session.closed:
            raise ClosedError(f"the {'client' if self.session.closed else self.kind} is closed; create a new one")

    async def call(self, method: str, /, **arguments: object) -> Any:
        self.check()
        return await self.request(method, arguments)

    async def request(self, method: str, arguments: dict[str, object] | None = None, deadline: float = math.inf) -> Any:
        """Calls a native method, even during `close`."""
        if traceparent := _tracing.traceparent():
            arguments = {**(arguments or {}), "traceparent": traceparent}
        return await self.result(self.handle.call(method, arguments), deadline)

    async def result(self, call: Any, deadline: float = math.inf) -> Any:
        """Waits for a native call, and logs its warnings before it returns or raises."""
        try:
            return await self.session.mode.wait(call, deadline)
        finally:
            _runtime.dispatcher().drain()

    async def enter(self) -> None:
        """Opens the object for a caller that gets nothing to close if this fails."""
        try:
            await self.call("open")
        except BaseException as error:
            await self.close(error)
            raise

    async def close(self, cause: BaseException | None = None) -> None:
        """`cause` is the exception that is propagating. A failure to close is then logged, so that it does not hide it."""
        if self.closed or self.session.is_disconnected or self.handle.is_inherited():
            return
        try:
            await self._close(cause)
        except Exception as error:
            if cause is None:
                raise
            log.error("failed to close the %s: %s", self.kind, error)
        finally:
            self.closed = True
            self.session.resources.discard(self)

    def prepare_close(self) -> None:
        """Called on all resources of a closing client, before it waits for any of them."""

    async def _close(self, cause: BaseException | None) -> None:
        self.closed = True
        await self.request("close")


class Session(Resource):
    kind = "client"
    usage: weakref.ref[Usage]

    def __init__(self, mode: Mode, endpoints: str | Iterable[str] | None, options: ClientOptions) -> None:
        _runtime.check_supported()
        environment = {name: os.environ[name] for name in os.environ if name.startswith(("FLOTILLA_", "XDG_CONFIG_HOME"))}
        arguments = {**_check.keywords(options, ClientOptions), "endpoints": endpoints, "environment": environment}
        self.session, self.mode = self, mode
        self.handle = _native.Handle(arguments, _runtime.dispatcher().events)
        self.is_disconnected = False
        self.resources: set[Resource] = set()
        # The workers that can still settle jobs. A closed client stays connected for them.
        self.settling: set[Resource] = set()
        # Never released. Of concurrent calls to `close`, the one that acquires it commits and flushes.
        self._first_closer = threading.Lock()
        self._became_closed = Signal()
        _connected_sessions().add(self)

    async def change(self, method: str, dry_run: bool, confirm: Confirm, /, **arguments: object) -> Any:
        """Calls a method whose effects may need a confirmation."""
        if isinstance(confirm, list | tuple) and all(isinstance(effect, Effect) for effect in confirm):
            return await self.call(method, dry_run=dry_run, confirm=[effect.id for effect in confirm], **arguments)
        if not isinstance(confirm, bool):
            raise _check.wrong_type("confirm", confirm, "True, False or the effects of a dry run")
        return await self.call(method, dry_run=dry_run, confirm=confirm, **arguments)

    async def _close(self, cause: BaseException | None) -> None:
        failure: BaseException | None = None

        async def close_all(kind: str) -> None:
            nonlocal failure
            for resource in list(self.resources):
                try:
                    if resource.kind == kind:
                        await resource.close(failure or cause)
                except BaseException as error:
                    failure = failure or error

        for resource in list(self.resources):
            resource.prepare_close()
        await close_all("worker")
        try:
            if not self._first_closer.acquire(blocking=False) and _CLOSING.get() is not self:
                # The wait is limited because the event loop of the first call may have ended.
                await self.mode.until(self._became_closed, lambda: self.closed, 3 * CLOSE_TIMEOUT)
            with _runtime.bound(_CLOSING, self):
                # Handlers and rebalance callbacks can still send, so producers are last.
                for kind in ("transactional producer", "reader", "receiver", "consumer"):
                    await close_all(kind)
            with suppress(TimeoutError, ClosedError):
                await self.request("drain", deadline=deadline_in(flush_timeout(failure or cause)))
        except BaseException as error:
            failure = failure or error
        self.closed = True
        self._became_closed.notify()
        self.disconnect_if_unused()
        # A failure that is only logged remains unseen, so that the exit code reports it.
        unseen = self.handle.report_failure() if is_failure(failure or cause) else self.handle.unseen_failure()
        if failure and unseen:
            log.error("failed to close the producers: %s", unseen)
        if failure := failure or unseen:
            raise failure

    def disconnect_if_unused(self) -> None:
        if self.closed and not self.settling and not self.is_disconnected:
            self.is_disconnected = True
            self.handle.disconnect()
            _runtime.dispatcher().drain()
            _connected_sessions().discard(self)
            if self.handle.unseen_failure():
                _lossy.append(self.handle)


@functools.cache
def _connected_sessions() -> set[Session]:
    """The first call installs the exit handlers."""
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing and multiprocessing.parent_process():
        # Such a process can end without running atexit handlers.
        from multiprocessing.util import Finalize

        Finalize(None, _close_at_exit, exitpriority=0)
        Finalize(None, _fail_if_lost, exitpriority=_LAST_PRIORITY)
        if multiprocessing.current_process().daemon:
            _flush_on_sigterm()
    else:
        atexit.register(_fail_if_lost, after_finalization=True)
    atexit.register(_close_at_exit)
    return set()


def _close_at_exit() -> None:
    for session in list(_connected_sessions()):
        _close_unattended(session, getattr(sys, "last_value", None) or SystemExit())


def _close_dropped(session: Session) -> None:
    if not session.closed and not session.handle.is_inherited():
        # The garbage collector can interrupt code that holds a lock of `threading`. At exit, no thread starts.
        with suppress(RuntimeError):
            _thread.start_new_thread(_close_unattended, (session, SystemExit()))


def _close_unattended(session: Session, cause: BaseException) -> None:
    session.mode = BLOCKING  # The application's event loop may have ended.
    complete(session.close(cause))


def _fail_if_lost(after_finalization: bool = False) -> None:
    """Fails the process if a record was lost without the application's knowledge."""
    if not (error := next(filter(None, map(_native.Handle.unseen_failure, _lossy.copy())), None)):
        return
    log.error("exiting with code %d, because a record was not stored: %s", _FAILURE, error)
    if after_finalization:
        # An atexit handler cannot set the exit code. One of the C library can, after Python has flushed its files.
        with suppress(AttributeError, ImportError, OSError, TypeError):
            import ctypes

            libc = ctypes.CDLL(None)
            if libc["__cxa_atexit"](libc["_exit"], ctypes.c_void_p(_FAILURE), None) == 0:
                return
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):
            stream.flush()
    os._exit(_FAILURE)


def _flush_on_sigterm() -> None:
    """A pool ends its processes with SIGTERM, also after their tasks have succeeded.

    A thread handles the signal, because the main thread may be blocked.
    """
    global _signals
    is_main = threading.current_thread() is threading.main_thread()
    if os.name != "posix" or not is_main or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        return
    received, _signals = os.pipe()
    os.set_blocking(_signals, False)
    if (previous := signal.set_wakeup_fd(_signals, warn_on_full_buffer=False)) != -1:
        signal.set_wakeup_fd(previous)

    def run() -> None:
        while signal.SIGTERM not in os.read(received, 64) or signal.getsignal(signal.SIGTERM) is not on_sigterm:
            pass
        try:
            deadline = deadline_in(CLOSE_TIMEOUT)
            for session in list(_connected_sessions()):
                complete(BLOCKING.wait(session.handle.call("drain"), deadline))
        except TimeoutError:
            log.error("the process was terminated before its records were acknowledged")
        finally:
            os._exit(128 + signal.SIGTERM)

    threading.Thread(target=run, name="flotilla-sigterm", daemon=True).start()
    signal.signal(signal.SIGTERM, on_sigterm)
    os.register_at_fork(after_in_child=_restore_sigterm)


def on_sigterm(number: int, _frame: object) -> None:
    """Also reports the signal, because an event loop may have replaced the wakeup descriptor."""
    if _signals is not None:
        with suppress(OSError):
            os.write(_signals, bytes([number]))


def _restore_sigterm() -> None:
    """A forked child must not report its signals to its parent's thread."""
    if (previous := signal.set_wakeup_fd(-1)) != _signals:
        signal.set_wakeup_fd(previous)
    if signal.getsignal(signal.SIGTERM) is on_sigterm:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


_paused: list[object] = []


def _before_fork() -> None:
    if _connected_sessions.cache_info().currsize:
        _paused.extend(session.handle.pause() for session in list(_connected_sessions()))


def _after_fork_in_child() -> None:
    """The child has its own clients and exit handlers."""
    _runtime.after_fork()
    _paused.clear()
    _connected_sessions.cache_clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_paused.clear, after_in_child=_after_fork_in_child)
