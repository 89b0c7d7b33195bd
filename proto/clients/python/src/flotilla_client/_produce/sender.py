"""Appends batches to one partition exactly once. Runs on the I/O thread.

One batch is in flight at a time, so a failure never affects the sequence number of another batch.
"""

import asyncio
import math
from collections.abc import Sequence

from .. import _clock, _codec, _tracing
from .._errors import ClosedError, FlotillaError, NotFoundError, UnavailableError
from .._net import status
from .._net.retry import Backoff
from .._proto import log_pb2 as pb
from .._proto.transactions_pb2 import InitProducerRequest, InitProducerResponse, TransactionContext
from .._session import Session
from .._types import TopicPartition
from .batch import Batch
from .record import drop_injected

# A partition can discard an idle producer's state after five minutes, and would then store a retry again.
RETRY_WINDOW = 240.0
_IDENTITY_LOST = ("PRODUCER_STATE_EXPIRED", "INVALID_PRODUCER_EPOCH", "PRODUCER_FENCED", "OUT_OF_ORDER_SEQUENCE")


class Shared:
    """The producer ID and the quota, which all partitions of a producer share."""

    def __init__(self, session: Session, compression: str) -> None:
        self.session = session
        self.compression = compression
        self.schema_id: int | None = None
        self.sends_jobs = False
        self.throttled_until = 0.0
        self.transaction: TransactionContext | None = None
        # Why the transaction cannot be committed. No further batch is sent for it.
        self.failure: FlotillaError | None = None
        self._identity: InitProducerResponse | None = None
        self._lock = asyncio.Lock()

    async def identity(self, other_than: int | None) -> InitProducerResponse | TransactionContext:
        if self.transaction:
            return self.transaction
        async with self._lock:
            if self._identity is None or self._identity.producer_id == other_than:
                call = self.session.transport.call_any
                try:
                    self._identity = await call("Transactions/InitProducer", InitProducerRequest(), InitProducerResponse)
                except FlotillaError as error:
                    error.outcome_unknown = False  # No record was sent.
                    raise
            return self._identity


