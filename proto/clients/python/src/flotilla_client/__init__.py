"""The Flotilla client. This module has the blocking API, and `flotilla_client.aio` the same API for asyncio.

    with flotilla_client.connect("127.0.0.1:7401") as client:
        client.producer().send("jobs", b"print").result()
        client.work("jobs", group="printers", handler=print)

Durations are seconds or `datetime.timedelta`. Modules and names that start with an underscore are private.
"""

from importlib import import_module as _import
from typing import TYPE_CHECKING as _TYPE_CHECKING

from . import _blocking, _errors, _options, _outcomes, _producer, _types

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
    "QueueCreation",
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

# ruff: noqa: F403, F405
if _TYPE_CHECKING:
    from . import aio
    from ._blocking import *
    from ._errors import *
    from ._options import *
    from ._outcomes import *
    from ._producer import *
    from ._types import *
else:
    # Unlike the imports above, this adds only the names in `__all__`.
    for _module in (_blocking, _errors, _options, _outcomes, _producer, _types):
        globals().update({name: value for name, value in vars(_module).items() if name in __all__})

    def __getattr__(name: str) -> object:
        """Imports `aio` on first use, because importing asyncio is slow."""
        if name != "aio":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return _import(".aio", __name__)
