"""Records that are sent together, and their outcomes. Deliveries share their batch instead of having a future each."""

from collections.abc import Sequence

from .. import _tracing
from .._errors import FlotillaError
from .._modes import Signal
from .._proto import records_pb2 as pb
from .._types import Receipt, TopicPartition
from .record import Prepared

RECORDS_MAX = 10_000


class Batch:
    def __init__(self, target: TopicPartition, timestamp: int, deadline: float) -> None:
        self.target = target
        self.timestamp = timestamp
        self.deadline = deadline
        self.records: list[pb.Record] = []
        self.size = 0
        self.traces: list[_tracing.Carrier] = []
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

    def add(self, record: Prepared) -> int:
        if record.timestamp != self.timestamp:
            record.wire.timestamp_delta = record.timestamp - self.timestamp
        if record.trace and len(self.traces) <= _tracing.LINKS_MAX and record.trace not in self.traces:
            self.traces.append(record.trace)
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

    def outcome(self, index: int) -> Receipt | FlotillaError:
        first = self.repeats.get(index, index)
        return self.errors.get(first) or Receipt(*self.target, self.offsets[first], first != index or first in self.duplicates)
