"""The asyncio API. Records, options and errors are in `flotilla_client`.

    async with flotilla_client.aio.connect("127.0.0.1:7401") as client:
        delivery = await client.producer().send("jobs", b"print")
        print(await delivery)

Open an object with `async with` or `await`. Otherwise it opens on first use. A cancelled `send` has not buffered its record,
and a cancelled `poll` or `receive` has consumed none.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterable, Iterator, Mapping
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any, Generic, Literal, Self, TypeVar, Unpack, overload

from . import _arguments, _check, _native, _tracing
from ._asyncio import ASYNC
from ._consumers import ConsumerCore, Poller, ReaderCore, ReceiverCore
from ._modes import deadline_in
from ._options import (
    ClientOptions,
    ConsumerOptions,
    ProducerOptions,
    QueueGroupOptions,
    QueueOptions,
    ReaderOptions,
    ReceiverOptions,
    ScheduleOptions,
    TopicOptions,
    TransactionOptions,
    WorkerOptions,
)
from ._producer import HANDLER_SENDS, ProducerCore, TransactionalCore, TransactionCore, batch_fields, encode_job
from ._session import Resource, Session, Usage
from ._types import (
    Cancellation,
    Changed,
    Confirm,
    Data,
    DeadLetter,
    Duration,
    Headers,
    Job,
    JobPosition,
    Jobs,
    JobState,
    JobStatus,
    NewRecord,
    Position,
    QueueCreation,
    QueueDeletion,
    QueueDepth,
    QueueGroup,
    QueueOverview,
    Receipt,
    Record,
    Rescheduling,
    Schedule,
    T,
    Topic,
    TopicPartition,
    address_of,
)

if TYPE_CHECKING:
    from ._worker.worker import WorkerCore

__all__ = [
    "Client",
    "Consumer",
    "Delivery",
    "Producer",
    "Queue",
    "Reader",
    "Receiver",
    "Transaction",
    "TransactionalProducer",
    "Worker",
    "connect",
]

_R = TypeVar("_R", bound=Resource)
_P = TypeVar("_P", bound=Poller)


def connect(endpoints: str | Iterable[str] | None = None, **options: Unpack[ClientOptions]) -> "Client":
    """Connects to a cluster. See `ClientOptions` for TLS, tokens and timeouts.

    `endpoints` lists some of the nodes as HOST:PORT, in a list or separated by commas. The default is FLOTILLA_ENDPOINTS,
    or else 127.0.0.1:7401. The prefix https:// enables TLS with the system's CAs.
    """
    return Client(Session(ASYNC, endpoints, options))


class _Context(Generic[_R]):
    def __init__(self, core: _R) -> None:
        self._core = core

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await self._core.enter()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._core.close(error)


class _Closeable(_Context[_R]):
    async def close(self) -> None:
        """Closes the object, as at the end of an `async with` block. Closing it again has no effect."""
        await self._core.close()


class Client(_Closeable[Session]):
    """A connection to a cluster, from `connect`. Tasks can share it.

    Closing it stops its workers, and closes everything else that it has created. This also happens at interpreter exit,
    and when it is garbage collected with its producers. If a send has failed and no call has raised its error, the process
    exits with code 1.

    Without `group`, the calls for queue groups take a queue's name in place of the topic, also if it reads other topics.

    A change that would delete more than it names raises `InvalidArgumentError`, unless `confirm` is True or lists all its
    effects. With `dry_run`, it changes nothing, and the result has those `effects`.
    """

    def __init__(self, core: Session) -> None:
        self._usage = Usage(core)
        super().__init__(core)

    def queue(
        self, name: str, *, encode: Callable[[T], object] | None = None, decode: Callable[[Any], T] | None = None
    ) -> "Queue[T]":
        """Returns the queue with this name, without a request. See `Queue`.

        `encode` converts the argument of `Queue.send` to a JSON value, as `dataclasses.asdict` does. `decode` converts a
        JSON value to `Job.data` before each call of a handler, as Pydantic's `model_validate` does. If it raises, the attempt
        fails, or ends as `Reject`, `Retry` or `Release` selects. With `processes=True`, it must be importable.
        """
        return Queue(self, name, encode, decode)

    async def list_queues(self) -> list[QueueOverview]:
        """Returns the queue groups by name, with their depth, rates and last error."""
        return await self._core.call("list_queues")

    @cached_property
    def _queue_producer(self) -> "Producer":
        return Producer(ProducerCore(self._core, {"sends_jobs": True}))

    def producer(self, **options: Unpack[ProducerOptions]) -> "Producer":
        """Creates a producer. Reuse it, because batching and ordering are per producer. See `ProducerOptions`."""
        return Producer(ProducerCore(self._core, _check.keywords(options, ProducerOptions)))

    def transactional_producer(self, transactional_id: str, **options: Unpack[TransactionOptions]) -> "TransactionalProducer":
        """Takes over a transactional ID: fences its previous producer, and aborts that one's transaction.

        Give each instance of an application its own ID, and keep it across restarts. See `TransactionOptions`.
        """
        return TransactionalProducer(TransactionalCore(self._core, transactional_id, options))

    def reader(self, topic: str, **options: Unpack[ReaderOptions]) -> "Reader":
        """Starts to read a topic without a group. See `ReaderOptions`."""
        return Reader(ReaderCore(self._core, topic, options))

    def consumer(self, topics: str | Iterable[str], *, group: str, **options: Unpack[ConsumerOptions]) -> "Consumer":
        """Joins a consumer group, whose members share the partitions of the topics. See `ConsumerOptions`."""
        return Consumer(ConsumerCore(self._core, topics, group, options))

    def worker(
        self,
        topics: str | Iterable[str],
        *,
        group: str | None = None,
        handler: Callable[[Job], Awaitable[object]],
        **options: Unpack[WorkerOptions],
    ) -> "Worker":
        """Creates a worker of a queue group, which starts with `Worker.run`. See `WorkerOptions`."""
        from ._worker.worker import WorkerCore  # Slow to import.

        return Worker(WorkerCore(self._core, topics, group, handler, options))

    async def work(
        self,
        topics: str | Iterable[str],
        *,
        group: str | None = None,
        handler: Callable[[Job], Awaitable[object]],
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Creates a `Worker` and runs it."""
        await self.worker(topics, group=group, handler=handler, **options).run()

    def receiver(
        self, topics: str | Iterable[str], *, group: str | None = None, **options: Unpack[ReceiverOptions]
    ) -> "Receiver":
        """Joins a queue group, to receive batches of jobs and settle them explicitly. See `ReceiverOptions`."""
        return Receiver(ReceiverCore(self._core, topics, group, options))

    async def create_topic(self, topic: str, *, exist_ok: bool = False, **options: Unpack[TopicOptions]) -> Topic:
        """Creates a topic. See `TopicOptions`.

        With `exist_ok`, an existing topic is returned unchanged. A given setting that differs causes a warning, or
        `AlreadyExistsError` if records could be lost or repeated.
        """
        return await self._core.call("create_topic", topic=topic, exist_ok=exist_ok, **_check.keywords(options, TopicOptions))

    async def describe_topic(self, topic: str) -> Topic:
        """Returns a topic, or raises `NotFoundError`."""
        return await self._core.call("describe_topic", topic=topic)

    async def list_topics(self) -> list[Topic]:
        """Returns all topics that the caller may describe."""
        return await self._core.call("list_topics")

    async def update_topic(
        self, topic: str, *, dry_run: bool = False, confirm: Confirm = False, **options: Unpack[TopicOptions]
    ) -> Topic:
        """Changes the given settings. Adding partitions changes the mapping of keys to partitions."""
        return await self._core.change("update_topic", dry_run, confirm, topic=topic, **_check.keywords(options, TopicOptions))

    async def delete_topic(
        self, topic: str, *, missing_ok: bool = False, dry_run: bool = False, confirm: Confirm = False
    ) -> Changed:
        """Deletes a topic and all its records. Its queue groups, dead letters, offsets and schedules need `confirm`."""
        return await self._core.change("delete_topic", dry_run, confirm, topic=topic, missing_ok=missing_ok)

    async def list_offsets(self, topic: str, at: Literal["earliest", "latest"] | datetime = "latest") -> dict[int, int]:
        """Returns the offset in each partition at which a read-committed reader with this `start` would begin."""
        return await self._core.call("list_offsets", topic=topic, at=at)

    async def configure_queue_group(
        self,
        topics: str | Iterable[str],
        *,
        group: str | None = None,
        dry_run: bool = False,
        confirm: Confirm = False,
        **options: Unpack[QueueGroupOptions],
    ) -> QueueGroup:
        """Creates a queue group in these topics if necessary, and changes the given settings. See `QueueGroupOptions`."""
        return await self._core.change(
            "configure_queue_group", dry_run, confirm, topics=topics, group=group, **_check.keywords(options, QueueGroupOptions)
        )

    async def describe_queue_group(self, group: str) -> QueueGroup:
        """Returns a queue group with its policy, or raises `NotFoundError`."""
        return await self._core.call("describe_queue_group", group=group)

    async def queue_depth(self, topic: str | None = None, *, group: str | None = None) -> QueueDepth:
        """Counts a queue group's unsettled jobs. A single name is that of the group, and includes all its topics."""
        return await self._core.call("queue_depth", topic=topic, group=group)

    async def group_lag(self, group: str) -> dict[TopicPartition, int]:
        """Returns the number of records in each partition that a group has not committed or settled."""
        return dict(await self._core.call("group_lag", group=group))

    async def list_dead_letters(
        self, topic: str, *, group: str | None = None, filter: str | None = None, limit: int | None = None
    ) -> list[DeadLetter]:
        """Returns the oldest dead letters that match a filter, such as "cause=REJECTED reason~timeout age<1h"."""
        return await self._core.call("list_dead_letters", topic=topic, group=group, filter=filter, limit=limit)

    async def replay_dead_letters(
        self,
        topic: str,
        *,
        group: str | None = None,
        letters: Iterable[DeadLetter] | None = None,
        filter: str | None = None,
        republish: bool = False,
        rate: int | None = None,
    ) -> int:
        """Redelivers these dead letters, those that match a filter, or else all. Returns their number.

        With `republish`, they are appended to the topic for all groups. `rate` limits the records per second.
        """
        calls = _arguments.letters(topic, group, letters, filter)
        return _arguments.letters_done(
            [await self._core.call("replay_dead_letters", republish=republish, rate=rate, **chosen) for chosen in calls]
        )

    async def purge_dead_letters(
        self, topic: str, *, group: str | None = None, letters: Iterable[DeadLetter] | None = None, filter: str | None = None
    ) -> int:
        """Permanently deletes these dead letters, those that match a filter, or else all. Returns their number."""
        calls = _arguments.letters(topic, group, letters, filter)
        return _arguments.letters_done([await self._core.call("purge_dead_letters", **chosen) for chosen in calls])

    async def get_job(self, topic: str, position: JobPosition, *, group: str | None = None) -> JobStatus:
        """Returns the state of the job at an address, at a receipt's position or at (partition, offset), without a scan."""
        return await self._core.call("get_job", topic=topic, group=group, position=_arguments.position(position))

    async def retry_job(self, topic: str, position: JobPosition, *, group: str | None = None) -> JobState:
        """Runs a dead, retrying or delayed job now, only in this group, and returns the state that it had.

        A dead job starts again at its first attempt. A running or finished one raises `InvalidArgumentError`.
        """
        return await self._core.call("retry_job", topic=topic, group=group, position=_arguments.position(position))

    def list_jobs(
        self,
        topic: str,
        *,
        group: str | None = None,
        key: Data | None = None,
        message_id: str | None = None,
        filter: str | None = None,
        positions: Iterable[JobPosition] | None = None,
        states: Iterable[JobState] | None = None,
        page_size: int = 100,
    ) -> AsyncIterator[JobStatus]:
        """Iterates over all jobs, or over those of one selector as in `cancel_jobs`, optionally only in some states.

        Pages are requested during the iteration. Without `positions`, the leaders scan the topic.
        """
        chosen = _arguments.selection(topic, group, key, message_id, filter, positions)
        chosen |= {"states": list(states) if isinstance(states, Iterator) else states, "page_size": page_size}

        async def iterate() -> AsyncIterator[JobStatus]:
            token = None
            while True:
                jobs, token = await self._core.call("list_jobs", page_token=token, **chosen)
                for job in jobs:
                    yield job
                if not token:
                    return

        return iterate()

    async def cancel_jobs(
        self,
        topic: str,
        *,
        group: str | None = None,
        key: Data | None = None,
        message_id: str | None = None,
        filter: str | None = None,
        positions: Iterable[JobPosition] | None = None,
        revoke_leases: bool = False,
        dry_run: bool = False,
    ) -> Cancellation:
        """Cancels the jobs with a key or a message ID, those that match a filter, or those at some positions.

        A running job sees `Job.cancel_requested`, and any outcome other than an acknowledgement then cancels it. With
        `revoke_leases`, it loses its lease and is cancelled at once.
        """
        chosen = _arguments.selection(topic, group, key, message_id, filter, positions)
        return await self._core.call("cancel_jobs", revoke_leases=revoke_leases, dry_run=dry_run, **chosen)

    async def reschedule_jobs(
        self,
        topic: str,
        *,
        group: str | None = None,
        key: Data | None = None,
        message_id: str | None = None,
        filter: str | None = None,
        positions: Iterable[JobPosition] | None = None,
        due: datetime | None = None,
        delay: Duration | None = None,
        revoke_leases: bool = False,
        dry_run: bool = False,
    ) -> Rescheduling:
        """Makes jobs due at a time or after a delay, at most 366 days ahead. Select them as in `cancel_jobs`.

        This replaces their delivery time and any backoff, but not their expiry time. Running jobs are unchanged, unless
        `revoke_leases` ends their leases, which uses no attempt.
        """
        chosen = _arguments.selection(topic, group, key, message_id, filter, positions)
        return await self._core.call(
            "reschedule_jobs", due=due, delay=delay, revoke_leases=revoke_leases, dry_run=dry_run, **chosen
        )

    async def create_schedule(
        self, name: str, topic: str, value: Data | None = None, **options: Unpack[ScheduleOptions]
    ) -> Schedule:
        """Creates a schedule that produces a record to the topic whenever it is due. See `ScheduleOptions`."""
        return await self._core.call(
            "create_schedule", name=name, topic=topic, value=value, **_check.keywords(options, ScheduleOptions)
        )

    async def list_schedules(self, topic: str | None = None) -> list[Schedule]:
        """Returns the schedules of a topic, or of all topics that the caller may describe."""
        return await self._core.call("list_schedules", topic=topic)

    async def pause_schedule(self, name: str) -> Schedule:
        """Stops a schedule from producing records."""
        return await self._core.call("pause_schedule", name=name)

    async def resume_schedule(self, name: str) -> Schedule:
        """Resumes a schedule. The times that passed while it was paused are skipped."""
        return await self._core.call("resume_schedule", name=name)

    async def run_schedule(self, name: str) -> tuple[int, int]:
        """Produces a schedule's record now, in addition to its regular times. Returns its partition and offset."""
        return await self._core.call("run_schedule", name=name)

    async def delete_schedule(self, name: str, *, dry_run: bool = False, confirm: Confirm = False) -> Changed:
        """Deletes a schedule. Its records remain."""
        return await self._core.change("delete_schedule", dry_run, confirm, name=name)


