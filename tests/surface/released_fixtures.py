"""A pytest plugin with which the cluster tests of 0.4.0 run with the current Python package.

It replaces their module `fake`, which imports private modules of 0.4.0, and from which they take only `wait_for`.
"""

import sys
import time
from collections.abc import Callable


def wait_for(condition: Callable[[], object]) -> None:
    """The test's timeout bounds the wait."""
    while not condition():
        time.sleep(0.005)


sys.modules["fake"] = sys.modules[__name__]
