"""The Flotilla client. This module has the blocking API, and `flotilla_client.aio` the same API for asyncio.

    with flotilla_client.connect("127.0.0.1:7401") as client:
        client.producer().send("jobs", b"print").result()
        client.work("jobs", group="printers", handler=print)

Durations are seconds or `datetime.timedelta`. Modules and names that start with an underscore are private.
"""

from importlib import import_module as _import
from typing import TYPE_CHECKING as _TYPE_CHECKING

from ._blocking import (
    Client,
    Consumer,
    Delivery,
    Producer,
    Queue,
    Reader,
    Receiver,
    Transaction,
    TransactionalProducer,
    Worker,
    connect,
)
from ._errors import (
    AlreadyExistsError,
    AuthenticationError,
    ClosedError,
    CorruptBatchError,
    FencedError,
    FlotillaError,
    InvalidArgumentError,
    NotFoundError,
    OffsetConflictError,
    OffsetOutOfRangeError,
    PermissionDeniedError,
    ThrottledError,
    UnavailableError,
    UnsupportedError,
)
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
from ._outcomes import Reject, Release, Retry
from ._producer import partition_for
from ._types import (
    Cancellation,
    Changed,
    DeadLetter,
    Effect,
    EffectKind,
    Job,
    JobState,
    JobStatus,
    NewRecord,
    QueueDeletion,
    QueueDepth,
    QueueGroup,
    QueueOverview,
    QueueState,
    Rate,
    Receipt,
    Record,
    Rescheduling,
    Schedule,
    Topic,
    TopicPartition,
)

if _TYPE_CHECKING:
    from . import aio
else:

    def __getattr__(name: str) -> object:
        """Imports `aio` on first use, because importing asyncio is slow."""
        if name != "aio":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return _import(".aio", __name__)


__all__ = [
    "AlreadyExistsError",
    "AuthenticationError",
    "Cancellation",
    "Changed",
    "Client",
    "ClientOptions",
    "ClosedError",
    "Consumer",
    "ConsumerOptions",
    "CorruptBatchError",
    "DeadLetter",
    "Delivery",
    "Effect",
    "EffectKind",
    "FencedError",
    "FlotillaError",
    "InvalidArgumentError",
    "Job",
    "JobState",
    "JobStatus",
    "NewRecord",
    "NotFoundError",
    "OffsetConflictError",
    "OffsetOutOfRangeError",
    "PermissionDeniedError",
    "Producer",
    "ProducerOptions",
    "Queue",
    "QueueDeletion",
    "QueueDepth",
    "QueueGroup",
    "QueueGroupOptions",
    "QueueOptions",
    "QueueOverview",
    "QueueState",
    "Rate",
    "Reader",
    "ReaderOptions",
    "Receipt",
    "Receiver",
    "ReceiverOptions",
    "Record",
    "Reject",
    "Release",
    "Rescheduling",
    "Retry",
    "Schedule",
    "ScheduleOptions",
    "ThrottledError",
    "Topic",
    "TopicOptions",
    "TopicPartition",
    "Transaction",
    "TransactionOptions",
    "TransactionalProducer",
    "UnavailableError",
    "UnsupportedError",
    "Worker",
    "WorkerOptions",
    "aio",
    "connect",
    "partition_for",
]
