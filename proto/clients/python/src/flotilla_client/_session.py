"""A client's connections, and the lifetime of everything that uses them."""

import asyncio
import functools
import os
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar, TypeVarTuple

from . import _clock, _exit, _runtime
from ._errors import ClosedError
from ._modes import BLOCKING, Mode, Signal, complete
from ._net.retry import RANDOM
from ._net.routes import Routes
from ._net.settings import Settings
from ._net.transport import Transport
from ._options import ClientOptions
from ._produce.outcomes import PROCESS_FAILURES, Outcomes
from ._runtime import Tasks, log

if TYPE_CHECKING:
    from ._queue.dispatcher import Dispatcher

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

# How long a step of closing waits for an unavailable cluster.
CLOSE_TIMEOUT = 10.0
# The client whose `close` has invoked the current code.
_CLOSING: ContextVar[object] = ContextVar("flotilla_closing", default=None)


def flush_timeout(cause: BaseException | None) -> float | None:
    """How long closing waits for sent records. Their delivery timeout also applies."""
    return CLOSE_TIMEOUT if isinstance(cause, KeyboardInterrupt | asyncio.CancelledError) else None


class Resource(ABC):
    """An object that is opened once, and closed by the application, by its client or at exit."""

    kind: ClassVar[str]

    def __init__(self, session: "Session") -> None:
        self.session = session
        self.closed = False
        self.opened = False
        self.check()

    def check(self) -> None:
        _runtime.check_fork()
        if self.closed or self.session.closed:
            raise ClosedError(f"the {'client' if self.session.closed else self.kind} is closed; create a new one")

    async def open(self) -> None:
        self.check()
        if not self.opened:
            await self.session.call(self._open)
            self.opened = True

    async def enter(self) -> None:
        """Like `open`, for a caller that gets no object to close if this fails."""
        try:
            await self.open()
        except BaseException as error:
            await self.close(error)
            raise

    async def close(self, cause: BaseException | None = None) -> None:
        """`cause` is the exception that is propagating. A failure to close is then logged, so that it does not hide it."""
        if self.closed or _runtime.forked:
            return
        self.session.check_not_interrupted()
        try:
            await self._close(cause)
        except Exception as error:
            if cause is None:
                raise
            log.error("failed to close the %s: %s", self.kind, error)
        finally:
            self.closed = True
            self.session.resources.discard(self)

    def is_interrupted(self) -> bool:
        """Whether the caller is a signal handler that has interrupted code with a lock that the I/O thread needs."""
        return False

    def prepare_close(self) -> None:  # noqa: B027
        """Called on all resources of a closing client, before it waits for any of them."""

    async def _open(self) -> None:  # noqa: B027
        """Runs on the I/O thread, and again if it was cancelled."""

    @abstractmethod
    async def _close(self, cause: BaseException | None) -> None:
        """Runs on the application's side."""


class Session(Resource):
    kind = "client"

    def __init__(self, mode: Mode, endpoints: str | Iterable[str] | None, options: ClientOptions) -> None:
        super().__init__(self)
        self.mode = mode
        self.transport = Transport(Settings(endpoints, options))
        self.routes = Routes(self.transport)
        self.outcomes = Outcomes()
        self.resources: set[Resource] = set()
        # The workers that can still settle jobs. A closed client stays connected for them.
        self.settling: set[Resource] = set()
        # Those of the running workers and receivers, in which a transaction finds the leases of jobs.
        self.dispatchers: set[Dispatcher] = set()
        self._tasks = Tasks()
        # Never released. Of concurrent calls to `close`, the one that acquires it commits and flushes.
        self._first_closer = threading.Lock()
        self._became_closed = Signal()
        _runtime.add_client(self)
        _runtime.post(lambda: self._tasks.spawn(self.routes.run()))
        _open_sessions().add(self)

    async def call(self, function: Callable[[*Arguments], Coroutine[Any, Any, T]], *arguments: *Arguments) -> T:
        """Calls a coroutine function on the I/O thread."""
        self.check()
        return await self.mode.run(function(*arguments))

    def check_not_interrupted(self) -> None:
        if any(resource.is_interrupted() for resource in list(self.resources)):
            raise RuntimeError(
                "a signal handler that has interrupted send cannot close, flush or commit; call sys.exit() or set a flag"
            )

    async def _open(self) -> None:
        await self.routes.bootstrap()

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
        if not self._first_closer.acquire(blocking=False) and _CLOSING.get() is not self:
            try:
                # The wait is limited because the event loop of the first call may have ended.
                await self.mode.until(self._became_closed, lambda: self.closed, 3 * CLOSE_TIMEOUT)
            except BaseException as error:
                failure = failure or error
        with _runtime.bound(_CLOSING, self):
            # Handlers and rebalance callbacks can still send, so producers are last. A consumer waits for them.
            for kind in ("transactional producer", "reader", "receiver", "consumer", "producer"):
                await close_all(kind)
        self.closed = True
        self._became_closed.notify()
        _open_sessions().discard(self)
        await self.disconnect_if_unused(self.mode)
        if failure:
            raise failure

    async def disconnect_if_unused(self, mode: Mode) -> None:
        if self.closed and not self.settling:
            await mode.run(self._disconnect())

    async def _disconnect(self) -> None:
        await self._tasks.close()
        await self.transport.close()
        _runtime.clients.discard(self)


@functools.cache
def _open_sessions() -> set[Session]:
    _exit.install(_close_at_exit, _flush_before_termination)
    return set()


def _close_at_exit() -> None:
    for session in list(_open_sessions()):
        session.mode = BLOCKING  # The application's event loop has ended.
        complete(session.close(getattr(sys, "last_value", None) or SystemExit()))


def _flush_before_termination() -> None:
    deadline = _clock.monotonic() + CLOSE_TIMEOUT
    for session in list(_open_sessions()):
        for batch in session.outcomes.pending.copy():
            if not complete(BLOCKING.until(batch.finished, batch.is_done, deadline - _clock.monotonic())):
                log.error("the process was terminated before the records for %s were acknowledged", batch.target)


def _after_fork() -> None:
    """The child has its own exit handlers, exit code and jitter."""
    _open_sessions.cache_clear()
    PROCESS_FAILURES.clear()
    RANDOM.seed()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