class Queue(Generic[T]):
    """A queue group whose jobs are JSON values. It reads a topic of the same name, or other topics. It needs no closing."""

    def __init__(
        self, client: Client, name: str, encode: Callable[[T], object] | None, decode: Callable[[Any], T] | None
    ) -> None:
        _check.converter("encode", encode)
        _check.converter("decode", decode)
        self._client, self._core, self._name = client, client._core, _native.topic_name(name)
        self._encode, self._decode = encode, decode

    async def create(
        self, *, dry_run: bool = False, confirm: Confirm = False, **options: Unpack[QueueOptions]
    ) -> QueueCreation:
        """Creates the group and, without `topics`, its topic, unless they exist. See `QueueOptions`.

        An existing one is not changed. A given setting that differs causes a warning, or `AlreadyExistsError` if jobs could be
        lost, repeated or reordered. A group that a worker has created gets the given settings.
        """
        return await self._core.change(
            "create_queue", dry_run, confirm, name=self._name, **_check.keywords(options, QueueOptions)
        )

    async def send(
        self,
        job: T,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        message_id: str | None = None,
        routing_key: str | None = None,
        delay: Duration | None = None,
        expire_after: Duration | None = None,
    ) -> str:
        """Stores a job as JSON, and returns its address, such as "emails/0@3". `NewRecord` describes the arguments.

        It waits for the acknowledgement. Concurrent calls share batches. The job is converted to the topic's schema, and other
        queues of that topic receive it too. If this queue's filter would skip it, it raises `InvalidArgumentError`.
        """
        producer = self._client._queue_producer
        delivery = await producer.send(
            self._name,
            encode_job(job if self._encode is None else self._encode(job)),
            key=key,
            headers=headers,
            message_id=message_id,
            routing_key=routing_key,
            delay=delay,
            expire_after=expire_after,
        )
        delivery._topic = await self._core.result(producer._core.handle.call("queue_topic", {"name": self._name}))
        return address_of(await delivery.result())

    async def work(self, handler: Callable[[Job[T]], Awaitable[object]], **options: Unpack[WorkerOptions]) -> None:
        """Runs a `Worker`. In the handler, `Job.data` is the value that was sent. See `WorkerOptions`."""
        from ._worker.worker import WorkerCore  # Slow to import.

        await Worker(WorkerCore(self._core, self._name, None, handler, options, self._decode)).run()

    async def job(self, address: JobPosition) -> JobStatus:
        """Returns the state of a job, with its last error."""
        return await self._client.get_job(self._name, address)

    @overload
    async def wait(self, addresses: JobPosition, timeout: Duration | None = None) -> JobStatus: ...  # type: ignore[overload-overlap]

    @overload
    async def wait(self, addresses: Iterable[JobPosition], timeout: Duration | None = None) -> list[JobStatus]: ...

    async def wait(self, addresses: Any, timeout: Duration | None = None) -> JobStatus | list[JobStatus]:
        """Waits until one job or several have ended, and returns their states and last errors, in the same order.

        After `timeout`, it returns the current states instead, so check `JobStatus.is_final`. Ending the wait does not affect
        the jobs.
        """
        is_one = _arguments.is_one_position(addresses)
        positions = _arguments.positions_of("addresses", [addresses] if is_one else addresses)
        jobs = await self._core.call("wait_jobs", name=self._name, positions=positions, timeout=timeout)
        return jobs[0] if is_one else jobs

    async def retry(self, address: JobPosition) -> JobState:
        """Runs a dead, retrying or delayed job now, and returns the state that it had. See `Client.retry_job`."""
        return await self._client.retry_job(self._name, address)

    async def depth(self) -> int:
        """Returns the number of unsettled jobs."""
        return (await self._client.queue_depth(self._name)).depth

    async def overview(self) -> QueueOverview:
        """Returns the number of jobs in each state, the rates and the last error."""
        return await self._core.call("queue_overview", name=self._name)

    async def pause(self, duration: Duration | None = None) -> None:
        """Stops deliveries for a duration, or until `resume`. Running jobs continue, and `send` still stores jobs."""
        await self._core.call("pause_queue", name=self._name, duration=duration)

    async def resume(self) -> None:
        """Ends a pause."""
        await self._core.call("resume_queue", name=self._name)

    async def purge(self, *, dry_run: bool = False, confirm: Confirm = False) -> Changed:
        """Skips all unsettled jobs, including delayed and retrying ones. Dead letters and other groups are not affected."""
        return await self._core.change("purge_queue", dry_run, confirm, name=self._name)

    async def delete(
        self, *, force: bool = False, missing_ok: bool = False, dry_run: bool = False, confirm: Confirm = False
    ) -> QueueDeletion:
        """Deletes the group, and also its dead letters and the topic that `create` made for it, unless another group uses them.

        Without `force`, it fails while the queue has workers or running jobs.
        """
        return await self._core.change("delete_queue", dry_run, confirm, name=self._name, force=force, missing_ok=missing_ok)


