"""The main function of a handler process.

It sends None when it is ready. For each job, it sends the settlement, or an exception that stops the worker.
"""

import asyncio
import ctypes
import os
import pickle
import queue
import signal
import sys
import threading
from contextlib import suppress
from multiprocessing.connection import Connection

from .._asyncio import ASYNC
from .._modes import BLOCKING, Mode, NotAwaitedError, complete
from .._types import Job, LeaseState
from .handling import Handler, Settlement, fail_attempt, handle

# The parent's other messages are jobs, and the states of their leases.
STOP = "stop"
_PR_SET_PDEATHSIG = 1


def main(connection: Connection, pickled_handler: bytes, is_async: bool) -> None:
    _detach()
    handler = pickle.loads(pickled_handler)
    jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
    threading.Thread(target=_read, args=(connection, jobs), name="flotilla-jobs", daemon=True).start()
    runner, mode = asyncio.Runner(), ASYNC if is_async else BLOCKING
    connection.send(None)
    try:
        while job := jobs.get():
            call = _handle(mode, handler, job)
            connection.send(runner.run(call) if is_async else complete(call))
    except NotAwaitedError as error:
        connection.send(error)
    finally:
        runner.close()


async def _handle(mode: Mode, handler: Handler, job: Job) -> Settlement:
    """After `sys.exit`, the parent fails the attempt with the exit code."""
    try:
        return await handle(mode, handler, job)
    except (NotAwaitedError, SystemExit):
        raise
    except BaseException as error:
        return fail_attempt(job, error)


def _detach() -> None:
    """Only the worker ends this process, also if a terminal or a service manager signals all its processes."""
    if hasattr(os, "setsid"):
        os.setsid()
    # Unlike SIG_IGN, a function is not inherited by the programs that the handler starts.
    signal.signal(signal.SIGTERM, lambda *_: None)
    if sys.platform == "linux":
        # `_read` cannot detect the parent's end while the handler holds the GIL.
        with suppress(AttributeError, OSError):
            ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))


def _read(connection: Connection, jobs: queue.SimpleQueue[Job | None]) -> None:
    job = None
    try:
        while (message := connection.recv()) != STOP:
            if isinstance(message, Job):
                jobs.put(job := message)
            elif job and isinstance(message, LeaseState):
                job._lease = message
    except (EOFError, OSError):
        os._exit(1)
    jobs.put(None)
