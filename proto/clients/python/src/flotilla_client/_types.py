"""The values that the application sends and receives."""

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import KW_ONLY, dataclass, field
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Generic, Literal, NamedTuple, TypeVar

from . import _native, _tracing
from ._errors import InvalidArgumentError

if TYPE_CHECKING:
    import typing_extensions  # Type checkers include it. `typing` has defaults only from Python 3.13.

    T = typing_extensions.TypeVar("T", default=Any)
else:
    T = TypeVar("T")

Data = bytes | bytearray | memoryview | str
Duration = float | timedelta
Headers = Mapping[str, Data] | Sequence[tuple[str, Data]]
Cleanup = Literal["delete", "compact", "compact+delete"]
Position = Literal["earliest", "latest"] | int | datetime
JobState = Literal[
    "waiting",
    "delayed",
    "running",
    "retrying",
    "dead",
    "cancelled",
    "finished",
    "expired",
    "skipped",
    "settled",
    "uncommitted",
    "deleted",
    "unknown",
    "unspecified",
]
QueueState = Literal["idle", "active", "paused", "failing", "unspecified"]
EffectKind = Literal["topic", "records", "queue", "jobs", "dead_letters", "offsets", "schedule", "protection", "unspecified"]


def address_of(job: "Receipt | Record | JobStatus") -> str:
    return f"{job.topic}/{job.partition}@{job.offset}"


def to_datetime(milliseconds: int) -> datetime:
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=milliseconds)


class TopicPartition(NamedTuple):
    """A partition of a topic."""

    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition}"


class Rate(NamedTuple):
    """A number of deliveries per period, in seconds."""

    records: int
    period: float


@dataclass(slots=True)
class NewRecord:
    """A record for `Producer.send_batch`. `Producer.send` takes the same fields as arguments. Text is sent as UTF-8.

    Attributes:
        value: The payload, or None for a tombstone. The limit is 1 MiB or the topic's `max_batch_bytes`, whichever is
            higher, including the key, headers and message ID.
        key: Selects the partition.
        headers: A mapping, or pairs if a name repeats. At most 1,000.
        message_id: Deduplicates the record within the topic's `dedup_window`. Selects the partition if there is no key.
        routing_key: Words separated by dots, for filters such as `route("eu.#")`.
        delay: How long queue groups wait before they deliver the record.
        expire_after: The time from sending after which queue groups dead-letter the record instead of delivering it.
        ttl: Another name for `expire_after`.
        timestamp_ms: Milliseconds since the Unix epoch. Default: now.
    """

    value: Data | None
    _: KW_ONLY
    key: Data | None = None
    headers: Headers | None = None
    message_id: str | None = None
    routing_key: str | None = None
    delay: Duration | None = None
    expire_after: Duration | None = None
    ttl: Duration | None = None
    timestamp_ms: int | None = None


@dataclass(slots=True)
class Receipt:
    """Where a record is stored. If `duplicate` is set, an earlier attempt or the same message ID had stored it there."""

    topic: str
    partition: int
    offset: int
    duplicate: bool = False


class Conversion(NamedTuple):
    """The JSON text of a value with a schema, or why it has none. Without either, the value is its own text."""

    text: str | None = None
    defect: str | None = None


