"""Producers and transactions, and the records that a queue handler has sent."""

import dataclasses
import json
from collections.abc import Iterable
from contextlib import suppress
from contextvars import ContextVar
from typing import Literal

from . import _check, _native, _tracing
from ._errors import InvalidArgumentError
from ._modes import Mode, deadline_in
from ._options import TransactionOptions
from ._session import Resource, Session, flush_timeout, is_failure
from ._types import Data, NewRecord

_PRUNE_MIN = 64


def partition_for(key: bytes | str, partitions: int, *, partitioner: Literal["murmur2", "crc32"] = "murmur2") -> int:
    """Returns the partition of a key or message ID in a topic with this number of partitions."""
    return _native.partition_for({"key": key, "partitions": partitions, "partitioner": partitioner})


def encode_job(job: object) -> bytes:
    try:
        return json.dumps(job, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    except (TypeError, ValueError, RecursionError) as error:
        kind = TypeError if isinstance(error, TypeError) else InvalidArgumentError
        remedy = "convert that value in the queue's encode, or send bytes with a producer"
        raise kind(f"the job cannot be encoded as JSON: {error}; {remedy}") from None


def batch_fields(records: Iterable[NewRecord | Data]) -> list[dict[str, object]]:
    if isinstance(records, Data | dict) or not isinstance(records, Iterable):
        raise _check.wrong_type("records", records, "a list of values or NewRecord objects")
    names = [field.name for field in dataclasses.fields(NewRecord)]
    return [
        {name: getattr(new, name) for name in names} | {"trace_headers": _tracing.outgoing(new.headers)}
        for new in (record if isinstance(record, NewRecord) else NewRecord(record) for record in records)
    ]


class HandlerSends:
    """The records that one call of a queue handler has sent outside transactions."""

    # The handler's tasks can outlive it.
    is_open = True
    _prune_at = _PRUNE_MIN

    def __init__(self) -> None:
        self.deliveries: list[_native.Delivery] = []

    def add(self, delivery: _native.Delivery) -> None:
        if self.is_open:
            self.deliveries.append(delivery)
        if (count := len(self.deliveries)) >= self._prune_at:
            self.deliveries[:count] = [old for old in self.deliveries[:count] if not old.is_stored()]
            self._prune_at = max(_PRUNE_MIN, 2 * len(self.deliveries))

    async def wait(self, mode: Mode) -> None:
        """Waits for the records, and raises the first failure that the handler did not receive from a delivery."""
        errors = [await mode.wait(delivery.unseen_failure()) for delivery in self.deliveries]
        if error := next(filter(None, errors), None):
            raise error


HANDLER_SENDS: ContextVar[HandlerSends | None] = ContextVar("flotilla_handler_sends", default=None)


def has_context() -> bool:
    """Whether a new record needs trace headers, or belongs to a queue handler."""
    return HANDLER_SENDS.get() is not None or _tracing.has_context()


class ProducerCore(Resource):
    """Its client waits for its records, so it is not among the resources, and can be garbage collected."""

    kind = "producer"

    async def _close(self, cause: BaseException | None) -> None:
        self.closed = True
        try:
            with suppress(TimeoutError):
                await self.request("close", deadline=deadline_in(flush_timeout(cause)))
        finally:
            await self.request("abort")
        # A failure that is only logged remains unseen, so that the exit code reports it.
        if error := await self.request("flush" if is_failure(cause) else "unseen_failure"):
            raise error


class TransactionalCore(Resource):
    kind = "transactional producer"

    def __init__(self, session: Session, transactional_id: str, options: TransactionOptions) -> None:
        super().__init__(session, {**_check.keywords(options, TransactionOptions), "transactional_id": transactional_id})
        session.resources.add(self)


class TransactionCore(Resource):
    kind = "transaction"

    def __init__(self, producer: TransactionalCore, consumer: Resource | None) -> None:
        producer.check()
        self.session = producer.session
        self.handle = producer.handle.call("transaction", {"consumer": consumer and consumer.handle})
        # Whether the application has called `commit` or `abort`.
        self._is_decided = False

    async def end(self, method: Literal["commit", "abort"]) -> None:
        self._is_decided = True
        await self.request(method)

    async def close(self, cause: BaseException | None = None) -> None:
        """Ends a `with` block."""
        if cause is not None:
            await super().close(cause)
        elif not self._is_decided:
            await self.end("commit")

    async def _close(self, cause: BaseException | None) -> None:
        if self.handle.call("is_open"):
            await self.request("abort")