class Sender:
    def __init__(self, shared: Shared, target: TopicPartition, batch_bytes: int) -> None:
        # Lowered when the topic rejects a batch for its size.
        self.batch_bytes = batch_bytes
        self._shared = shared
        self._target = target
        self._topic_id = ""
        self._id: int | None = None
        self._needs_id = True
        self._epoch = self._sequence = 0
        # Whether an attempt with the current sequence number may have been stored.
        self._uncertain = False

    async def send(self, batch: Batch) -> None:
        """Gives every record an outcome, unless it is cancelled."""
        with _tracing.send_span(*self._target, len(batch.records), batch.traces) as attributes:
            parts: list[Sequence[int]] = [range(len(batch.records))]
            while parts:
                if part := parts.pop(0):
                    try:
                        parts[:0] = await self._send_part(batch, part)
                    except FlotillaError as error:
                        self._abandon(batch, part, error)
                    except asyncio.CancelledError:
                        self._abandon(batch, part, ClosedError("the producer was closed before the record was acknowledged"))
                        raise
            if batch.errors:
                attributes["error.type"] = next(iter(batch.errors.values())).reason
            elif batch.offsets:
                attributes["messaging.flotilla.offset"] = batch.offsets[0]

    def _abandon(self, batch: Batch, part: Sequence[int], error: FlotillaError) -> None:
        error.outcome_unknown = self._uncertain and not self._shared.transaction  # The transaction will be aborted.
        batch.fail(part, error.with_traceback(None))
        if self._shared.transaction:
            self._shared.failure = self._shared.failure or error
        elif self._uncertain:
            self.next_epoch()

    def next_epoch(self) -> None:
        """Fences earlier attempts, so that a delayed one cannot be stored after later records."""
        self._epoch, self._sequence, self._uncertain = self._epoch + 1, 0, False

    async def _send_part(self, batch: Batch, part: Sequence[int]) -> list[Sequence[int]]:
        """Retries these records as one batch. Returns the parts that must be sent instead."""
        request = pb.ProduceRequest(
            topic=self._target.topic,
            partition=self._target.partition,
            batch=_codec.encode([batch.records[index] for index in part], batch.timestamp, self._shared.compression),
            expected_offset=batch.expected_offset,
            jobs=self._shared.sends_jobs,
        )
        if self._shared.schema_id is not None:
            request.batch.schema_id = self._shared.schema_id
        if transaction := self._shared.transaction:
            request.transactional_id, request.batch.transactional = transaction.transactional_id, True
        if context := _tracing.trace_headers():
            request.traceparent, request.tracestate = context["traceparent"], context.get("tracestate", "")
        backoff = Backoff(f"produce to {self._target}", batch.deadline - _clock.monotonic())
        # The monotonic clock stops while the system is suspended, so the wall clock also limits the retries.
        wall_deadline = math.inf
        while True:
            if self._shared.failure:
                raise self._shared.failure
            started, wall_started = _clock.monotonic(), _clock.time()
            try:
                await self._prepare(backoff.deadline)
                if _clock.time() >= wall_deadline:
                    message = f"{self._target} did not respond while a retry could still be deduplicated"
                    raise UnavailableError(message, reason="REQUEST_TIMED_OUT", action="FAIL")
                return await self._attempt(batch, part, request, backoff.attempt_timeout())
            except FlotillaError as error:
                if self._uncertain:
                    backoff.deadline = min(backoff.deadline, started + RETRY_WINDOW)
                    wall_deadline = min(wall_deadline, wall_started + RETRY_WINDOW)
                if error.reason in _IDENTITY_LOST or error.action == "REINIT_PRODUCER":
                    self._needs_id = True
                    # A new ID would defeat deduplication, or hide that the partition has lost acknowledged records.
                    if self._uncertain or transaction or error.reason == "OUT_OF_ORDER_SEQUENCE":
                        raise
                elif not (error.retriable or error.outcome_unknown):
                    raise
                self._shared.session.outcomes.note_retry(batch, error)
                await backoff.wait(error)

    async def _prepare(self, deadline: float) -> None:
        """Waits for the quota, the route and a producer ID."""
        try:
            if (left := deadline - _clock.monotonic()) <= 0:
                raise TimeoutError
            async with asyncio.timeout(left):
                if (throttle := self._shared.throttled_until - _clock.monotonic()) > 0:
                    await asyncio.sleep(throttle)
                if self._needs_id:
                    identity = await self._shared.identity(other_than=self._id)
                    self._id, self._epoch = identity.producer_id, identity.producer_epoch
                    self._sequence, self._needs_id = 0, False
                await self._shared.session.routes.lookup(*self._target)
        except TimeoutError:
            message = f"could not send to {self._target} within delivery_timeout; the cluster is unavailable or throttling"
            raise UnavailableError(message, reason="REQUEST_TIMED_OUT", action="RETRY") from None

    async def _attempt(
        self, batch: Batch, part: Sequence[int], request: pb.ProduceRequest, timeout: float
    ) -> list[Sequence[int]]:
        session, wire = self._shared.session, request.batch
        async with session.routes.leader(self._target) as leader:
            if self._topic_id not in ("", leader.topic_id):
                if self._shared.transaction:
                    raise NotFoundError(f"topic {self._target.topic} was deleted and recreated during the transaction")
                self.next_epoch()
            request.topic_id = self._topic_id = leader.topic_id
            request.timeout_ms = max(1, int(timeout * 900))  # The node's error is more specific than a gRPC timeout.
            assert self._id is not None
            wire.producer_id, wire.producer_epoch, wire.base_sequence = self._id, self._epoch, self._sequence
            wire.crc32c = _codec.checksum(wire)
            was_uncertain, self._uncertain = self._uncertain, True
            try:
                # On the wire, a stream with one request and one response is a unary call.
                response = await session.transport.call(leader.endpoint, "Log/Produce", request, pb.ProduceResponse, timeout)
            except FlotillaError as error:
                self._uncertain = was_uncertain or error.outcome_unknown
                raise
            if response.throttle_time_ms:
                self._shared.throttled_until = _clock.monotonic() + response.throttle_time_ms / 1000
            if response.HasField("error"):
                self._uncertain = was_uncertain or response.error.outcome_unknown
                return self._split(batch, part, response)
        self._sequence, self._uncertain = self._sequence + len(part), False
        batch.store(part, response.base_offset, response.duplicate)
        if response.duplicate and not was_uncertain and not batch.atomic:
            # The message IDs matched an earlier batch, which does not cover the records without an ID.
            rest = [index for index in part if not batch.records[index].message_id]
            if len(rest) < len(part):
                batch.duplicates.difference_update(rest)
                for index in rest:
                    del batch.offsets[index]
                return [rest]
        return []

    def _split(self, batch: Batch, part: Sequence[int], response: pb.ProduceResponse) -> list[Sequence[int]]:
        """Returns the records that a rejection does not concern, or raises it if it concerns all."""
        error = status.from_message(response.error)
        if error.reason == "BATCH_TOO_LARGE":
            is_last_resort = (batch.atomic or len(part) == 1) and not self._uncertain
            if is_last_resort and drop_injected(batch.injected[index] for index in part if index in batch.injected):
                return [part]
            error.message += f"; send less at once, or raise max_batch_bytes of topic {self._target.topic}"
        rejected = {part[entry.index]: status.from_message(entry.error) for entry in response.record_errors}
        is_for_ids = rejected and error.reason in ("ALREADY_EXISTS", "INVALID_RECORD") and "subject" not in error.metadata
        if is_for_ids:
            # The partition checks the sequence number before the IDs, so no earlier attempt was stored.
            self._uncertain = False
        if self._uncertain or batch.atomic:
            raise error
        if is_for_ids and error.reason == "INVALID_RECORD" and len(unique := _without_repeats(batch, part)) < len(part):
            return [unique]
        if rejected:
            for index, cause in rejected.items():
                if cause.reason == "ALREADY_EXISTS" and "offset" in cause.metadata:
                    batch.store([index], int(cause.metadata["offset"]), duplicate=True)
                else:
                    batch.fail([index], cause)
            return [[index for index in part if index not in rejected]]
        if error.reason == "BATCH_TOO_LARGE" and len(part) > 1:
            self.batch_bytes = min(self.batch_bytes, int(error.metadata.get("limit", self.batch_bytes)))
            return [part[: len(part) // 2], part[len(part) // 2 :]]
        raise error


def _without_repeats(batch: Batch, part: Sequence[int]) -> list[int]:
    first: dict[str, int] = {}
    for index in part:
        if (message_id := batch.records[index].message_id) and first.setdefault(message_id, index) != index:
            batch.repeats[index] = first[message_id]
    return [index for index in part if index not in batch.repeats]
