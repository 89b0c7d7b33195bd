"""Runs handlers and shuts them down, on the application's side."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from contextvars import ContextVar

from .. import _check, _runtime
from .._errors import FlotillaError
from .._modes import Condition, Mode, NotAwaitedError, Signal
from .._options import WorkerOptions
from .._produce.outcomes import HANDLER_SENDS, HandlerSends
from .._proto.queue_pb2 import SettleRequest
from .._runtime import log
from .._session import CLOSE_TIMEOUT, Resource, Session
from .._types import Job
from . import sigterm
from .dispatcher import Dispatcher
from .leases import ACK, RELEASE, UNPROCESSED, Lease, Settlement
from .outcomes import Reject, Release, Retry

_REASON_MAX = 1000
# How long a cancelled handler has to clean up before its record is released.
_CANCEL_TIMEOUT = 1
# Supervisors such as timeout(1) signal both a process and its group.
_SIGNAL_DEBOUNCE = 0.1
_NO_SPAN = nullcontext()
# The thread or task that has invoked the current callback. The callback's own tasks inherit it.
_INVOKER: ContextVar[object] = ContextVar("flotilla_invoker", default=None)


class WorkerCore(Resource):
    kind = "worker"

    def __init__(
        self,
        session: Session,
        topics: str | Iterable[str],
        group: str,
        handler: Callable[[Job], object],
        options: WorkerOptions,
    ) -> None:
        super().__init__(session)
        _check.keywords(options, WorkerOptions)
        self._mode = session.mode
        self._topics = _check.topics(topics)
        self._handler = handler
        self._mode.check_callback("handler", handler, "job")
        self._on_settled = options.get("on_settled")
        if self._on_settled is not None:
            self._mode.check_callback("on_settled", self._on_settled, "job", "error")
        self._shutdown_timeout = _check.seconds("shutdown_timeout", options.get("shutdown_timeout", 30), 0)
        self._handles_sigterm = _check.flag("handle_sigterm", options.get("handle_sigterm", True))
        self._dispatcher = Dispatcher(session, group, options, self._report, self._fail)
        self._changed = Signal()
        self._settled: deque[tuple[Job, FlotillaError | None]] = deque()
        # The threads or tasks of the handlers, and that of `run`.
        self._slots: set[object] = set()
        self._runner: object = None
        # The threads or tasks that are closing the client.
        self._closers: set[object] = set()
        self._failure: BaseException | None = None
        self._signalled_at: float | None = None
        self._is_aborted = False

    def stop(self) -> None:
        _runtime.check_fork()
        self._dispatcher.is_stopping = True
        self._dispatcher.available.notify()
        self._changed.notify()

    async def run(self) -> None:
        self.check()
        if self.opened:
            raise RuntimeError("the worker is already running; set concurrency to run more handlers")
        self.opened, self._runner = True, self._mode.caller()
        self.session.resources.add(self)
        self.session.settling.add(self)
        tasks: list[asyncio.Task[None]] = []
        with sigterm.handled_by(self._on_sigterm) if self._handles_sigterm else nullcontext():
            try:
                _runtime.post(self._dispatcher.start, self._topics)
                for _ in range(self._dispatcher.concurrency):
                    if task := self._mode.spawn(self._run_slot()):
                        tasks.append(task)
                await self._supervise(lambda: self._dispatcher.is_stopping)
            finally:
                try:
                    await self._shut_down(tasks)
                finally:
                    self.closed = True
                    self.session.resources.discard(self)
                    self._changed.notify()
        if self._failure:
            raise self._failure

    async def _shut_down(self, tasks: list[asyncio.Task[None]]) -> None:
        self.stop()
        _runtime.post(self._dispatcher.stop_receiving)
        try:
            await self._mode.until(self._changed, lambda: not self._slots or self._is_aborted, self._shutdown_timeout)
        finally:
            try:
                if running := [task for task in tasks if task.cancel()]:
                    await asyncio.wait(running, timeout=_CANCEL_TIMEOUT)
            finally:
                await self._close_dispatcher(self._mode)
        await self._supervise(lambda: not self._settled)

    async def _supervise(self, is_done: Condition) -> None:
        while not is_done():
            await self._mode.until(self._changed, lambda: self._settled or is_done())
            if self._settled and self._on_settled:
                with _runtime.bound(_INVOKER, self._runner):
                    await self._mode.resolve(self._on_settled(*self._settled.popleft()))

    def prepare_close(self) -> None:
        self._closers |= {_INVOKER.get(), self.session.mode.caller()}
        self.stop()

    async def _close(self, cause: BaseException | None) -> None:
        self.stop()
        # The modes differ if the interpreter is exiting, and the event loop of `run` has ended.
        if self.session.mode is self._mode:
            timeout = self._shutdown_timeout + (0 if self._is_closed_by_callback() else 2 * CLOSE_TIMEOUT)
            await self._mode.until(
                self._changed, lambda: self.closed or (self._is_closed_by_callback() and self._slots <= self._closers), timeout
            )
            if self._slots & self._closers:
                return  # A handler is closing the client. `run` settles its job when it returns.
        await self._close_dispatcher(self.session.mode)

    async def _close_dispatcher(self, mode: Mode) -> None:
        try:
            await mode.run(self._dispatcher.close())
        finally:
            self.session.settling.discard(self)
            await self.session.disconnect_if_unused(mode)

    def _is_closed_by_callback(self) -> bool:
        """If so, `run` cannot end before `close` returns. This includes a signal handler."""
        return self._runner in self._closers or bool(self._slots & self._closers)

    async def _run_slot(self) -> None:
        dispatcher = self._dispatcher
        self._slots.add(slot := self._mode.caller())
        _INVOKER.set(slot)
        try:
            while not dispatcher.is_stopping:
                if lease := dispatcher.take():
                    await self._process(lease)
                    await self._mode.checkpoint()
                else:
                    await self._mode.until(dispatcher.available, dispatcher.needs_handler)
        except asyncio.CancelledError:
            self.stop()
        except BaseException as error:  # Such as sys.exit() in a handler.
            self._fail(error)
        finally:
            self._slots.discard(slot)
            self._changed.notify()

    async def _process(self, lease: Lease) -> None:
        dispatcher, outcome, started = self._dispatcher, UNPROCESSED, time.perf_counter()
        try:
            if not lease.is_confirmed:
                lease.table.extend(lease)
                await self._mode.until(
                    lease.table.extended,
                    lambda: lease.is_confirmed or lease.is_revoked or dispatcher.is_stopping,
                    CLOSE_TIMEOUT,
                )
            if lease.is_confirmed and not lease.job.lease_lost:
                outcome = RELEASE  # Applies if the handler is cancelled or exits.
                outcome = await self._handle(lease.job)
        finally:
            dispatcher.finish(lease, outcome, time.perf_counter() - started)

    async def _handle(self, job: Job) -> Settlement:
        try:
            with job.process_span() if job.headers else _NO_SPAN:
                try:
                    await self._call_handler(job)
                except Release:
                    return RELEASE
        except Reject as reject:
            return _failure(SettleRequest.OUTCOME_REJECT, str(reject))
        except Retry as retry:
            return _failure(SettleRequest.OUTCOME_RETRY, str(retry), retry.delay)
        except (Exception, asyncio.CancelledError) as error:
            caller = self._mode.caller()
            if isinstance(error, NotAwaitedError) or (isinstance(caller, asyncio.Task) and _is_cancelled(caller, error)):
                raise
            log.exception("the handler failed for %s/%d@%d in attempt %d", job.topic, job.partition, job.offset, job.attempt)
            return _failure(SettleRequest.OUTCOME_RETRY, f"{type(error).__name__}: {error}")
        return ACK

    async def _call_handler(self, job: Job) -> None:
        """Returns once the records that the handler has sent are stored."""
        HANDLER_SENDS.set(sends := HandlerSends())  # The thread or task runs only handlers.
        try:
            if (result := self._handler(job)) is not None:
                _raise_if_outcome(await self._mode.resolve(result))
        finally:
            sends.is_open = False
        await sends.wait(self._mode)

    def _report(self, job: Job, error: FlotillaError | None) -> None:
        if self._on_settled:
            self._settled.append((job, error))
            self._changed.notify()
        elif error:
            log.warning("could not confirm the settlement of %s/%d@%d: %s", job.topic, job.partition, job.offset, error)

    def _fail(self, error: BaseException) -> None:
        self._failure = self._failure or error
        self.stop()

    def _on_sigterm(self) -> None:
        now = time.monotonic()
        self._signalled_at = self._signalled_at or now
        self._is_aborted = now > self._signalled_at + _SIGNAL_DEBOUNCE
        self.stop()


def _raise_if_outcome(result: object) -> None:
    """An outcome that is returned instead of raised must not acknowledge the job."""
    outcomes = (Reject, Release, Retry)
    if isinstance(result, outcomes) or (isinstance(result, type) and issubclass(result, outcomes)):
        raise result


def _is_cancelled(task: asyncio.Task[object], error: BaseException) -> bool:
    """A handler also raises CancelledError if it awaits another task that was cancelled."""
    return isinstance(error, asyncio.CancelledError) and task.cancelling() > 0


def _failure(outcome: SettleRequest.Outcome, reason: str, delay: float | None = None) -> Settlement:
    settlement = Settlement(outcome=outcome, reason=reason.encode(errors="replace")[:_REASON_MAX].decode(errors="ignore"))
    if delay is not None:
        settlement.delay.FromMilliseconds(round(1000 * delay))
    return settlement