class _Sender(_Context[_R]):
    async def send(
        self,
        topic: str,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        message_id: str | None = None,
        routing_key: str | None = None,
        delay: Duration | None = None,
        expire_after: Duration | None = None,
        ttl: Duration | None = None,
        timestamp_ms: int | None = None,
    ) -> "Delivery":
        """Buffers a record, which is sent in the background. `NewRecord` describes the arguments.

        Waits only for the first lookup of a topic, and while the buffer is full. For high throughput, send many records
        before you wait for a delivery. The record carries the caller's OpenTelemetry context.
        """
        fields: dict[str, object] | None = None
        is_plain = headers is None and message_id is None and routing_key is None and timestamp_ms is None
        if not (is_plain and delay is None and expire_after is None and ttl is None) or _tracing.has_context():
            fields = {"headers": headers, "message_id": message_id, "routing_key": routing_key, "timestamp_ms": timestamp_ms}
            fields |= {"delay": delay, "expire_after": expire_after, "ttl": ttl, "trace_headers": _tracing.outgoing(headers)}
        await ASYNC.checkpoint()  # Only asyncio.
        sent = self._core.handle.send(topic, value, key, partition, fields)
        if type(sent) is _native.Call:
            sent = await ASYNC.wait(sent)
        if (sends := HANDLER_SENDS.get()) and type(self._core) is ProducerCore:
            sends.add(sent)
        return Delivery(topic, sent)

    async def send_batch(
        self, topic: str, records: Iterable[NewRecord | Data], *, partition: int, expected_offset: int | None = None
    ) -> "Delivery":
        """Buffers records that are stored atomically, at consecutive offsets. Returns the delivery of the first.

        With `expected_offset`, the delivery fails with `OffsetConflictError` if the batch would start at another offset.
        """
        await ASYNC.checkpoint()  # Only asyncio.
        sent = await self._core.call(
            "send_batch", topic=topic, records=batch_fields(records), partition=partition, expected_offset=expected_offset
        )
        if (sends := HANDLER_SENDS.get()) and type(self._core) is ProducerCore:
            sends.add(sent)
        return Delivery(topic, sent)


