"""The parent's side of a handler process. A thread owns the process, so that neither API blocks on its pipe."""

import multiprocessing
import multiprocessing.util
import os
import pickle
import queue
import signal
import threading
from contextlib import suppress
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess

from .._asyncio import ASYNC
from .._errors import FlotillaError
from .._modes import Mode, Signal
from .._runtime import log
from .._session import CLOSE_TIMEOUT
from .._types import Job, LeaseState
from . import child
from .handling import RELEASE, DecodingHandler, Handler, Settlement, failure

# How often the thread checks the job, and whether a process has ended whose own children keep its pipes open.
_CHECK_INTERVAL = 0.1


def pickle_handler(handler: Handler) -> bytes:
    try:
        return pickle.dumps(handler)
    except (pickle.PicklingError, AttributeError, TypeError) as error:
        what = (
            "decode and the handler must be functions" if type(handler) is DecodingHandler else "the handler must be a function"
        )
        raise TypeError(f"with processes=True, {what} at the top level of a module: {error}") from None


class HandlerProcess:
    def __init__(self, mode: Mode, pickled_handler: bytes) -> None:
        self.changed = Signal()
        self.is_ready = self.has_ended = False
        self._mode = mode
        self._jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._result: Settlement | None = None
        self._failure: BaseException | None = None
        self._ending = ""
        self._is_killed = False
        self._process: BaseProcess | None = None
        # At exit, multiprocessing would wait for the process of a worker that was not stopped.
        self._kill_at_exit = multiprocessing.util.Finalize(None, self.kill, exitpriority=0)
        threading.Thread(target=self._run, args=(pickled_handler,), name="flotilla-process", daemon=True).start()

    def is_over(self) -> bool:
        return self.has_ended

    def check_start(self) -> None:
        if self.has_ended and not self.is_ready:
            raise self._failure or FlotillaError(
                f"a handler process {self._ending} during its start; it imports the handler's module and the main module, "
                'so start the worker under `if __name__ == "__main__":`'
            )

    async def handle(self, job: Job) -> Settlement:
        self._result = None
        self._jobs.put(job)
        await self._mode.until(self.changed, lambda: self._result or self.has_ended)
        if self._failure:
            raise self._failure
        if self._result or self._is_killed:
            return self._result or RELEASE
        reason = f"the handler process {self._ending}"
        log.error("%s for %s in attempt %d", reason, job.address, job.attempt)
        return failure("retry", reason)

    def stop(self) -> None:
        """Lets an idle process flush its clients and exit."""
        self._jobs.put(None)

    def kill(self) -> None:
        self._is_killed = True
        if self._process:
            self._process.kill()
        self._jobs.put(None)

    def _run(self, pickled_handler: bytes) -> None:
        try:
            # A forked child would inherit the locks that other threads hold.
            context = multiprocessing.get_context("spawn")
            connection, theirs = context.Pipe()
            with connection:
                with theirs:
                    arguments = theirs, pickled_handler, self._mode is ASYNC
                    process = context.Process(target=child.main, args=arguments, name="flotilla-handler")
                    process.start()
                    self._process = process
                try:
                    with suppress(EOFError, OSError):
                        self._serve(process, connection)
                    self._await_exit(process)
                finally:
                    self._reap(process)
        except BaseException as error:
            self._failure = error
        finally:
            self._kill_at_exit.cancel()
            self.has_ended = True
            self.changed.notify()

    def _serve(self, process: BaseProcess, connection: Connection) -> None:
        self._receive(process, connection, None)
        self.is_ready = True
        self.changed.notify()
        while job := self._next_job(process):
            connection.send(job)
            self._result = self._receive(process, connection, job)
            self.changed.notify()
        connection.send(child.STOP)

    def _next_job(self, process: BaseProcess) -> Job | None:
        while process.is_alive():
            with suppress(queue.Empty):
                return self._jobs.get(timeout=_CHECK_INTERVAL)
        return None

    def _receive(self, process: BaseProcess, connection: Connection, job: Job | None) -> Settlement | None:
        sent = LeaseState()
        while not connection.poll(_CHECK_INTERVAL):
            if self._is_killed or not (process.is_alive() or connection.poll()):
                raise EOFError
            if job and (state := LeaseState(job.lease_lost, job.cancel_requested)) != sent:
                connection.send(sent := state)
        message: Settlement | BaseException | None = connection.recv()
        if isinstance(message, BaseException):
            raise message
        return message

    def _await_exit(self, process: BaseProcess) -> None:
        for _ in range(round(CLOSE_TIMEOUT / _CHECK_INTERVAL)):
            if self._is_killed or not process.is_alive():
                return
            wait([process.sentinel], _CHECK_INTERVAL)
            process.join(_CHECK_INTERVAL / 10)

    def _reap(self, process: BaseProcess) -> None:
        """Also kills the programs that the handler has started."""
        if process.pid and hasattr(os, "killpg"):
            with suppress(OSError):
                os.killpg(process.pid, signal.SIGKILL)
        process.kill()
        process.join()
        code = process.exitcode or 0
        self._ending = f"exited with code {code}" if code >= 0 else f"was killed by signal {-code}"