@dataclass(slots=True)
class Record:
    """A stored record. `value` is None for a tombstone, and `timestamp_ms` is the producer's time."""

    topic: str
    partition: int
    offset: int
    value: bytes | None
    key: bytes | None = None
    headers: Sequence[tuple[str, bytes]] = ()
    timestamp_ms: int = 0
    message_id: str | None = None
    schema_id: int | None = None
    _group: str | None = field(default=None, init=False, repr=False, compare=False)
    # Set if the value has a schema. It is converted on demand, because the application may have its own deserializer.
    _json: _native.Schemas | Conversion | None = field(default=None, init=False, repr=False, compare=False)

    @property
    def address(self) -> str:
        """The topic, partition and offset, such as "emails/0@3"."""
        return address_of(self)

    def json(self) -> Any:
        """Decodes the value as JSON, with its schema if it has one, or raises `InvalidArgumentError`."""
        text, defect = self._converted() or (None, None)
        if defect is None:
            try:
                return json.loads(text or (self.value or b"").decode("utf-8-sig"))
            except (ValueError, RecursionError) as error:
                defect = str(error) if self.value else "it is empty"
        raise InvalidArgumentError(f"the value of {self.address} is not JSON: {defect}")

    def _converted(self) -> Conversion | None:
        if isinstance(self._json, _native.Schemas):
            return Conversion(*self._json.to_json(self.topic, self.value or b"", self.schema_id, self.headers))
        return self._json

    def __getstate__(self) -> object:
        """A copy has the JSON text, because another process does not have the client's schemas."""
        state: Any = object.__getstate__(self)
        return state[0], {**state[1], "_json": self._converted()}

    def header(self, name: str) -> bytes | None:
        """Returns the last value of a header, or None."""
        return dict(self.headers).get(name)

    @property
    def routing_key(self) -> str | None:
        """The routing key, or None."""
        value = self.header("routing-key")
        return None if value is None else value.decode(errors="replace")

    def process_span(self) -> AbstractContextManager[None]:
        """Runs a `with` block in a span, in the record's OpenTelemetry context. A worker does this for its handler."""
        return _tracing.process_span(self, self.headers)


class LeaseState(NamedTuple):
    """Stands for the lease in a job that is constructed or copied."""

    is_lost: bool = False
    is_cancelled: bool = False


@dataclass(slots=True)
class Job(Record, Generic[T]):
    """A record that is leased to a worker. `attempt` is the number of failed attempts plus one.

    In `Job[Order]`, the argument is the type of `data`.
    """

    attempt: int = field(default=1, kw_only=True)
    _lease: _native.Lease | LeaseState = field(default=LeaseState(), init=False, repr=False, compare=False)
    # Empty until `data` is known.
    _data: tuple[T, ...] = field(default=(), init=False, repr=False, compare=False)

    @property
    def data(self) -> T:
        """In a handler, the result of the queue's `decode`. Without one, that of `json`. A test can assign it."""
        self._data = self._data or (self.json(),)
        return self._data[0]

    @data.setter
    def data(self, data: T) -> None:
        self._data = (data,)

    @property
    def lease_lost(self) -> bool:
        """Whether another worker may have received the record. A long-running handler should check this and stop."""
        return self._lease.is_lost

    @property
    def cancel_requested(self) -> bool:
        """Whether the job has been cancelled, so its handler may stop. Any outcome except an acknowledgement cancels it."""
        return self._lease.is_cancelled


Jobs = Job | Iterable[Job]


@dataclass(frozen=True, kw_only=True)
class Effect:
    """Something that a change deletes, or a protection that it ends.

    Attributes:
        id: Identifies it in a confirmation, regardless of its count.
        kind: "protection" also stands for a kind that is newer than this package.
        name: The affected topic, group or schedule. None if the caller may not see it.
        topic: The topic in which it is affected, if any.
        count: The number of records, jobs, dead letters or offsets. None if the kind has none, or if it is unknown.
        exact: Whether `count` is exact instead of an upper bound.
        needs_confirmation: Whether it goes beyond what the call names.
        message: A phrase that completes "this will".
    """

    id: str
    kind: EffectKind
    name: str | None
    topic: str | None
    count: int | None
    exact: bool
    needs_confirmation: bool
    message: str


Confirm = bool | Sequence[Effect]


@dataclass(frozen=True, kw_only=True)
class Changed:
    """What a call has deleted or, in a dry run, would delete."""

    effects: Sequence[Effect]


@dataclass(frozen=True, kw_only=True)
class Topic:
    """A topic with its effective settings, as in `TopicOptions`. Durations are in seconds. None means unlimited or disabled.

    Only `Client.update_topic` sets `effects`.
    """

    name: str
    id: str
    partitions: int
    replication_factor: int
    retention: float | None
    retention_bytes: int | None
    max_batch_bytes: int
    dedup_window: float | None
    labels: Mapping[str, str]
    cleanup: Cleanup = "delete"
    effects: Sequence[Effect] = field(default=(), compare=False)


