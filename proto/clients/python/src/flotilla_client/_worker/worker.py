"""Runs handlers and shuts them down, on the application's side."""

import asyncio
import signal
import threading
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import nullcontext, suppress
from contextvars import ContextVar
from typing import Any

from .. import _check, _clock, _native, _runtime
from .._consumers import names
from .._errors import ClosedError, FlotillaError
from .._modes import Condition, Mode, NotAwaitedError, Signal
from .._options import WorkerOptions
from .._session import CLOSE_TIMEOUT, Resource, Session
from .._types import Job
from . import sigterm
from .handling import RELEASE, UNPROCESSED, DecodingHandler, fail_attempt, handle
from .processes import HandlerProcess, pickle_handler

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
        decode: Callable[[Any], object] | None = None,
    ) -> None:
        _check.keywords(options, WorkerOptions)
        self._mode, topics = session.mode, names(topics)
        self._mode.check_callback("handler", handler, "job")
        self._handler = handler = handler if decode is None else DecodingHandler(decode, handler)
        self._on_settled = options.get("on_settled")
        if self._on_settled is not None:
            self._mode.check_callback("on_settled", self._on_settled, "job", "error")
        self._shutdown_timeout = _check.seconds("shutdown_timeout", options.get("shutdown_timeout", 30), 0)
        self._handles_sigterm = _check.flag("handle_sigterm", options.get("handle_sigterm", True))
        self._pickled_handler = pickle_handler(handler) if _check.flag("processes", options.get("processes", False)) else None
        arguments = {"topics": topics, "group": group, "id": id(self), "reports_settlements": self._on_settled is not None}
        super().__init__(session, {**options, **arguments})
        self.handle.set_group(group or topics[0])
        self._concurrency = options.get("concurrency") or 1
        # By delivery ID, if notices can refer to them: the slots of the running jobs, and the jobs until they are settled.
        self._is_tracking = bool(self._on_settled or options.get("handler_timeout"))
        self._running: dict[bytes, object] = {}
        self._unsettled: dict[bytes, Job] = {}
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
        self._has_run = self._is_stopping = self._is_aborted = False

    def stop(self) -> None:
        self._is_stopping = True
        with suppress(ClosedError):
            self.handle.call("stop")
        for process in self._processes.copy().values():
            process.changed.notify()
        self._changed.notify()

    async def run(self) -> None:
        self.check()
        if self._has_run:
            raise RuntimeError("the worker is already running; set concurrency to run more handlers")
        self._has_run, self._runner = True, self._mode.caller()
        self.session.resources.add(self)
        self.session.settling.add(self)
        _runtime.dispatcher().workers[id(self)] = self._on_notice
        with sigterm.handled_by(self._on_sigterm) if self._handles_sigterm else nullcontext():
            try:
                await self.request("open")
                for _ in range(self._concurrency):
                    self._add_slot()
                await self._supervise(lambda: self._is_stopping)
            finally:
                try:
                    await self._shut_down()
                finally:
                    self.closed = True
                    _runtime.dispatcher().workers.pop(id(self), None)
                    self.session.resources.discard(self)
                    self._changed.notify()
        if self._failure:
            raise self._failure

    async def _shut_down(self) -> None:
        self.stop()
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
            with suppress(ClosedError):
                await mode.wait(self.handle.call("close"))
            _runtime.dispatcher().drain()
        finally:
            self.session.settling.discard(self)
            self.session.disconnect_if_unused()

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
        if len(self._abandoned) > self._concurrency + ABANDONED_MAX:
            message = f"{len(self._abandoned)} handlers are still running after their timeout; set processes=True to kill them"
            self._fail(FlotillaError(message))
        if not self._is_stopping:
            self._add_slot()

    async def _run_slot(self) -> None:
        self._slots.add(slot := self._mode.caller())
        _INVOKER.set(slot)
        try:
            while not self._is_stopping and slot not in self._abandoned:
                if self._pickled_handler and not await self._has_process(slot, self._pickled_handler):
                    continue
                if type(job := self.handle.call("next")) is _native.Call:
                    job = await self._mode.wait(job)
                if not job or not await self._process(job, slot):
                    break
                await self._mode.checkpoint()
        except asyncio.CancelledError:
            if slot not in self._abandoned:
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
            await self._mode.until(process.changed, lambda: process.is_ready or process.has_ended or self._is_stopping)
            if not self._is_stopping:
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

    async def _process(self, job: Job, slot: object) -> bool:
        """Returns False if a timeout or the shutdown has ended the job before its handler."""
        outcome, lease, is_in_time = UNPROCESSED, job._lease, False
        assert isinstance(lease, _native.Lease)
        if self._is_tracking:
            self._running[lease.delivery_id] = slot
        if self._on_settled:
            self._unsettled[lease.delivery_id] = job
        try:
            if lease.is_lost:
                self._unsettled.pop(lease.delivery_id, None)
                return True
            outcome = RELEASE  # Applies if the handler is interrupted.
            if process := self._processes.get(slot):
                try:
                    outcome = await process.handle(job)
                except asyncio.CancelledError:
                    process.kill()
                    raise
            else:
                try:
                    outcome = await handle(self._mode, self._handler, job)
                except BaseException as error:
                    if isinstance(error, NotAwaitedError) or self._is_interruption(error, slot):
                        raise
                    outcome = fail_attempt(job, error)
                    if isinstance(error, SystemExit | KeyboardInterrupt):
                        raise
                    if isinstance(slot, asyncio.Task):
                        slot.uncancel()  # The handler may have cancelled its own task.
        finally:
            try:
                is_in_time = self.handle.call("finish", {"job": lease, **outcome})
            except ClosedError:
                is_in_time = False
            if self._is_tracking and (is_in_time or outcome is UNPROCESSED):
                self._running.pop(lease.delivery_id, None)
        return is_in_time

    def _is_interruption(self, error: BaseException, slot: object) -> bool:
        """Whether the cause of an error is outside the handler, so that it must not cost the job an attempt."""
        is_ending = self._is_stopping or _is_cancelled(self._runner)
        if isinstance(error, asyncio.CancelledError):  # A handler also raises it if it awaits a cancelled task.
            return _is_cancelled(slot) and (is_ending or slot in self._abandoned)
        if isinstance(slot, asyncio.Task) and asyncio.current_task(slot.get_loop()) is not slot:
            return True  # The garbage collector is closing the coroutine of an abandoned event loop.
        return is_ending or (isinstance(error, KeyboardInterrupt) and _receives_ctrl_c())

    def _on_notice(self, kind: str, delivery_id: bytes, error: FlotillaError | None) -> None:
        if kind == "ended":
            self._failure = self._failure or error
            self.stop()
        elif kind == "settled" and (job := self._unsettled.pop(delivery_id, None)):
            self._settled.append((job, error))
        elif kind == "timed_out" and (slot := self._running.pop(delivery_id, None)):
            self._abandoned.add(slot)
            if slot not in self._slots:
                self._abandoned.discard(slot)
            self._timed_out.append(slot)
        self._changed.notify()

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