class Producer(_Closeable[ProducerCore], _Sender[ProducerCore]):
    """An idempotent producer, which stores the records of each partition once and in order. Tasks can share it.

    Closing it flushes it, but for at most 10 seconds after Ctrl-C or a cancellation.
    """

    async def flush(self, timeout: Duration | None = None) -> None:
        """Waits for all records sent so far, and raises the first failure that no delivery or flush has raised yet.

        After `timeout`, it raises the built-in `TimeoutError`, and the producer continues to send.
        """
        deadline = deadline_in(_check.timeout(timeout))
        try:
            if not self._core.session.is_disconnected:
                await self._core.request("flush", deadline=deadline)
        except TimeoutError:
            raise TimeoutError("some records are not acknowledged yet; the producer is still sending them") from None


class Delivery:
    """The pending acknowledgement of a record. Awaiting it is the same as awaiting `result()`."""

    __slots__ = ("_sent", "_topic")

    def __init__(self, topic: str, sent: _native.Delivery) -> None:
        self._topic = topic
        self._sent = sent

    def __await__(self) -> Generator[Any, None, Receipt]:
        return self.result().__await__()

    def done(self) -> bool:
        """Returns whether the record is stored or has failed."""
        return self._sent.is_stored() is not None

    async def result(self, timeout: Duration | None = None) -> Receipt:
        """Waits until a majority of the replicas has stored the record, or raises its `FlotillaError`.

        After `timeout`, it raises the built-in `TimeoutError`. Ending the wait does not withdraw the record.
        """
        try:
            return Receipt(self._topic, *await ASYNC.wait(self._sent.result(), deadline_in(_check.timeout(timeout))))
        except TimeoutError:
            raise TimeoutError(
                f"the record for {self._topic} is not acknowledged yet; the producer is still sending it"
            ) from None


