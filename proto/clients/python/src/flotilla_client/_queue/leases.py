"""The leases of one partition, and the settlements that wait to be sent."""

import math
import uuid
from collections import deque
from collections.abc import Callable, Iterable

from .. import _check, _clock, _codec
from .._errors import FencedError, FlotillaError, InvalidArgumentError
from .._modes import Signal
from .._net import status
from .._proto import queue_pb2 as pb
from .._types import Duration, Job, Jobs, TopicPartition

Settlement = pb.SettleRequest.Settlement

ACK = Settlement(outcome=pb.SettleRequest.OUTCOME_ACK)
RELEASE = Settlement(outcome=pb.SettleRequest.OUTCOME_RELEASE)
UNPROCESSED = Settlement(outcome=pb.SettleRequest.OUTCOME_RELEASE, unprocessed=True)
_EXTEND = Settlement(outcome=pb.SettleRequest.OUTCOME_EXTEND)

DEFAULT_LEASE = 30.0
LEASE_MAX = 12 * 3600
_REASON_MAX = 1000
# A dead letter keeps this many bytes of the reason and the stack.
_FAILURE_MAX = 1024
_SETTLE_TIMEOUT = 60
_SETTLEMENTS_PER_REQUEST = 1000


class Lease:
    __slots__ = (
        "attempt",
        "duration",
        "error",
        "extend_at",
        "extended_at",
        "failing_since",
        "has_ended",
        "has_timed_out",
        "id",
        "is_claimed",
        "is_confirmed",
        "is_revoked",
        "job",
        "outcome",
        "priority",
        "received",
        "sent_duration",
        "table",
        "tenant",
    )

    def __init__(self, table: "Leases", job: Job, delivery: pb.Delivery, now: float) -> None:
        self.job = job
        self.attempt = job.attempt
        self.table = table
        self.id = delivery.delivery_id
        self.priority = delivery.priority
        self.tenant = delivery.tenant if delivery.HasField("tenant") else None
        self.received = now
        self.extend_at = now + min(table.group_duration, table.duration) / 3
        self.is_confirmed = not delivery.confirm_start
        self.is_revoked = False
        self.outcome: Settlement | None = None
        self.failing_since = math.inf
        # Overrides the duration of extensions.
        self.duration: float | None = None
        # The duration of the extension in flight, and when the last successful one was sent.
        self.sent_duration = self.extended_at = 0.0
        self.is_claimed = self.has_timed_out = self.has_ended = False
        self.error: FlotillaError | None = None

    def claim(self) -> bool:
        """Takes the right to settle the job. Requires the dispatcher's lock."""
        was_claimed, self.is_claimed = self.is_claimed, True
        return not was_claimed

    def may_start(self) -> bool:
        return self.is_confirmed and not (self.job.lease_lost or self.job.cancel_requested)

    def has_result(self) -> bool:
        return self.has_ended

    def revoke(self) -> None:
        self.is_revoked, self.job._expires = True, 0
        self.table.extended.notify()


