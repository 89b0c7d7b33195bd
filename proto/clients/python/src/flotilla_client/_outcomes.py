"""The exceptions with which a handler selects a job's outcome."""

from . import _check
from ._types import Duration


class Retry(Exception):
    """Fails this attempt. The job is redelivered after `delay` (at most 7 days), or by default after the group's backoff."""

    def __init__(self, reason: str = "", *, delay: Duration | None = None) -> None:
        super().__init__(reason)
        self.delay = None if delay is None else _check.seconds("delay", delay, 0, 7 * _check.DAY)


class Reject(Exception):
    """Dead-letters the job immediately. The reason is stored with the dead letter."""

    def __init__(self, reason: str = "") -> None:
        super().__init__(reason)


class Release(Exception):
    """Returns the job to the queue without counting an attempt. A `delay` snoozes it, for at most 7 days."""

    delay: float | None = None

    def __init__(self, *args: object, delay: Duration | None = None) -> None:
        super().__init__(*args)
        self.delay = None if delay is None else _check.seconds("delay", delay, 0, 7 * _check.DAY)