class _Records(_Closeable[_P]):
    async def poll(self, timeout: Duration | None = None, *, max_records: int = 500) -> list[Record]:
        """Returns records as soon as there are any, or an empty list after `timeout`. Transient errors are retried."""
        return await self._core.poll(_check.timeout(timeout), max_records)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Record:
        await ASYNC.checkpoint()  # Only asyncio.
        if record := self._core.handle.try_next() or await self._core.next():
            return record
        raise StopAsyncIteration


class Reader(_Records[ReaderCore]):
    """Reads each partition of a topic in order. Iteration waits for new records until it is closed, unless `until_end`."""

    async def seek(self, partition: int, to: Position) -> None:
        """Continues a partition at an offset, at a datetime, at "earliest" or at "latest"."""
        await self._core.call("seek", partition=partition, to=to)

    def positions(self) -> dict[int, int]:
        """Returns the next offset of each partition, which can be the `start` of a later reader."""
        return self._core.query("positions")

    def at_end(self) -> bool:
        """Returns whether a reader with `until_end` has returned all its records. `poll` then no longer waits."""
        return self._core.query("at_end")


class Consumer(_Records[ConsumerCore]):
    """A member of a consumer group, for one thread or task. Iteration waits for new records until it is closed.

    Delivery is at least once. A record counts as processed once you request the next records or call `commit`, so call it
    before closing if the last records are processed. Commits wait for the records that the client's producers have sent.
    """

    async def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None:
        """Commits all records returned so far, or else the given offsets of the next records to read.

        It first waits for the client's producers, and raises their failures as `Producer.flush` does, without committing.
        Raises `FencedError` if the partitions were lost or reset. You can continue to poll.
        """
        await self._core.commit(offsets)

    async def seek(self, partition: TopicPartition, to: Position) -> None:
        """Continues an assigned partition at an offset, at a datetime, at "earliest" or at "latest"."""
        await self._core.call("seek", partition=partition, to=to)

    def assignment(self) -> list[TopicPartition]:
        """Returns the member's partitions as of the last poll."""
        return [] if self._core.closed else self._core.handle.call("assignment")