class Leases:
    """Any thread can call `settle` and `extend`. The rest runs on the I/O thread."""

    def __init__(
        self, source: TopicPartition, group: str, duration: float | None, report: Callable[[Job, FlotillaError | None], None]
    ) -> None:
        self.source = source
        self.group = group
        self.group_duration = DEFAULT_LEASE
        # From the delivery until the leader has responded to the outcome.
        self.held: dict[bytes, Lease] = {}
        self.outbox: deque[tuple[Lease, Settlement]] = deque()
        # One request is in flight at a time. Outcomes accumulate meanwhile, without waking the I/O thread.
        self.in_flight: list[tuple[Lease, Settlement]] = []
        self.sent_at = 0.0
        self.sendable = Signal()
        self.extended = Signal()
        self._own_duration = duration
        self.report = report
        self._deferred: list[tuple[Lease, Settlement]] = []
        # Identifies this table in the jobs that it has set aside. It changes when their delivery IDs become invalid.
        self._token = uuid.uuid4().hex

    @property
    def duration(self) -> float:
        return self._own_duration or self.group_duration

    def settle(self, lease: Lease, outcome: Settlement) -> None:
        lease.outcome = outcome
        self._post(lease, outcome)

    def extend(self, lease: Lease) -> None:
        lease.extend_at = math.inf
        self._post(lease, _EXTEND)

    def _post(self, lease: Lease, settlement: Settlement) -> None:
        self.outbox.append((lease, settlement))
        if not self.in_flight:
            self.sendable.notify()

    def add(self, deliveries: pb.Deliveries) -> list[Lease]:
        now = _clock.monotonic()
        leases = [Lease(self, self._job(delivery, now), delivery, now) for delivery in deliveries.deliveries]
        self.held.update((lease.id, lease) for lease in leases)
        return leases

    def _job(self, delivery: pb.Delivery, now: float) -> Job:
        schema_id = delivery.schema_id if delivery.HasField("schema_id") else None
        job = _codec.convert(Job, delivery.record, self.source, delivery.offset, delivery.timestamp_ms, schema_id, self.group)
        job.attempt = delivery.delivery_count
        # Delivery.lease_expires is not used, because the node's clock can differ from this one.
        job._expires = now + self.group_duration
        return job

    def next_request(self) -> pb.ReceiveRequest | None:
        request = pb.ReceiveRequest(settle=pb.SettleRequest(group_id=self.group))
        add = request.settle.settlements.add
        self.sent_at = _clock.monotonic()
        for _ in range(min(len(self.outbox), _SETTLEMENTS_PER_REQUEST)):
            lease, settlement = entry = self.outbox.popleft()
            if settlement is _EXTEND and (lease.outcome or lease.is_revoked or lease.has_ended):
                continue
            if lease.id not in self.held:
                self._end(lease, FencedError("the topic was deleted", reason="LEASE_EXPIRED"))
                continue
            self.in_flight.append(entry)
            wire = add(delivery_id=lease.id, outcome=settlement.outcome)
            if settlement is _EXTEND:
                lease.sent_duration = lease.duration or self.duration
                wire.delay.FromMilliseconds(round(1000 * lease.sent_duration))
            elif settlement is not ACK:
                wire.MergeFrom(settlement)
        return request if self.in_flight else None

    def apply(self, response: pb.SettleResponse) -> None:
        for (lease, settlement), result in zip(self.in_flight, response.results, strict=True):
            error = status.from_message(result.error) if result.HasField("error") else None
            if result.cancel_requested:
                lease.job._cancel_requested = True
            if error and (error.retriable or error.outcome_unknown) and self.sent_at < lease.failing_since + _SETTLE_TIMEOUT:
                self._defer(lease, settlement)
            elif settlement is not _EXTEND:
                self._end(lease, error and _interpret(lease, error))
            elif lease.has_ended or lease.has_timed_out:
                continue
            elif error:
                lease.revoke()
            elif not lease.is_revoked:
                lease.job._expires = self.sent_at + lease.sent_duration
                lease.extended_at = self.sent_at
                lease.extend_at, lease.is_confirmed = self.sent_at + lease.sent_duration / 3, True
        self.in_flight = []
        self.extended.notify()
        self.sendable.notify()

    def forget(self, lease: Lease) -> None:
        """Ends a lease that needs no settlement on the stream."""
        self.held.pop(lease.id, None)
        lease.has_ended = True

    def set_aside(self, lease: Lease) -> None:
        """Forgets a lost lease, which may never be settled. Its job keeps what a late acknowledgement needs."""
        if lease.id in self.held:
            lease.job._lost_delivery = self._token, lease.id
        self.forget(lease)

    def restore(self, job: Job) -> Lease | None:
        """Returns a claimed lease for a job that this table has set aside, at most once."""
        if not job._lost_delivery or job._lost_delivery[0] != self._token:
            return None
        lease = Lease(self, job, pb.Delivery(delivery_id=job._lost_delivery[1]), _clock.monotonic())
        job._lost_delivery, lease.is_claimed, lease.is_revoked = None, True, True
        return lease if self.held.setdefault(lease.id, lease) is lease else None

    def disconnect(self) -> None:
        """Schedules the request in flight to be sent again."""
        for entry in self.in_flight:
            self._defer(*entry)
        self.in_flight = []

    def retry_deferred(self) -> None:
        while self._deferred:
            self._post(*self._deferred.pop())

    def abandon(self, cause: str) -> None:
        """Ends all leases without a response from the leader."""
        self._token = uuid.uuid4().hex
        self.disconnect()
        self.retry_deferred()
        while self.outbox:
            lease, settlement = self.outbox.popleft()
            if settlement is not _EXTEND:
                self._end(lease, FencedError(cause, reason="LEASE_EXPIRED", outcome_unknown=lease.failing_since < math.inf))
        while self.held:
            self.held.popitem()[1].revoke()

    def _defer(self, lease: Lease, settlement: Settlement) -> None:
        if settlement is not _EXTEND:
            lease.failing_since = min(lease.failing_since, self.sent_at)
        self._deferred.append((lease, settlement))

    def _end(self, lease: Lease, error: FlotillaError | None) -> None:
        lease.error = error
        self.forget(lease)
        self.extended.notify()
        if lease.outcome is not UNPROCESSED:
            self.report(lease.job, error)


