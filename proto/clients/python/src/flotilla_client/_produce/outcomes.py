"""Tracks sent records until they are stored or the application has seen their failure.

Commits, acknowledgements and the exit code depend on this, so that none of them reports success for a lost result.
"""

import math
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from weakref import WeakSet

from .. import _clock
from .._errors import FlotillaError, UnavailableError
from .._modes import IO, Mode
from .batch import Batch, tick

_FAILURES_MAX = 1000
_PRUNE_MIN = 64
# How long a commit waits for records to a partition that `max_backlog` throttles, if the same client consumes its topic.
# Only a commit can reduce that backlog.
THROTTLED_WAIT = 1.0


class Failures:
    """The latest failed batches, in order. Only the I/O thread adds to it."""

    def __init__(self) -> None:
        self._batches: list[Batch] = []

    def add(self, batch: Batch) -> None:
        if len(self._batches) >= _FAILURES_MAX:
            self._batches.remove(next((old for old in self._batches if not old.unseen), self._batches[0]))
        self._batches.append(batch)

    def clear(self) -> None:
        self._batches = []

    def since(self, start: int) -> list[Batch]:
        return [batch for batch in self._batches.copy() if batch.failed_at > start]

    def unseen(self, start: int = 0) -> FlotillaError | None:
        """Returns the first failure after `start` that the application has not seen."""
        return next(filter(None, map(Batch.unseen_error, self.since(start))), None) if self._batches else None

    def report(self, start: int = 0) -> None:
        """Marks the failures after `start` as seen, and raises the first that had not been."""
        if errors := [error for batch in self.since(start) if (error := batch.report())]:
            raise errors[0].with_traceback(None)


# Those of all clients, which determine the exit code.
PROCESS_FAILURES = Failures()


class Outcomes:
    """The pending and failed batches of all producers of a client."""

    def __init__(self) -> None:
        self.pending: set[Batch] = set()
        self.failures = Failures()
        self.barriers: set[CommitBarrier] = set()
        self._throttled: WeakSet[Batch] = WeakSet()

    def note_retry(self, batch: Batch, error: FlotillaError) -> None:
        if "max_backlog" in error.metadata:
            self._throttled.add(batch)
        else:
            self._throttled.discard(batch)

    def needs_commit(self, batch: Batch) -> bool:
        """Whether a batch may be waiting for a commit of this client."""
        is_consumed = any(batch.target.topic in barrier._topics for barrier in self.barriers.copy())
        return is_consumed and any(other.target == batch.target and not other.done for other in self._throttled)


class CommitBarrier:
    """Delays a group consumer's commits until the records that its client has sent are stored."""

    def __init__(self, outcomes: Outcomes, topics: Iterable[str]) -> None:
        self._outcomes = outcomes
        self._topics = set(topics)
        self._created_at = self._confirmed_at = tick()
        outcomes.barriers.add(self)

    def close(self) -> None:
        self._outcomes.barriers.discard(self)

    def confirm(self) -> None:
        """Notes that the application continues despite the failures that it has seen."""
        self._confirmed_at = tick()

    async def wait(self, timeout: float | None) -> None:
        """Waits for the records that were sent so far. Runs on the I/O thread."""
        started, limit = _clock.monotonic(), math.inf if timeout is None else timeout
        for batch in self._outcomes.pending.copy():
            while not batch.done:
                waited = _clock.monotonic() - started
                if waited >= min(THROTTLED_WAIT, limit) and self._outcomes.needs_commit(batch):
                    break
                if waited >= limit:
                    message = f"offsets were not committed, because records for {batch.target} are not stored after {limit} s"
                    raise UnavailableError(message, reason="REQUEST_TIMED_OUT", action="RETRY")
                await IO.until(batch.finished, batch.is_done, min(THROTTLED_WAIT, limit - waited))

    def report(self) -> None:
        """For an explicit commit: raises the failures that the application has not seen, once."""
        self.confirm()
        self._outcomes.failures.report(self._created_at)

    def unseen(self) -> FlotillaError | None:
        return self._outcomes.failures.unseen(self._created_at)

    def unhandled(self) -> Batch | None:
        """Returns a failed batch that prevents automatic commits, until the application has seen it and has continued."""
        failed = self._outcomes.failures.since(self._created_at)
        return next((batch for batch in failed if batch.seen_at > self._confirmed_at), None)


class HandlerSends:
    """The records that one call of a queue handler has sent."""

    def __init__(self) -> None:
        # With each batch, its producer's function that marks a failure as seen, and the indexes of the records.
        self._batches: dict[Batch, tuple[Callable[[Batch, int], None], list[int]]] = {}
        self._prune_at = _PRUNE_MIN
        # The handler's tasks can outlive it.
        self.is_open = True

    def add(self, batch: Batch, index: int, observe: Callable[[Batch, int], None]) -> None:
        if not self.is_open:
            return
        if len(self._batches) >= self._prune_at:
            for old in list(self._batches):
                if old.done and not old.unobserved:
                    self._batches.pop(old, None)
            self._prune_at = max(_PRUNE_MIN, 2 * len(self._batches))
        self._batches.setdefault(batch, (observe, []))[1].append(index)

    async def wait(self, mode: Mode) -> None:
        """Waits for the records, and raises the first failure that the handler did not receive from a delivery."""
        errors = []
        for batch, (observe, indexes) in list(self._batches.items()):
            await mode.until(batch.finished, batch.is_done)
            for index in indexes:
                if index in batch.unobserved:
                    errors.append(batch.error(index))
                    observe(batch, index)
        if errors:
            raise errors[0].with_traceback(None)


HANDLER_SENDS: ContextVar[HandlerSends | None] = ContextVar("flotilla_handler_sends", default=None)