class Worker:
    """Calls a handler for each job, and extends the job's lease meanwhile. Delivery is at least once.

    Returning from the handler acknowledges the job, once the records that the handler has sent are stored. An exception,
    or a failed send whose result the handler has not read, is logged, and the job is retried after the group's backoff.
    Raise `Retry`, `Reject` or `Release` to select an outcome. Consecutive failures pause the deliveries.
    """

    def __init__(self, core: "WorkerCore") -> None:
        self._core = core

    async def run(self) -> None:
        """Runs until `stop`, SIGTERM, an interruption or a permanent error. The last two are raised after the shutdown.

        The shutdown releases prefetched jobs and waits for running handlers. After `shutdown_timeout` or a second
        interruption, it releases their jobs too. Tasks are cancelled, but threads continue and should check `Job.lease_lost`.
        """
        await self._core.run()

    def stop(self) -> None:
        """Starts the shutdown and returns. Handlers, signal handlers and other threads can call it."""
        self._core.stop()


class _Settler(_Context[_R]):
    async def ack(self, jobs: Jobs) -> None:
        """Acknowledges one job or several."""
        await self._core.call("settle", jobs=_arguments.leases(jobs), outcome="ack")

    async def retry(self, jobs: Jobs, reason: str = "", *, delay: Duration | None = None) -> None:
        """Fails the attempts. The jobs are redelivered after `delay`, or by default after the group's backoff."""
        await self._core.call(
            "settle", jobs=_arguments.leases(jobs), outcome="retry", reason=_arguments.text(reason), delay=delay
        )

    async def reject(self, jobs: Jobs, reason: str = "") -> None:
        """Dead-letters the jobs."""
        await self._core.call("settle", jobs=_arguments.leases(jobs), outcome="reject", reason=_arguments.text(reason))

    async def release(self, jobs: Jobs, *, delay: Duration | None = None) -> None:
        """Returns the jobs to the queue without counting an attempt. A `delay` snoozes them, for at most 7 days."""
        await self._core.call("settle", jobs=_arguments.leases(jobs), outcome="release", delay=delay)


