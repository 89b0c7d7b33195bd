"""Runs handlers and shuts them down, on the application's side."""

import asyncio
import signal
import threading
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from contextvars import ContextVar

from .. import _check, _clock, _runtime
from .._errors import FlotillaError
from .._modes import Condition, Mode, NotAwaitedError, Signal
from .._options import WorkerOptions
from .._runtime import log
from .._session import CLOSE_TIMEOUT, Resource, Session
from .._types import Job
from . import sigterm
from .handling import fail_attempt, handle
from .leases import RELEASE, UNPROCESSED, Lease
from .processes import HandlerProcess, pickle_handler
from .scheduler import Scheduler

# How many handlers, in addition to `concurrency`, can continue after their timeout before the worker fails.
ABANDONED_MAX = 100
# How long a cancelled handler has to clean up before its record is released.
_CANCEL_TIMEOUT = 1
# Supervisors such as timeout(1) signal both a process and its group.
_SIGNAL_DEBOUNCE = 0.1
# The thread or task that has invoked the current callback. The callback's own tasks inherit it.
_INVOKER: ContextVar[object] = ContextVar("flotilla_invoker", default=None)


class WorkerCore(Resource):
    kind = "worker"

    def __init__(
        self,
        session: Session,
        topics: str | Iterable[str],
        group: str | None,
        handler: Callable[[Job], object],
        options: WorkerOptions,
    ) -> None:
        super().__init__(session)
        _check.keywords(options, WorkerOptions)
        self._mode = session.mode
        self._topics = _check.topics(topics)
        group = _check.queue_group(group, self._topics)
        self._handler = handler
        self._mode.check_callback("handler", handler, "job")
        self._on_settled = options.get("on_settled")
        if self._on_settled is not None:
            self._mode.check_callback("on_settled", self._on_settled, "job", "error")
        self._shutdown_timeout = _check.seconds("shutdown_timeout", options.get("shutdown_timeout", 30), 0)
        self._handles_sigterm = _check.flag("handle_sigterm", options.get("handle_sigterm", True))
        self._until_empty = _check.flag("until_empty", options.get("until_empty", False))
        self._pickled_handler = pickle_handler(handler) if _check.flag("processes", options.get("processes", False)) else None
        self._dispatcher = Scheduler(session, group, options, self._report, self._fail, self._on_timeout)
        self._changed = Signal()
        self._settled: deque[tuple[Job, FlotillaError | None]] = deque()
        # The threads or tasks of the handlers, and that of `run`.
        self._slots: set[object] = set()
        self._runner: object = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._processes: dict[object, HandlerProcess] = {}
        # The slots whose handlers have timed out: those that need a replacement, and those that are still running.
        self._timed_out: deque[object] = deque()
        self._abandoned: set[object] = set()
        # The threads or tasks that are closing the client.
        self._closers: set[object] = set()
        self._failure: BaseException | None = None
        self._signalled_at: float | None = None
        self._is_aborted = False

    def stop(self) -> None:
        _runtime.check_fork()
        self._dispatcher.is_stopping = True
        self._dispatcher.available.notify()
        for process in self._processes.copy().values():
            process.changed.notify()
        self._changed.notify()

    async def run(self) -> None:
        self.check()
        if self.opened:
            raise RuntimeError("the worker is already running; set concurrency to run more handlers")
        self.opened, self._runner = True, self._mode.caller()
        self.session.resources.add(self)
        self.session.settling.add(self)
        with sigterm.handled_by(self._on_sigterm) if self._handles_sigterm else nullcontext():
            try:
                _runtime.post(self._dispatcher.start, self._topics)
                if self._until_empty:
                    _runtime.post(self._dispatcher.watch_depth, self._topics, self.stop)
                for _ in range(self._dispatcher.concurrency):
                    self._add_slot()
                await self._supervise(lambda: self._dispatcher.is_stopping)
            finally:
                try:
                    await self._shut_down()
                finally:
                    self.closed = True
                    self.session.resources.discard(self)
                    self._changed.notify()
        if self._failure:
            raise self._failure

    async def _shut_down(self) -> None:
        self.stop()
        _runtime.post(self._dispatcher.stop_receiving)
        try:
            await self._mode.until(self._changed, self._has_drained, self._shutdown_timeout)
        finally:
            try:
                if running := [task for task in self._tasks if task.cancel()]:
                    for task in running:
                        task.add_done_callback(lambda _: self._changed.notify())
                    await self._mode.until(self._changed, lambda: all(task.done() for task in running), _CANCEL_TIMEOUT)
                await self._end_processes()
            finally:
                await self._close_dispatcher(self._mode)
        await self._supervise(lambda: not self._settled)

    def _has_drained(self) -> bool:
        return self._slots <= self._abandoned or self._is_aborted

    async def _supervise(self, is_done: Condition) -> None:
        while not is_done():
            await self._mode.until(self._changed, lambda: self._settled or self._timed_out or is_done())
            while self._timed_out:
                self._replace_slot(self._timed_out.popleft())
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
        for process in self._processes.copy().values():
            process.kill()
        try:
            await mode.run(self._dispatcher.close())
        finally:
            self.session.settling.discard(self)
            await self.session.disconnect_if_unused(mode)

    def _is_closed_by_callback(self) -> bool:
        """If so, `run` cannot end before `close` returns. This includes a signal handler."""
        return self._runner in self._closers or bool(self._slots & self._closers)

    def _add_slot(self) -> None:
        if task := self._mode.spawn(self._run_slot()):
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    def _replace_slot(self, slot: object) -> None:
        """Abandons a handler that has timed out."""
        self._slots.discard(slot)
        if process := self._processes.get(slot):
            process.kill()
        elif isinstance(slot, asyncio.Task):
            slot.cancel()
        if len(self._abandoned) > self._dispatcher.concurrency + ABANDONED_MAX:
            message = f"{len(self._abandoned)} handlers are still running after their timeout; set processes=True to kill them"
            self._fail(FlotillaError(message))
        if not self._dispatcher.is_stopping:
            self._add_slot()

    async def _run_slot(self) -> None:
        dispatcher = self._dispatcher
        self._slots.add(slot := self._mode.caller())
        _INVOKER.set(slot)
        lease = None
        try:
            while not dispatcher.is_stopping and not (lease and lease.has_timed_out):
                if self._pickled_handler and not await self._has_process(slot, self._pickled_handler):
                    continue
                if lease := dispatcher.take():
                    await self._process(lease, slot)
                    await self._mode.checkpoint()
                else:
                    await self._mode.until(dispatcher.available, dispatcher.needs_handler)
        except asyncio.CancelledError:
            if not (lease and lease.has_timed_out):
                self.stop()
        except BaseException as error:  # Such as sys.exit() in a handler.
            self._fail(error)
        finally:
            if process := self._processes.get(slot):
                process.stop()
            self._slots.discard(slot)
            self._abandoned.discard(slot)
            self._changed.notify()

    async def _has_process(self, slot: object, handler: bytes) -> bool:
        """Starts the slot's process before it takes a job, so that neither the time nor a failure counts against a job."""
        process = self._processes.get(slot)
        if not process or (process.has_ended and process.is_ready):
            for other, old in self._processes.copy().items():
                if old.has_ended and other not in self._slots:
                    self._processes.pop(other, None)
            process = self._processes[slot] = HandlerProcess(self._mode, handler)
        if not process.is_ready:
            await self._mode.until(
                process.changed, lambda: process.is_ready or process.has_ended or self._dispatcher.is_stopping
            )
            if not self._dispatcher.is_stopping:
                process.check_start()
        return process.is_ready

    async def _end_processes(self) -> None:
        """Kills the processes that are starting or running a job. The others exit after their slots."""
        processes = self._processes.copy()
        for slot, process in processes.items():
            if slot in self._slots or not process.is_ready or self._is_aborted:
                process.kill()
        try:
            for process in processes.values():
                await self._mode.until(process.changed, process.is_over, 2 * CLOSE_TIMEOUT)
        finally:
            for process in processes.values():
                process.kill()

    async def _process(self, lease: Lease, slot: object) -> None:
        dispatcher, outcome, started = self._dispatcher, UNPROCESSED, _clock.perf_counter()
        try:
            if not lease.is_confirmed:
                lease.table.extend(lease)
                await self._mode.until(
                    lease.table.extended,
                    lambda: lease.is_confirmed or lease.is_revoked or dispatcher.is_stopping,
                    CLOSE_TIMEOUT,
                )
            if lease.may_start():
                outcome = RELEASE  # Applies if the handler is interrupted.
                dispatcher.start_timeout(lease, slot)
                if process := self._processes.get(slot):
                    try:
                        outcome = await process.handle(lease.job)
                    except asyncio.CancelledError:
                        process.kill()
                        raise
                else:
                    try:
                        outcome = await handle(self._mode, self._handler, lease.job)
                    except BaseException as error:
                        if isinstance(error, NotAwaitedError) or self._is_interruption(error, lease, slot):
                            raise
                        outcome = fail_attempt(lease.job, error)
                        if isinstance(error, SystemExit | KeyboardInterrupt):
                            raise
                        if isinstance(slot, asyncio.Task):
                            slot.uncancel()  # The handler may have cancelled its own task.
        finally:
            dispatcher.finish(lease, outcome, _clock.perf_counter() - started)

    def _is_interruption(self, error: BaseException, lease: Lease, slot: object) -> bool:
        """Whether the cause of an error is outside the handler, so that it must not cost the job an attempt."""
        is_ending = self._dispatcher.is_stopping or _is_cancelled(self._runner)
        if isinstance(error, asyncio.CancelledError):  # A handler also raises it if it awaits a cancelled task.
            return _is_cancelled(slot) and (is_ending or lease.has_timed_out)
        if isinstance(slot, asyncio.Task) and asyncio.current_task(slot.get_loop()) is not slot:
            return True  # The garbage collector is closing the coroutine of an abandoned event loop.
        return is_ending or (isinstance(error, KeyboardInterrupt) and _receives_ctrl_c())

    def _on_timeout(self, slot: object) -> None:
        self._abandoned.add(slot)
        if slot not in self._slots:
            self._abandoned.discard(slot)
        self._timed_out.append(slot)
        self._changed.notify()

    def _report(self, job: Job, error: FlotillaError | None) -> None:
        if self._on_settled:
            self._settled.append((job, error))
            self._changed.notify()
        elif error:
            log.warning("could not confirm the settlement of %s: %s", job.address, error)

    def _fail(self, error: BaseException) -> None:
        self._failure = self._failure or error
        self.stop()

    def _on_sigterm(self) -> None:
        now = _clock.monotonic()
        self._signalled_at = self._signalled_at or now
        self._is_aborted = now > self._signalled_at + _SIGNAL_DEBOUNCE
        self.stop()


def _is_cancelled(caller: object) -> bool:
    return isinstance(caller, asyncio.Task) and caller.cancelling() > 0


def _receives_ctrl_c() -> bool:
    """Whether Ctrl-C raises in the current code. `asyncio.run` cancels its main task instead."""
    is_main = threading.current_thread() is threading.main_thread()
    return is_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler
