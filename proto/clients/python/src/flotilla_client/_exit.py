"""The end of the process: closes its clients, and fails it if a record was lost without the application's knowledge."""

import atexit
import os
import signal
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from ._native import Handle
from ._runtime import log

_FAILURE = 1
# Follows the finalizers of multiprocessing's own queues and temporary files.
_LAST_PRIORITY = -1000
# The write end of the pipe that reports signals in a daemonic process.
_signals: int | None = None


# The latest closed clients with a failed send that the application had not seen.
_lossy: deque[Handle] = deque(maxlen=1000)


def watch(client: Handle) -> None:
    if client.unseen_failure():
        _lossy.append(client)


def install(close: Callable[[], None], flush: Callable[[], None]) -> None:
    """`close` runs at exit. `flush` runs in another thread, when multiprocessing terminates this process."""
    multiprocessing = sys.modules.get("multiprocessing")
    if not multiprocessing or not multiprocessing.parent_process():
        atexit.register(_fail_after_finalization)
        atexit.register(close)
        return
    # Such a process can end without running atexit handlers.
    atexit.register(close)
    from multiprocessing.util import Finalize

    Finalize(None, close, exitpriority=0)
    Finalize(None, _fail_now, exitpriority=_LAST_PRIORITY)
    if multiprocessing.current_process().daemon:
        _flush_on_sigterm(flush)


def _has_lost_records() -> bool:
    if not (error := next(filter(None, map(Handle.unseen_failure, _lossy.copy())), None)):
        return False
    log.error("exiting with code %d, because a record was not stored: %s", _FAILURE, error)
    return True


def _fail_after_finalization() -> None:
    """An atexit handler cannot set the exit code. One of the C library can, after Python has flushed its files."""
    if _has_lost_records():
        try:
            import ctypes

            libc = ctypes.CDLL(None)
            if libc["__cxa_atexit"](libc["_exit"], ctypes.c_void_p(_FAILURE), None) == 0:
                return
        except (AttributeError, ImportError, OSError, TypeError):
            pass
        _exit(_FAILURE)


def _fail_now() -> None:
    if _has_lost_records():
        _exit(_FAILURE)


def _exit(code: int) -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):
            stream.flush()
    os._exit(code)


def _flush_on_sigterm(flush: Callable[[], None]) -> None:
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
            flush()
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
