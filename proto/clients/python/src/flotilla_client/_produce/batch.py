"""Records that are sent together, and their outcomes. Deliveries share their batch instead of having a future each."""

import itertools
import math
from collections.abc import Sequence

from .. import _tracing
from .._errors import FlotillaError
from .._modes import Signal
from .._proto import records_pb2 as pb
from .._types import Receipt, TopicPartition
from .record import Prepared

RECORDS_MAX = 10_000
# A logical clock that orders failures, their observation and the polls of consumers.
tick = itertools.count(1).__next__


class Batch:
    def __init__(self, target: TopicPartition, timestamp: int, deadline: float) -> None:
        self.target = target
        self.timestamp = timestamp
        self.deadline = deadline
        self.records: list[pb.Record] = []
        self.size = 0
        self.traces: list[_tracing.Parent] = []
        # The records with injected headers, by index.
        self.injected: dict[int, Prepared] = {}
        self.atomic = False
        self.expected_offset: int | None = None
        # Set under the producer's lock. A sealed batch accepts no records.
        self.sealed = False
        # The I/O thread writes the outcomes by record index, and then sets `done`.
        self.offsets: dict[int, int] = {}
        self.duplicates: set[int] = set()
        self.errors: dict[int, FlotillaError] = {}
        # Maps a record that repeats a message ID to the first record with that ID.
        self.repeats: dict[int, int] = {}
        self.done = False
        self.finished = Signal()
        # The failed records whose deliveries have not raised their errors.
        self.unobserved: set[int] = set()
        # When the batch failed, and when the application had seen all its failures from deliveries, a flush or a commit.
        self.failed_at = 0
        self.seen_at = math.inf

    def is_done(self) -> bool:
        return self.done

    @property
    def unseen(self) -> bool:
        return bool(self.errors) and self.seen_at == math.inf

    def add(self, record: Prepared) -> int:
        if record.timestamp != self.timestamp:
            record.wire.timestamp_delta = record.timestamp - self.timestamp
        if record.trace and len(self.traces) <= _tracing.LINKS_MAX and record.trace not in self.traces:
            self.traces.append(record.trace)
        if record.injected:
            self.injected[len(self.records)] = record
        self.records.append(record.wire)
        return len(self.records) - 1

    def store(self, indexes: Sequence[int], offset: int, duplicate: bool) -> None:
        self.offsets.update(zip(indexes, range(offset, offset + len(indexes)), strict=True))
        if duplicate:
            self.duplicates.update(indexes)

    def fail(self, indexes: Sequence[int], error: FlotillaError) -> None:
        """Fails those of the records that have no outcome yet."""
        for index in indexes:
            if index not in self.offsets and index not in self.repeats:
                self.errors.setdefault(index, error)

    def note_failures(self) -> None:
        """Called once, before `done` is set. An atomic batch has only one delivery."""
        repeated = [index for index, first in self.repeats.items() if first in self.errors]
        self.unobserved = {0} if self.atomic else {*self.errors, *repeated}
        self.failed_at = tick()

    def observe(self, index: int) -> None:
        self.unobserved.discard(index)
        if self.unseen and not self.unobserved:
            self.seen_at = tick()

    def unseen_error(self) -> FlotillaError | None:
        return self.error(min(indexes)) if self.unseen and (indexes := self.unobserved.copy()) else None

    def report(self) -> FlotillaError | None:
        """Marks all failures as seen, and returns the first that had not been."""
        if error := self.unseen_error():
            self.seen_at = tick()
        return error

    def error(self, index: int) -> FlotillaError:
        return self.errors.get(self.repeats.get(index, index)) or next(iter(self.errors.values()))

    def outcome(self, index: int) -> Receipt | FlotillaError:
        first = self.repeats.get(index, index)
        return self.errors.get(first) or Receipt(*self.target, self.offsets[first], first != index or first in self.duplicates)