class Receiver(_Closeable[ReceiverCore], _Settler[ReceiverCore]):
    """Receives batches of a queue group's jobs. Closing it releases those that are not settled.

    A settlement returns once the cluster has stored it. If a lease was lost, it settles the other jobs and raises
    `FencedError`. `ack` still succeeds until the job is delivered again or dead-lettered.
    `ack` first waits for the client's producers, and raises their failures without acknowledging.
    """

    async def receive(self, timeout: Duration | None = None, *, max_jobs: int = 100) -> list[Job]:
        """Returns jobs as soon as there are any, or an empty list after `timeout`, which is at least 100 ms."""
        return await self._core.receive(_check.timeout(timeout), max_jobs)

    async def extend(self, jobs: Jobs, duration: Duration | None = None) -> None:
        """Extends the leases to `duration` from now, which is 1 s to 12 h. The default is the option `lease`."""
        await self._core.call("extend", jobs=_arguments.leases(jobs), duration=duration)


class TransactionalProducer(_Closeable[TransactionalCore]):
    """Runs one transaction at a time. Closing it aborts an open one.

    Once another producer has taken over its ID, its calls raise `FencedError` with the reason "PRODUCER_FENCED".
    """

    def transaction(self, consumer: Consumer | None = None) -> "Transaction":
        """Starts a transaction, after it has completed a commit or abort whose outcome was unknown.

        With a consumer that is `transactional`, the transaction covers all records that the consumer has returned since its
        last one: a commit includes their offsets, and an abort rewinds the consumer to them.
        """
        if consumer is not None and not isinstance(consumer, Consumer):
            raise _check.wrong_type("consumer", consumer, "a Consumer")
        return Transaction(TransactionCore(self._core, consumer._core if consumer else None))


class Transaction(_Sender[TransactionCore], _Settler[TransactionCore]):
    """Records, consumer offsets and settlements of jobs that take effect together or not at all.

    An `async with` block commits it, or aborts it after an exception. A failed send or settlement fails the commit.
    The jobs can be from a receiver or a handler of the same client. An abort fails the attempts of those that it has settled.
    """

    async def commit(self) -> None:
        """Waits for all records and commits. After an error, the transaction is aborted unless `outcome_unknown` is set.

        In that case, call it again to learn the outcome. The next transaction also completes the commit first.
        """
        await self._core.end("commit")

    async def abort(self) -> None:
        """Discards the transaction. Aborting it again has no effect."""
        await self._core.end("abort")
