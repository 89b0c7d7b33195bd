"""Exponential backoff with jitter and a deadline."""

import asyncio
import math
import random

from .. import _clock
from .._errors import FlotillaError
from .._runtime import log

ATTEMPT_TIMEOUT = 10.0
_INITIAL = 0.01
_MAX = 0.5
_WARN_AFTER = 5
_WARN_INTERVAL = 60
# Separate from the global generator, whose sequence the application may have seeded.
RANDOM = random.Random()


class Backoff:
    def __init__(self, operation: str, timeout: float = math.inf) -> None:
        self.deadline = _clock.monotonic() + timeout
        self._operation = operation
        self.reset()

    def reset(self) -> None:
        self._delay = _INITIAL
        self._warn_at: float | None = None

    def attempt_timeout(self, limit: float = ATTEMPT_TIMEOUT) -> float:
        return max(0.001, min(limit, self.deadline - _clock.monotonic()))

    async def retry(self, error: FlotillaError) -> None:
        """Like `wait`, but raises an error that is not transient."""
        if not error.retriable:
            raise error
        await self.wait(error)

    async def wait(self, error: FlotillaError) -> None:
        """Waits before the next attempt. Raises `error` if no time is left for one."""
        now = _clock.monotonic()
        self._warn_at = self._warn_at or now + _WARN_AFTER
        if now >= self._warn_at:
            log.warning("%s: still retrying: %s", self._operation, error.message)
            self._warn_at = now + _WARN_INTERVAL
        delay = max(error.retry_after, self._delay * RANDOM.uniform(0.5, 1))
        self._delay = min(2 * self._delay, _MAX)
        await asyncio.sleep(min(delay, self.deadline - now))
        if _clock.monotonic() + _INITIAL >= self.deadline:
            raise error