@dataclass(frozen=True, kw_only=True)
class QueueGroup:
    """A queue group with its effective policy, as in `QueueGroupOptions`. Durations are in seconds.

    Only `Client.configure_queue_group` sets `effects`.
    """

    name: str
    topics: Sequence[str]
    lease: float
    max_deliveries: int
    max_in_flight: int
    order: Literal["none", "key"]
    backoff: float
    backoff_max: float
    backoff_multiplier: float
    backoff_jitter: float
    dead_letter_topic: str | None
    dead_letter_copy_value: bool
    filter: str | None
    priority_by: str | None = None
    fair_by: str | None = None
    max_in_flight_per_tenant: int | None = None
    max_rate: Rate | None = None
    canary_percent: float | None = None
    settings: Mapping[str, str] = field(default_factory=dict)
    effects: Sequence[Effect] = field(default=(), compare=False)


@dataclass(frozen=True, kw_only=True)
class JobStatus:
    """The state of a job in one queue group. Finished, cancelled and skipped jobs have no attempts, error or worker.

    Attributes:
        state: "unknown" if there is no record at the position, and "deleted" if retention has removed it. "settled" if the
            node no longer knows how the job ended. "unspecified" for a state that is newer than this package.
        attempts: The failed attempts, plus the running one.
        last_error: The first 256 bytes of the reason of the last failed attempt.
        stack: Where that attempt failed, innermost frame first. It has the bytes that `last_error` leaves.
        worker: The member ID or the address of the worker that holds it, or else of the last one that failed.
        due: When a waiting, delayed or retrying job became or becomes due.
        lease_expires: Set while it is running.
        cancel_requested: Whether it was cancelled while running, so that this attempt is its last.
        key: The first 1,024 bytes of its key.
        trace_id: The trace in which it was produced.
        enqueued: When it was stored.
        is_final: Whether it has ended, so that only an operator can change its state. Only "finished" is a success.
    """

    topic: str
    partition: int
    offset: int
    state: JobState
    attempts: int
    last_error: str | None
    worker: str | None
    due: datetime | None
    lease_expires: datetime | None
    cancel_requested: bool
    key: bytes | None
    message_id: str | None
    trace_id: str | None
    enqueued: datetime | None
    stack: str | None = None
    is_final: bool = False

    @property
    def address(self) -> str:
        """The topic, partition and offset, such as "emails/0@3"."""
        return address_of(self)


@dataclass(frozen=True, kw_only=True)
class Rescheduling:
    """The unsettled jobs that `Client.reschedule_jobs` has matched. Those in `leased` are running, and are unchanged."""

    rescheduled: int
    leased: int


@dataclass(frozen=True, kw_only=True)
class Cancellation:
    """The unsettled jobs that `Client.cancel_jobs` has matched. All counts are 0 if there were none.

    Attributes:
        cancelled: These jobs are not delivered afterwards, unless a seek reopens them.
        leased: A worker holds them, and may still acknowledge them.
        pending_commit: Like `leased`, but an open transaction settles them.
        replayed: Always 0, because replayed dead letters count like other jobs.
        archiving: Not cancelled, because they are becoming dead letters.
        covers_leased: Whether the jobs in `leased` and `pending_commit` are not delivered again.
    """

    cancelled: int
    leased: int
    pending_commit: int
    replayed: int
    archiving: int
    covers_leased: bool = False


@dataclass(frozen=True, kw_only=True)
class Schedule:
    """A recurring schedule, as in `ScheduleOptions`. Only its creator and the readers of its topic see its record.

    Attributes:
        creator: The principal whose permissions and quota apply to each run.
        next_times: The next three times. Empty while the schedule is paused.
        last_run: When it last produced a record that was due.
        last_error: Why the record that is due has not been produced.
    """

    name: str
    topic: str
    partition: int
    cron: str | None
    zone: str | None
    every: float | None
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes]]
    creator: str
    paused: bool
    next_times: Sequence[datetime]
    last_run: datetime | None
    last_error: str | None
    expire_after: float | None = None


