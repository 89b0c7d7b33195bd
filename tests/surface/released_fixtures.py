"""A pytest plugin with which the cluster tests of 0.4.0 run with the current Python package.

Their support modules import private modules of 0.4.0. This module replaces the two functions that the tests take from them.
"""

import sys
import time
from collections.abc import Callable, Coroutine
from typing import Any


def wait_for(condition: Callable[[], object]) -> None:
    """The test's timeout bounds the wait."""
    while not condition():
        time.sleep(0.005)


def complete(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs a coroutine that calls only the blocking API."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("a blocking call was suspended")


sys.modules["fake"] = sys.modules["flotilla_client._modes"] = sys.modules[__name__]
