"""Prefetched responses. The I/O thread adds them, and the application decodes them one batch at a time."""

import asyncio
import threading
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from .. import _codec, _runtime
from .._errors import CorruptBatchError
from .._modes import IO, Signal
from .._proto.log_pb2 import FetchedPartition
from .._proto.records_pb2 import ISOLATION_LEVEL_READ_UNCOMMITTED
from .._runtime import Tasks
from .._session import Session
from .._types import Record, TopicPartition
from .fetcher import Checkpoint, Fetcher, FetchSettings

_RESPONSES_PER_PARTITION = 2
# The partitions share this size, but a response always has at least one batch.
_FETCH_BYTES = 8 << 20
_PARTITION_BYTES_MAX = 1 << 20


@dataclass(eq=False)
class _Cursor:
    """A partition from one seek to the next."""

    source: TopicPartition
    # Follows the last record that the application has received.
    position: Checkpoint
    # The position when the application last requested records or committed.
    processed: Checkpoint
    # The number of responses. Each has one writer, so the I/O thread needs no lock that a signal handler may hold.
    added: int = 0
    taken: int = 0
    consumed: Signal = field(default_factory=Signal)
    task: asyncio.Task[None] | None = None


@dataclass
class _Response:
    cursor: _Cursor
    end: Checkpoint
    batches: Iterator[list[Record]] | Exception
    records: deque[Record] = field(default_factory=deque)


class Buffer:
    def __init__(self, session: Session, settings: FetchSettings) -> None:
        self.settings = settings
        self.changed = Signal()
        self.ready: deque[_Response] = deque()
        self.cursors: dict[TopicPartition, _Cursor] = {}
        # The cursors whose positions have changed since the owner last cleared this.
        self.advanced: dict[TopicPartition, _Cursor] = {}
        # The offsets at which partitions stop, if there are any. Compaction can raise them.
        self.ends: dict[TopicPartition, int] = {}
        self._session = session
        self._tasks = Tasks()
        self._lock = threading.RLock()

    def seek(self, source: TopicPartition, position: Checkpoint) -> None:
        """Starts to fetch a partition, and discards what was prefetched for it."""
        cursor = _Cursor(source, position, position)

        def start() -> None:
            cursor.task = self._tasks.spawn(self._run(cursor))

        with self._lock:
            self.remove(source)
            self.cursors[source] = cursor
            _runtime.post(start)

    def remove(self, source: TopicPartition) -> None:
        with self._lock:
            self.advanced.pop(source, None)
            if cursor := self.cursors.pop(source, None):
                _runtime.post(lambda: cursor.task and cursor.task.cancel())

    def close(self) -> None:
        _runtime.post(self._tasks.cancel)
        self.changed.notify()

    def has_ended(self, source: TopicPartition, position: Checkpoint) -> bool:
        return source in self.ends and isinstance(position.offset, int) and position.offset >= self.ends[source]

    def take(self, limit: int) -> list[Record]:
        """Returns records without waiting. After an error or Ctrl-C, the partitions involved are fetched again."""
        taken: list[Record] = []
        before: dict[TopicPartition, Checkpoint] = {}
        with self._lock:
            try:
                while self.ready and len(taken) < limit:
                    response = self.ready[0]
                    cursor = response.cursor
                    if self.cursors.get(cursor.source) is not cursor:
                        self.ready.popleft()
                        continue
                    before.setdefault(cursor.source, cursor.position)
                    if records := response.records:
                        taken += [records.popleft() for _ in range(min(limit - len(taken), len(records)))]
                        self._advance(cursor, Checkpoint(taken[-1].offset + 1, *response.end[1:]))
                    elif not isinstance(response.batches, Exception):
                        self._decode_next(response, response.batches)
                    elif taken:
                        break
                    else:
                        before = {cursor.source: cursor.position}
                        raise response.batches
            except BaseException:
                for source, position in before.items():
                    self.seek(source, position)
                raise
        return taken

    def _advance(self, cursor: _Cursor, position: Checkpoint) -> None:
        cursor.position, self.advanced[cursor.source] = position, cursor

    def _decode_next(self, response: _Response, batches: Iterator[list[Record]]) -> None:
        cursor = response.cursor
        try:
            response.records.extend(next(batches))
        except StopIteration:
            self.ready.popleft()
            self._advance(cursor, response.end)
            cursor.taken += 1
            cursor.consumed.notify()
        except Exception as error:
            response.batches = error

    def _decode(self, source: TopicPartition, offset: int, fetched: FetchedPartition) -> Iterator[list[Record]]:
        is_dense = self.settings.isolation == ISOLATION_LEVEL_READ_UNCOMMITTED and not fetched.sparse
        for batch in fetched.batches:
            if records := [record for record in _codec.decode(batch, source, self.settings.group) if record.offset >= offset]:
                if is_dense and records[-1].offset != offset + len(records) - 1:
                    raise CorruptBatchError(
                        f"records of {source} are missing between offsets {offset} and {records[-1].offset}"
                    )
                offset = records[-1].offset + 1
                yield records

    async def _run(self, cursor: _Cursor) -> None:
        fetcher = Fetcher(self._session, self.settings, cursor.source, cursor.position)
        try:
            while not self.has_ended(cursor.source, fetcher.next):
                await IO.until(cursor.consumed, lambda: cursor.added - cursor.taken < _RESPONSES_PER_PARTITION)
                offset, fetched = await fetcher.fetch(min(_PARTITION_BYTES_MAX, _FETCH_BYTES // max(1, len(self.cursors))))
                response = _Response(cursor, fetcher.next, batches := self._decode(cursor.source, offset, fetched))
                if (end := self.ends.get(cursor.source)) is not None:
                    if fetched.compacted:
                        # The records that replace the removed ones can be beyond the end.
                        end = self.ends[cursor.source] = max(end, fetched.last_stable_offset)
                    response.end = fetcher.next._replace(offset=max(offset, min(end, fetched.next_offset)))
                    response.batches = _below(end, batches)
                self._add(response)
        except Exception as error:
            self._add(_Response(cursor, fetcher.next, error))

    def _add(self, response: _Response) -> None:
        response.cursor.added += 1
        self.ready.append(response)
        self.changed.notify()


def _below(end: int, batches: Iterator[list[Record]]) -> Iterator[list[Record]]:
    for records in batches:
        if wanted := [record for record in records if record.offset < end]:
            yield wanted
        if records[-1].offset >= end - 1:
            return
