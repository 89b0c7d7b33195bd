"""Explains a wait that pytest's timeout or another failure has ended."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def waiting_for(describe: Callable[[], str]) -> Iterator[None]:
    try:
        yield
    except BaseException as error:
        error.add_note(f"while waiting for {describe()}")
        raise
