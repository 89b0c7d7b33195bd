"""Gets, lists, retries, cancels and reschedules jobs. The coroutines run on the I/O thread."""

import re
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import get_args

from .. import _check
from .._errors import InvalidArgumentError, UnsupportedError
from .._proto import queue_pb2 as pb
from .._session import Session
from .._types import Cancellation, Data, DeadLetter, Duration, JobPosition, JobState, JobStatus, Receipt, Record, Rescheduling

_POSITIONS_MAX = 10_000
_ADDRESS = re.compile(r"([^/]+)/([0-9]{1,19})@([0-9]{1,19})")
_STATES: dict[int, JobState] = {pb.Job.State.Value(f"STATE_{name.upper()}"): name for name in get_args(JobState)}
_CANCEL_COUNTS = ("cancelled", "leased", "pending_commit", "replayed", "archiving")


def select(
    topic: str,
    key: Data | None,
    message_id: str | None,
    expression: str | None,
    positions: Iterable[JobPosition] | None,
    *,
    is_required: bool = True,
) -> pb.JobSelector | None:
    """Runs on the caller's thread, because `positions` may be a generator.

    Returns None for an empty list of positions, because an empty selector matches all jobs.
    """
    given = sum(one is not None for one in (key, message_id, expression, positions))
    if given > 1 or (is_required and not given):
        amount = "exactly" if is_required else "at most"
        raise InvalidArgumentError(f"pass {amount} one of key, message_id, filter and positions")
    selector = pb.JobSelector(
        key=None if key is None else _check.data("key", key), message_id=_check.optional_text("message_id", message_id)
    )
    if expression is not None:
        selector.filter.expression = _check.text("filter", expression)
    if positions is None:
        return selector
    if isinstance(positions, str) or not isinstance(positions, Iterable):
        raise _check.wrong_type("positions", positions, "a list of addresses, of receipts or of (partition, offset)")
    selector.positions.extend(_position(topic, position) for position in positions)
    return selector if _check.integer("the number of positions", len(selector.positions), 0, _POSITIONS_MAX) else None


async def get(session: Session, topic: str, group: str | None, position: JobPosition) -> JobStatus:
    wire = _position(topic, position)
    request = pb.GetJobRequest(
        group_id=_check.queue_group(group, [topic]),
        topic=_check.name("topic", topic),
        partition=wire.partition,
        offset=wire.offset,
    )
    await session.routes.lookup(topic)
    return _from_wire(await session.transport.call_any("Queue/GetJob", request, pb.Job))


async def retry(session: Session, topic: str, group: str | None, position: JobPosition) -> JobState:
    wire = _position(topic, position)
    request = pb.RetryJobRequest(
        group_id=_check.queue_group(group, [topic]),
        topic=_check.name("topic", topic),
        partition=wire.partition,
        offset=wire.offset,
    )
    await session.routes.lookup(topic)
    response = await session.transport.call_any("Queue/RetryJob", request, pb.RetryJobResponse, idempotent=False)
    return _STATES.get(response.previous_state, "unspecified")


class Pages:
    def __init__(
        self, topic: str, group: str | None, selector: pb.JobSelector | None, states: Iterable[JobState] | None, page_size: int
    ) -> None:
        if states is not None and (isinstance(states, str) or not isinstance(states, Iterable)):
            raise _check.wrong_type("states", states, 'a list such as ["waiting", "running"]')
        names = [name for number, name in _STATES.items() if number]
        self._request = pb.ListJobsRequest(
            group_id=_check.queue_group(group, [topic]),
            topic=_check.name("topic", topic),
            selector=selector if selector and selector.ListFields() else None,
            states=[f"STATE_{_check.choice('a state', state, *names).upper()}" for state in states or ()],
            page_size=_check.integer("page_size", page_size, 1, 1000),
        )
        self.has_more = selector is not None and (states is None or bool(self._request.states))

    async def next(self, session: Session) -> list[JobStatus]:
        await session.routes.lookup(self._request.topic)
        page = await session.transport.call_any("Queue/ListJobs", self._request, pb.ListJobsResponse)
        self._request.page_token, self.has_more = page.next_page_token, bool(page.next_page_token)
        return [_from_wire(job) for job in page.jobs]


