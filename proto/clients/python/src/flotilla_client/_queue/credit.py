"""How many jobs a worker requests from each partition. The Rust and TypeScript clients have the same rule.

Credit is per partition, but capacity is per worker. The credit in partitions that have jobs stays near the free capacity. Each
dry partition keeps at least one record of credit, because the next job can arrive in any of them. A full worker has no credit.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

# Jobs are requested this long before a handler is expected to be free.
LOOKAHEAD = 0.2
# A leader that has not responded to a grant after this time no longer uses the budget of the others.
_RESPONSE_WAIT = 0.2


class StreamCredit:
    """The credit of one stream, from its `Open` until it ends."""

    def __init__(self, *, has_limits: bool) -> None:
        """Without `has_limits`, the node is an older one, whose credit can only increase."""
        self.has_limits = has_limits
        # The number of records that the leader may still deliver.
        self.records = 0
        self.granted_at = -math.inf
        self.has_update = False
        self._received = self._limit = self._unsent = 0
        self._is_dry = False
        self._response_due = math.inf

    def is_dry(self, now: float) -> bool:
        """Whether the leader seems to have no job."""
        return self._is_dry or now >= self._response_due or not self.has_limits

    def raise_to(self, records: int, now: float) -> None:
        self._unsent += records - self.records
        self._set(records)
        self.granted_at = now
        self._response_due = min(self._response_due, now + _RESPONSE_WAIT)

    def withdraw(self, now: float) -> None:
        """Requires `has_limits`."""
        self._is_dry, self._response_due = self.is_dry(now), math.inf
        self._set(0)

    def take_update(self) -> int:
        """Returns the latest limit, or for an older node the credit to add."""
        unsent, self._unsent, self.has_update = self._unsent, 0, False
        return self._limit if self.has_limits else unsent

    def record_delivery(self, count: int) -> None:
        self._received += count
        self.records = max(0, self._limit - self._received)
        self._is_dry, self._response_due = self.records > 0, math.inf

    def record_empty(self) -> None:
        self._is_dry, self._response_due = True, math.inf

    def _set(self, records: int) -> None:
        self.records, self._limit, self.has_update = records, self._received + records, True


class Demand(NamedTuple):
    """How many further jobs to request, whether to withdraw all credit, and how many waiting jobs to release."""

    free: int
    is_full: bool = False
    surplus: int = 0


class Capacity:
    """Estimates how many jobs a worker can start within the lookahead."""

    def __init__(self, concurrency: int, prefetch: int) -> None:
        self._concurrency = concurrency
        self._prefetch = prefetch
        # The moving average of the handler's duration, or 0 if it is unknown.
        self._average = 0.0
        self._started_at = -math.inf

    def record_start(self, now: float) -> None:
        self._started_at = now

    def record_duration(self, duration: float) -> None:
        self._average = (7 * (self._average or duration) + duration) / 8

    def forget_durations(self) -> None:
        self._average = 0

    def demand(self, running: int, waiting: int, breaker_limit: int | None, now: float) -> Demand:
        slots = self._concurrency if breaker_limit is None else breaker_limit
        is_stuck = running >= slots and now >= self._started_at + LOOKAHEAD
        if self._average and breaker_limit is None and not is_stuck:
            turns = int(LOOKAHEAD * self._concurrency / max(self._average, 1e-6))
        else:
            turns = 0
        held = running + waiting
        if turns == 0 and held >= slots:
            return Demand(0, is_full=True, surplus=min(waiting, held - slots))
        return Demand(slots + min(self._prefetch, turns) - held)


def distribute(free: int, streams: Sequence[StreamCredit], now: float) -> None:
    """Grants the free capacity to the open streams."""
    if free <= 0 or not streams:
        return
    share = math.ceil(free / len(streams))
    if low := [stream for stream in streams if 2 * stream.records <= share]:
        budget = free - sum(stream.records for stream in streams if not stream.is_dry(now))
        for stream in sorted(low, key=lambda stream: stream.granted_at):
            if not stream.is_dry(now):
                if budget <= 0:
                    continue
                budget -= share - stream.records
            stream.raise_to(share, now)