@dataclass(frozen=True, kw_only=True)
class QueueDepth:
    """The number of a queue group's unsettled jobs in each state.

    Attributes:
        available: Ready for delivery. It can include records that the leader has not examined yet.
        acquired: Leased to a worker.
        delayed: Waiting for a backoff or a delivery time.
        blocked: Waiting for other jobs with the same key or tenant.
        archiving: Not yet stored as dead letters.
        in_transaction: Part of an open transaction, or behind one.
        oldest_age: The longest time in seconds for which an unsettled job has been due, or None.
    """

    available: int
    acquired: int
    delayed: int
    blocked: int
    archiving: int
    in_transaction: int
    oldest_age: float | None

    @property
    def depth(self) -> int:
        """The total of all states."""
        return self.available + self.acquired + self.delayed + self.blocked + self.archiving + self.in_transaction

    @property
    def unsettled(self) -> int:
        """Another name for `depth`."""
        return self.depth


@dataclass(frozen=True, kw_only=True)
class QueueOverview:
    """A queue group's jobs by state, and its recent results. The counts may be slightly stale.

    Attributes:
        state: "idle" without workers. "failing" if its last three attempts have failed, or all those of the last hour.
        depth: All unsettled jobs, including those that wait for a transaction or for their dead letter.
        dead: The dead letters that were not replayed or purged. An upper bound if their topic is shared.
        workers: The workers with a stream.
        oldest_age: The longest time in seconds for which an unsettled job has been due.
        consecutive_failures: The attempts that have failed since the last acknowledgement.
        last_error: The first line of the latest failure's reason. None without permission to read the topic.
        paused_until: A time in the year 9999 means until it is resumed.
        partial: Whether a leader did not report, so that the counts are lower bounds.
    """

    name: str
    topics: Sequence[str]
    state: QueueState
    depth: int
    waiting: int
    delayed: int
    running: int
    retrying: int
    dead: int
    workers: int
    oldest_age: float | None
    completed_per_minute: float
    failed_per_minute: float
    consecutive_failures: int
    last_error: str | None
    paused_until: datetime | None
    partial: bool


@dataclass(frozen=True, kw_only=True)
class QueueCreation:
    """The result of `Queue.create`.

    Attributes:
        existing_records: The number of stored records that the new queue will receive. None if the queue already existed, or
            if the number is unknown.
        exact: Whether that number is exact instead of an upper bound.
    """

    existing_records: int | None
    exact: bool
    effects: Sequence[Effect] = field(default=(), compare=False)


@dataclass(frozen=True, kw_only=True)
class QueueDeletion:
    """The topics that `Queue.delete` has deleted, and those that remain, each with the reason."""

    deleted_topics: Sequence[str]
    kept_topics: Mapping[str, str]
    effects: Sequence[Effect] = field(default=(), compare=False)


@dataclass(frozen=True, kw_only=True)
class DeadLetter:
    """A job that a queue group has dead-lettered.

    Attributes:
        record: The original record. It has no value if the group does not copy values.
        group: The queue group.
        cause: "MAX_DELIVERIES", "REJECTED", "EXPIRED" or "INVALID_RECORD".
        reason: The reason of the last failure.
        stack: Where the last attempt failed, innermost frame first.
        attempts: The number of attempts.
        dead_lettered_at: When it was dead-lettered.
        stored_offset: Its offset in the dead-letter topic, which identifies it.
    """

    record: Record
    group: str
    cause: str
    reason: str
    attempts: int
    dead_lettered_at: datetime
    stored_offset: int
    stack: str | None = None

    @property
    def address(self) -> str:
        """The address of the job, such as "emails/0@3"."""
        return self.record.address


JobPosition = str | Receipt | Record | JobStatus | DeadLetter | tuple[int, int]

# The native module's results that the application does not see.
DeadLetterFailure = SimpleNamespace
DeadLetterProgress = SimpleNamespace
Rebalance = SimpleNamespace
Span = SimpleNamespace
