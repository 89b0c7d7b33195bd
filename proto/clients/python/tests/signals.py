"""Sends signals to the test's own process."""

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

# A signal that precedes the call has the same effect, but does not test the call.
DELAY_SECONDS = 0.05


@contextmanager
def handling(number: int, handler: Any = signal.default_int_handler) -> Iterator[None]:
    """SIGINT also needs this, because a shell starts background commands with it ignored."""
    previous = signal.signal(number, handler)
    try:
        yield
    finally:
        signal.signal(number, previous)


@contextmanager
def signalled(handler: Any = signal.default_int_handler, *, in_main_thread: bool = True) -> Iterator[None]:
    """Sends SIGINT while the block waits. The kernel can deliver a process's signal to any of its threads."""
    main = threading.get_ident()
    timer = threading.Timer(
        DELAY_SECONDS, lambda: signal.pthread_kill(main if in_main_thread else threading.get_ident(), signal.SIGINT)
    )
    with handling(signal.SIGINT, handler):
        try:
            timer.start()
            yield
        finally:
            timer.cancel()
            timer.join()
