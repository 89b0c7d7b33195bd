"""The Flotilla client. This module has the blocking API, and `flotilla_client.aio` the same API for asyncio.

    with flotilla_client.connect("127.0.0.1:7401") as client:
        client.producer().send("jobs", b"print").result()
        client.work("jobs", group="printers", handler=print)

Durations are seconds or `datetime.timedelta`. Modules and names that start with an underscore are private.
"""

from . import aio
from ._blocking import (
    Client,
    Consumer,
    Delivery,
    Producer,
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
    ReaderOptions,
    ReceiverOptions,
    ScheduleOptions,
    TopicOptions,
    TransactionOptions,
    WorkerOptions,
)
from ._produce.partitioner import partition_for
from ._queue.outcomes import Reject, Release, Retry
from ._types import (
    Cancellation,
    DeadLetter,
    Job,
    NewRecord,
    QueueDepth,
    QueueGroup,
    Receipt,
    Record,
    Schedule,
    Topic,
    TopicPartition,
)

__all__ = [
    "AlreadyExistsError",
    "AuthenticationError",
    "Cancellation",
    "Client",
    "ClientOptions",
    "ClosedError",
    "Consumer",
    "ConsumerOptions",
    "CorruptBatchError",
    "DeadLetter",
    "Delivery",
    "FencedError",
    "FlotillaError",
    "InvalidArgumentError",
    "Job",
    "NewRecord",
    "NotFoundError",
    "OffsetConflictError",
    "OffsetOutOfRangeError",
    "PermissionDeniedError",
    "Producer",
    "ProducerOptions",
    "QueueDepth",
    "QueueGroup",
    "QueueGroupOptions",
    "Reader",
    "ReaderOptions",
    "Receipt",
    "Receiver",
    "ReceiverOptions",
    "Record",
    "Reject",
    "Release",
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