def failure(outcome: pb.SettleRequest.Outcome, reason: str, delay: float | None = None, stack: str = "") -> Settlement:
    if not isinstance(reason, str):
        raise _check.wrong_type("reason", reason, "a string")
    reason = _truncate(reason, _REASON_MAX)
    settlement = Settlement(outcome=outcome, reason=reason, stack=_truncate(stack, _FAILURE_MAX - len(reason.encode())))
    if delay is not None:
        settlement.delay.FromMilliseconds(round(1000 * delay))
    return settlement


def _truncate(text: str, size: int) -> str:
    return text.encode(errors="replace")[:size].decode(errors="ignore")


def retry(reason: str, delay: Duration | None) -> Settlement:
    seconds = None if delay is None else _check.seconds("delay", delay, 0, 7 * _check.DAY)
    return failure(pb.SettleRequest.OUTCOME_RETRY, reason, seconds)


def release(delay: Duration | None) -> Settlement:
    return RELEASE if delay is None else failure(RELEASE.outcome, "", _check.seconds("delay", delay, 0, 7 * _check.DAY))


def reject(reason: str) -> Settlement:
    return failure(pb.SettleRequest.OUTCOME_REJECT, reason)


def job_list(jobs: Jobs) -> list[Job]:
    """Returns each job once."""
    listed = list(jobs) if isinstance(jobs, Iterable) else [jobs]
    if not all(isinstance(job, Job) for job in listed):
        raise _check.wrong_type("jobs", jobs, "a Job or a list of them")
    return list({id(job): job for job in listed}.values())


def describe(job: Job) -> str:
    return f"job {job.address}"


def not_held(job: Job) -> FlotillaError:
    if job.lease_lost:
        return FencedError(f"the lease of {describe(job)} has ended", reason="LEASE_EXPIRED")
    return InvalidArgumentError(f"{describe(job)} is already settled, is a copy, or is from another receiver or client")


def _interpret(lease: Lease, error: FlotillaError) -> FlotillaError | None:
    """A retried settlement also fails if its first attempt took effect."""
    applied = error.metadata.get("applied")
    if applied is None and lease.failing_since < math.inf:
        is_ruled_out = lease.outcome is ACK and isinstance(error, FencedError) and error.metadata.get("state") != "SETTLED"
        error.outcome_unknown = not is_ruled_out
    return None if applied == "true" else error
