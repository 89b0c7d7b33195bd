"""Collects records into batches in the application's threads, and passes whole batches to the I/O thread."""

import asyncio
import threading
from collections import deque
from collections.abc import Iterable
from contextlib import suppress

from .. import _check, _clock, _codec, _runtime, _topics
from .._errors import ClosedError, FlotillaError, InvalidArgumentError
from .._modes import Signal
from .._net.retry import RANDOM
from .._options import ProducerOptions
from .._runtime import Tasks, log
from .._session import Resource, Session, flush_timeout
from .._types import Data, Duration, NewRecord, Receipt, TopicPartition
from .batch import RECORDS_MAX, Batch
from .outcomes import HANDLER_SENDS, PROCESS_FAILURES, Failures
from .partitioner import hash_function
from .record import RECORD_MAX, Prepared, drop_injected, prepare
from .sender import Sender, Shared

_SETTINGS_TIMEOUT = 2


class _Partition:
    def __init__(self, sender: Sender) -> None:
        self.sender = sender
        # Only the first can be in flight, and only the last can accept records.
        self.batches: deque[Batch] = deque()
        self.is_sending = False


class ProducerCore(Resource):
    kind = "producer"
    is_transaction = False

    def __init__(self, session: Session, options: ProducerOptions) -> None:
        super().__init__(session)
        _check.keywords(options, ProducerOptions)
        self._shared = Shared(session, _check.choice("compression", options.get("compression", "lz4"), "none", "lz4", "zstd"))
        if (schema_id := options.get("schema_id")) is not None:
            self._shared.schema_id = _check.integer("schema_id", schema_id, 1, 2**31 - 1)
        self._hash = hash_function(options.get("partitioner", "murmur2"))
        self._batch_bytes = _check.integer("batch_bytes", options.get("batch_bytes", 1 << 20), 1024, 8 << 20)
        self._buffer_bytes = _check.integer("buffer_bytes", options.get("buffer_bytes", 32 << 20), 1024, 1 << 31)
        self._timeout = _check.seconds("delivery_timeout", options.get("delivery_timeout", 120))
        self._tasks = Tasks()
        self._drained = Signal()
        self._dedup_checked: set[str] = set()
        self._times_checked: set[str] = set()
        # The last known size limit of a record, for the topics that were sent a large one.
        self._record_limits: dict[str, int] = {}
        # Guards the following fields. It is reentrant so that a signal handler that sends does not deadlock.
        self._lock = threading.RLock()
        self._partitions: dict[tuple[str, int], _Partition] = {}
        # The last batch of each topic that took a record without a key.
        self._sticky: dict[str, Batch] = {}
        self._buffered = 0
        self._buffered_by_topic: dict[str, int] = {}
        self._failures = Failures()

    def declare_jobs(self) -> None:
        """Lets the node create the queue group of a topic that has none."""
        self._shared.sends_jobs = True

    def share_checks(self, other: "ProducerCore") -> None:
        """Warns only once about each topic for both producers."""
        self._dedup_checked, self._times_checked = other._dedup_checked, other._times_checked

    def try_send(self, topic: str, partition: int | None, record: Prepared) -> tuple[Batch, int] | None:
        """Returns the record's batch and index, or None if the caller must await `ready` first."""
        _runtime.check_fork()
        count = len(self.session.routes.topics.get(topic, ()))
        if not count or not self._has_room(topic) or (self.is_transaction and not self.opened):
            return None
        if record.content > self._record_limits.get(topic, RECORD_MAX):
            return None
        if partition is not None:
            if _check.integer("partition", partition, 0, 9999) >= count:
                return None
        elif record.hash_key is not None:
            partition = self._hash(record.hash_key) % count if count > 1 else 0
        with self._lock:
            if self.closed or self.session.closed:
                self.check()
            batch = (
                self._sticky_batch(topic, count, record) if partition is None else self._open_batch(topic, partition, record)
            )
            batch.size += record.size
            self._account(topic, record.size)
            index = batch.add(record)
        if sends := HANDLER_SENDS.get():
            sends.add(batch, index, self._observe)
        return batch, index

    async def ready(self, topic: str, partition: int | None, record_bytes: int) -> None:
        """Waits for the topic's route and limit, and for buffer space, which earlier records hold until their timeout."""
        self.check()
        if self.is_transaction:
            await self.open()
        _check.name("topic", topic)
        partition = 0 if partition is None else _check.integer("partition", partition, 0, 9999)
        if partition >= len(self.session.routes.topics.get(topic, ())):
            await self.session.call(self.session.routes.lookup, topic, partition)
        if record_bytes > self._record_limits.get(topic, RECORD_MAX):
            described = await self.session.call(_topics.describe, self.session, topic)
            limit = self._record_limits[topic] = max(RECORD_MAX, described.max_batch_bytes)
            if record_bytes > limit:
                remedy = f"split it, or raise max_batch_bytes of topic {topic}"
                message = f"the record has {record_bytes} bytes, expected at most {limit}; {remedy}"
                raise InvalidArgumentError(message, reason="BATCH_TOO_LARGE")
        await self.session.mode.until(self._drained, lambda: self._has_room(topic))

    def _has_room(self, topic: str) -> bool:
        """A throttled or unavailable topic leaves an eighth of the buffer to the others."""
        return self._buffered < self._buffer_bytes and 8 * self._buffered_by_topic.get(topic, 0) < 7 * self._buffer_bytes

    def _account(self, topic: str, size: int) -> None:
        self._buffered += size
        self._buffered_by_topic[topic] = self._buffered_by_topic.get(topic, 0) + size

    async def send_batch(
        self, topic: str, records: Iterable[NewRecord | Data], partition: int, expected_offset: int | None
    ) -> tuple[Batch, int]:
        if isinstance(records, Data | dict) or not isinstance(records, Iterable):
            raise _check.wrong_type("records", records, "a list of values or NewRecord objects")
        prepared = [prepare(record) for record in records]
        _check.integer("the number of records", len(prepared), 1, RECORDS_MAX)
        while sum(record.size for record in prepared) > _codec.BODY_MAX and drop_injected(prepared):
            pass
        size = _check.integer("the batch size in bytes", sum(record.size for record in prepared), 1, _codec.BODY_MAX)
        if expected_offset is not None:
            _check.integer("expected_offset", expected_offset, 0)
        await self.ready(topic, _check.integer("partition", partition, 0, 9999), max(record.content for record in prepared))
        batch = Batch(TopicPartition(topic, partition), prepared[0].timestamp, _clock.monotonic() + self._timeout)
        batch.atomic, batch.sealed, batch.expected_offset = True, True, expected_offset
        for record in prepared:
            batch.add(record)
        with self._lock:
            self.check()
            self._enqueue(batch)
            batch.size = size
            self._account(topic, size)
        if sends := HANDLER_SENDS.get():
            sends.add(batch, 0, self._observe)
        return batch, 0

    async def wait(self, batch: Batch, timeout: Duration | None) -> None:
        if not await self.session.mode.until(batch.finished, batch.is_done, _check.timeout(timeout)):
            raise TimeoutError(f"the record for {batch.target} is not acknowledged yet; the producer is still sending it")

    def receipt(self, batch: Batch, index: int) -> Receipt:
        outcome = batch.outcome(index)
        if isinstance(outcome, Receipt):
            return outcome
        _runtime.check_fork()
        self._observe(batch, index)
        raise outcome.with_traceback(None)

    def _observe(self, batch: Batch, index: int) -> None:
        with self._lock:
            batch.observe(index)
            if not batch.unseen:
                self._unregister_if_idle()

    def is_interrupted(self) -> bool:
        return bool(self._lock._is_owned())  # type: ignore[attr-defined]

    async def flush(self, timeout: Duration | None) -> None:
        _runtime.check_fork()
        self.session.check_not_interrupted()
        if not await self._drain(_check.timeout(timeout)):
            raise TimeoutError("some records are not acknowledged yet; the producer is still sending them")
        with self._lock:
            try:
                self._failures.report()
            finally:
                self._unregister_if_idle()

    async def _close(self, cause: BaseException | None) -> None:
        self.closed = True
        try:
            await self._drain(flush_timeout(cause))
        finally:
            await self.session.mode.run(self._abort())
        # The error is only logged if there is a cause. Unless that is a failure too, the exit code must report it.
        if cause and not _is_failure(cause) and (error := self._failures.unseen()):
            raise error
        await self.flush(None)

    async def _drain(self, timeout: float | None) -> bool:
        with self._lock:
            last = [partition.batches[-1] for partition in self._partitions.values() if partition.batches]
        return await self.session.mode.until(self._drained, lambda: all(batch.done for batch in last), timeout)

    def _sticky_batch(self, topic: str, count: int, record: Prepared) -> Batch:
        batch = self._sticky.get(topic)
        if batch is None or not self._fits(batch, record):
            previous = batch.target.partition if batch else RANDOM.randrange(count)
            # Of the next two partitions, the shorter backlog avoids one that is unavailable.
            partition = min((previous + 1) % count, (previous + 2) % count, key=lambda index: self._backlog(topic, index))
            batch = self._sticky[topic] = self._open_batch(topic, partition, record)
        return batch

    def _backlog(self, topic: str, index: int) -> int:
        partition = self._partitions.get((topic, index))
        return len(partition.batches) if partition else 0

    def _open_batch(self, topic: str, index: int, record: Prepared) -> Batch:
        partition = self._partitions.get((topic, index))
        if partition and partition.batches and self._fits(partition.batches[-1], record):
            return partition.batches[-1]
        batch = Batch(TopicPartition(topic, index), record.timestamp, _clock.monotonic() + self._timeout)
        self._enqueue(batch)
        return batch

    def _fits(self, batch: Batch, record: Prepared) -> bool:
        return (
            not batch.sealed
            and batch.size + record.size <= self._partitions[batch.target].sender.batch_bytes
            and len(batch.records) < RECORDS_MAX
            # A record shares its batch's deadline, so it must not join one that has waited for long.
            and batch.deadline - _clock.monotonic() > 0.9 * self._timeout
        )

    def _enqueue(self, batch: Batch) -> None:
        if not (partition := self._partitions.get(batch.target)):
            partition = self._partitions[batch.target] = _Partition(Sender(self._shared, batch.target, self._batch_bytes))
        self.session.resources.add(self)
        if partition.batches:
            partition.batches[-1].sealed = True
        else:
            # Before the append, so that Ctrl-C cannot leave a batch without a task. The task waits for the lock.
            _runtime.post(lambda: self._tasks.spawn(self._run(partition)))
        self.session.outcomes.pending.add(batch)
        partition.batches.append(batch)

    def _unregister_if_idle(self) -> None:
        """Allows an idle producer to be garbage collected."""
        if not self._buffered and not self._failures.unseen():
            self.session.resources.discard(self)

    # The remaining methods run on the I/O thread.

    async def _run(self, partition: _Partition) -> None:
        if partition.is_sending:
            return
        while True:
            with self._lock:
                partition.is_sending = bool(partition.batches)
                if not partition.is_sending:
                    return
                batch = partition.batches[0]
                batch.sealed = True
            try:
                await self._check_deduplication(batch)
                await self._check_times(batch)
                await partition.sender.send(batch)
            except Exception as error:
                partition.sender.next_epoch()
                batch.fail(range(len(batch.records)), FlotillaError(f"unexpected error: {error!r}", outcome_unknown=True))
            self._finish(partition)

    async def _check_deduplication(self, batch: Batch) -> None:
        topic = batch.target.topic
        if topic not in self._dedup_checked and any(record.message_id for record in batch.records):
            self._dedup_checked.add(topic)
            with suppress(FlotillaError, TimeoutError):
                async with asyncio.timeout(min(_SETTINGS_TIMEOUT, self._timeout / 4)):
                    if not (await _topics.describe(self.session, topic)).dedup_window:
                        log.warning("topic %s has no dedup_window, so message IDs do not prevent duplicates", topic)

    async def _check_times(self, batch: Batch) -> None:
        topic = batch.target.topic
        if topic not in self._times_checked and any(r.deliver_at_ms or r.expire_at_ms for r in batch.records):
            self._times_checked.add(topic)
            seconds = max(record.deliver_at_ms for record in batch.records) / 1000 - _clock.time()
            with suppress(TimeoutError):
                async with asyncio.timeout(self._timeout / 4):
                    await _topics.check_usage(self.session, topic, delay_ms=1000 * max(0, round(seconds)))

    def _finish(self, partition: _Partition) -> None:
        batch = partition.batches[0]
        if (errors := list(batch.errors.values())) and not self.is_transaction:
            log.warning("failed to produce %d record(s) to %s: %s", len(errors), batch.target, errors[0])
        with self._lock:
            partition.batches.popleft()
            self._account(batch.target.topic, -batch.size)
            if errors:
                self._note_failures(batch)
            self._unregister_if_idle()
            batch.records, batch.injected, batch.done = [], {}, True
            self.session.outcomes.pending.discard(batch)
        batch.finished.notify()
        self._drained.notify()

    def _note_failures(self, batch: Batch) -> None:
        batch.note_failures()
        for failures in (self._failures, self.session.outcomes.failures, PROCESS_FAILURES):
            failures.add(batch)

    async def _abort(self) -> None:
        await self._tasks.close()
        for partition in self._partitions.values():
            for batch in list(partition.batches):
                batch.fail(range(len(batch.records)), ClosedError("the producer was closed before the record was sent"))
                self._finish(partition)


def _is_failure(cause: BaseException) -> bool:
    return cause.code not in (None, 0) if isinstance(cause, SystemExit) else isinstance(cause, Exception)