async def cancel(
    session: Session, topic: str, group: str | None, selector: pb.JobSelector | None, revoke_leases: bool, dry_run: bool
) -> Cancellation:
    request = pb.CancelRequest(
        topic=_check.name("topic", topic),
        group_id=_check.queue_group(group, [topic]),
        revoke_leases=_check.flag("revoke_leases", revoke_leases),
        validate_only=_check.flag("dry_run", dry_run),
        **{field.name: value for field, value in (selector.ListFields() if selector else ())},
    )
    totals = dict.fromkeys(_CANCEL_COUNTS, 0)
    has_more = covers_leased = selector is not None
    while has_more:
        page = await session.transport.call_any("Queue/Cancel", request, pb.CancelResponse)
        totals = {name: total + getattr(page, name) for name, total in totals.items()}
        covers_leased &= page.covers_leased
        request.page_token, has_more = page.next_page_token, bool(page.next_page_token)
    if revoke_leases and totals["leased"]:
        effect = "" if dry_run else "the request took effect, but "
        raise UnsupportedError(f"{effect}the node ignored revoke_leases; upgrade the cluster to feature level 17")
    return Cancellation(**totals, covers_leased=covers_leased)


async def reschedule(
    session: Session,
    topic: str,
    group: str | None,
    selector: pb.JobSelector | None,
    due: datetime | None,
    delay: Duration | None,
    revoke_leases: bool,
    dry_run: bool,
) -> Rescheduling:
    request = pb.RescheduleRequest(
        topic=_check.name("topic", topic),
        group_id=_check.queue_group(group, [topic]),
        selector=selector,
        revoke_leases=_check.flag("revoke_leases", revoke_leases),
        validate_only=_check.flag("dry_run", dry_run),
    )
    if (due is None) == (delay is None):
        raise InvalidArgumentError("pass exactly one of due and delay")
    if due is None:
        request.delay.FromMilliseconds(round(1000 * _check.seconds("delay", delay, 0, 366 * _check.DAY)))
    else:
        request.due.FromMilliseconds(round(1000 * _check.aware_datetime("due", due).timestamp()))
    await session.routes.lookup(topic)
    rescheduled, leased, has_more = 0, 0, selector is not None
    while has_more:
        page = await session.transport.call_any("Queue/Reschedule", request, pb.RescheduleResponse)
        rescheduled, leased = rescheduled + page.rescheduled, leased + page.leased
        request.page_token, has_more = page.next_page_token, bool(page.next_page_token)
    return Rescheduling(rescheduled=rescheduled, leased=leased)


def _position(topic: str, position: JobPosition) -> pb.CancelRequest.Position:
    if isinstance(position, str):
        if not (match := _ADDRESS.fullmatch(position)) or match[1] != topic:
            raise _check.invalid("the address", position, f"{topic}/PARTITION@OFFSET, such as '{topic}/0@3'")
        position = int(match[2]), int(match[3])
    elif isinstance(position, Receipt | Record | JobStatus | DeadLetter):
        job = position.record if isinstance(position, DeadLetter) else position
        position = job.partition, job.offset
    try:
        partition, offset = position
    except (TypeError, ValueError):
        raise _check.wrong_type("position", position, "a receipt, a job, an address or (partition, offset)") from None
    return pb.CancelRequest.Position(
        partition=_check.integer("partition", partition, 0, 9999), offset=_check.integer("offset", offset, 0)
    )


def _from_wire(wire: pb.Job) -> JobStatus:
    return JobStatus(
        topic=wire.topic,
        partition=wire.partition,
        offset=wire.offset,
        state=_STATES.get(wire.state, "unspecified"),
        attempts=wire.attempts,
        last_error=wire.last_error or None,
        stack=wire.stack or None,
        worker=wire.worker or None,
        due=wire.due.ToDatetime(UTC) if wire.HasField("due") else None,
        lease_expires=wire.lease_expires.ToDatetime(UTC) if wire.HasField("lease_expires") else None,
        cancel_requested=wire.cancel_requested,
        key=wire.key if wire.HasField("key") else None,
        message_id=wire.message_id or None,
        trace_id=wire.trace_id or None,
        enqueued=wire.enqueued.ToDatetime(UTC) if wire.HasField("enqueued") else None,
    )
