"""Reads a topic without a group."""

from collections.abc import Iterable, Mapping

from .. import _check, _topics
from .._options import ReaderOptions
from .._session import Session
from .._types import Position, TopicPartition
from . import offsets
from .fetcher import Checkpoint, FetchSettings
from .poller import Poller


class ReaderCore(Poller):
    kind = "reader"

    def __init__(self, session: Session, topic: str, options: ReaderOptions) -> None:
        _check.keywords(options, ReaderOptions)
        super().__init__(session, FetchSettings(options, None))
        self._topic = _check.name("topic", topic)
        self._partitions: list[int] = []
        if (partitions := options.get("partitions")) is not None:
            if not isinstance(partitions, Iterable):
                raise _check.wrong_type("partitions", partitions, "a list of partition numbers")
            self._partitions = [_check.integer("partition", partition, 0, 9999) for partition in partitions]
            _check.integer("the number of partitions", len(self._partitions), 1, 10_000)
        self._until_end = _check.flag("until_end", options.get("until_end", False))
        start = options.get("start", "earliest")
        self._starts = dict(start) if isinstance(start, Mapping) else {}
        self._default: Position = "earliest" if isinstance(start, Mapping) else _check.position("start", start)
        for partition, position in self._starts.items():
            _check.integer("a partition in start", partition, 0, 9999)
            _check.position("start", position)
        session.resources.add(self)

    async def seek(self, partition: int, to: Position) -> None:
        source = TopicPartition(self._topic, _check.integer("partition", partition, 0, 9999))
        self._buffer.seek(source, Checkpoint(await self._resolve(source, to)))

    def positions(self) -> dict[int, int]:
        cursors = sorted(self._buffer.cursors.copy().items())
        return {source.partition: offset for source, cursor in cursors if isinstance(offset := cursor.position.offset, int)}

    def at_end(self) -> bool:
        buffer = self._buffer
        if not self._until_end or not self.opened:
            return False
        return all(buffer.has_ended(source, cursor.position) for source, cursor in buffer.cursors.copy().items())

    async def _open(self) -> None:
        leaders = await self.session.routes.lookup(self._topic, max([0, *self._partitions, *self._starts]), fresh=True)
        await _topics.check_usage(self.session, self._topic, self._buffer.settings.filter)
        starts = {
            partition: self._starts.get(partition, self._default) for partition in self._partitions or range(len(leaders))
        }
        isolation = self._buffer.settings.isolation
        resolved = await offsets.resolve_all(self.session, self._topic, starts, isolation)
        latest: dict[int, Position] = dict.fromkeys(starts if self._until_end else (), "latest")
        ends = await offsets.resolve_all(self.session, self._topic, latest, isolation)
        if not self._buffer.cursors:
            self._buffer.ends = {TopicPartition(self._topic, partition): end for partition, end in ends.items()}
            for partition, offset in resolved.items():
                self._buffer.seek(TopicPartition(self._topic, partition), Checkpoint(offset, None, leaders[0].topic_id))
            if not self._partitions and not self._until_end:
                self._tasks.spawn(self._follow_partitions(len(resolved)))

    async def _follow_partitions(self, known: int) -> None:
        while True:
            count = await self.session.routes.next_partition_count(self._topic, known)
            for partition in range(known, count):
                self._buffer.seek(TopicPartition(self._topic, partition), Checkpoint("earliest"))
            for partition in range(count, known):  # The topic was recreated with fewer partitions.
                self._buffer.remove(TopicPartition(self._topic, partition))
            known = count
