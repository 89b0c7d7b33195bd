"""Queues: a topic with a queue group of the same name. The coroutines run on the I/O thread."""

import json
from datetime import UTC
from typing import cast, get_args

from google.protobuf.field_mask_pb2 import FieldMask

from .. import _check, _clock, _topics
from .._errors import InvalidArgumentError, NotFoundError
from .._net import status
from .._options import QueueGroupOptions, QueueOptions, TopicOptions
from .._proto import groups_pb2
from .._proto import queue_pb2 as pb
from .._session import Session
from .._types import Duration, QueueDeletion, QueueOverview, QueueState
from . import admin

_UNTIL_RESUMED_MS = 253_402_300_799_000  # The last second of the year 9999.
_STATES: dict[int, QueueState] = {pb.QueueOverview.State.Value(f"STATE_{name.upper()}"): name for name in get_args(QueueState)}


def encode(job: object) -> bytes:
    try:
        return json.dumps(job, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    except (TypeError, ValueError, RecursionError) as error:
        kind = TypeError if isinstance(error, TypeError) else InvalidArgumentError
        raise kind(f"the job cannot be encoded as JSON: {error}; convert that value, or send bytes with a producer") from None


async def create(session: Session, name: str, options: QueueOptions) -> None:
    _check.keywords(options, QueueOptions)
    settings = cast("TopicOptions", {key: value for key, value in options.items() if key in TopicOptions.__annotations__})
    policy = cast("QueueGroupOptions", {key: value for key, value in options.items() if key not in settings})
    existing = await admin.find(session, name)
    # First, so that an invalid policy creates no topic.
    request = admin.update_request(existing, [name], name, policy)
    await _topics.create(session, name, True, settings)
    if existing:
        admin.warn_of_differences(existing, request.group, policy)
        if name in existing.topics:
            return
        request = admin.update_request(existing, [name], name, {})
    await admin.update(session, request)


async def list_all(session: Session, name: str | None = None) -> list[QueueOverview]:
    request = pb.ListQueuesRequest(group_id=name)
    queues: list[QueueOverview] = []
    while True:
        page = await session.transport.call_any("Queue/ListQueues", request, pb.ListQueuesResponse)
        queues += map(_from_wire, page.queues)
        if not page.next_page_token:
            return queues
        request.page_token = page.next_page_token


async def overview(session: Session, name: str) -> QueueOverview:
    if not (queues := await list_all(session, name)):
        raise NotFoundError(f"queue {name} does not exist; create it first")
    return queues[0]


async def pause(session: Session, name: str, duration: Duration | None) -> None:
    until = _UNTIL_RESUMED_MS if duration is None else round(1000 * (_clock.time() + _check.seconds("duration", duration, 1)))
    await set_paused_until(session, name, until)


async def set_paused_until(session: Session, name: str, until_ms: int | None) -> None:
    await admin.describe(session, name)  # The request would also apply to a consumer group.
    group = groups_pb2.Group(group_id=name)
    if until_ms is not None:
        group.paused_until.FromMilliseconds(until_ms)
    await admin.update(session, groups_pb2.UpdateGroupRequest(group=group, update_mask=FieldMask(paths=["paused_until"])))


async def purge(session: Session, name: str) -> None:
    await admin.describe(session, name)  # The request would also apply to a consumer group.
    request = groups_pb2.SeekGroupRequest(group_id=name, latest=True)
    # A retry could skip jobs that were sent after the purge.
    response = await session.transport.call_any("Groups/SeekGroup", request, groups_pb2.SeekGroupResponse, idempotent=False)
    if response.errors:
        error = status.from_message(response.errors[0].error)
        error.message = f"{len(response.errors)} partition(s) of queue {name} were not purged: {error.message}"
        raise error


async def delete(session: Session, name: str, force: bool, missing_ok: bool) -> QueueDeletion:
    request = pb.DeleteQueueRequest(group_id=name, force=_check.flag("force", force))
    _check.flag("missing_ok", missing_ok)
    try:
        response = await session.transport.call_any("Queue/DeleteQueue", request, pb.DeleteQueueResponse, idempotent=False)
    except NotFoundError:
        if not missing_ok:
            raise
        response = pb.DeleteQueueResponse()
    for topic in response.deleted_topics:
        session.routes.forget(topic)
    return QueueDeletion(deleted_topics=list(response.deleted_topics), kept_topics=dict(response.kept_topics))


def _from_wire(wire: pb.QueueOverview) -> QueueOverview:
    return QueueOverview(
        name=wire.group_id,
        topics=list(wire.topics),
        state=_STATES.get(wire.state, "unspecified"),
        depth=wire.depth,
        waiting=wire.waiting,
        delayed=wire.delayed,
        running=wire.running,
        retrying=wire.retrying,
        dead=wire.dead,
        workers=wire.workers,
        oldest_age=wire.oldest_age.ToMilliseconds() / 1000 if wire.HasField("oldest_age") else None,
        completed_per_minute=wire.completed_per_minute,
        failed_per_minute=wire.failed_per_minute,
        consecutive_failures=wire.consecutive_failures,
        last_error=wire.last_error or None,
        paused_until=wire.paused_until.ToDatetime(UTC) if wire.HasField("paused_until") else None,
        partial=wire.partial,
    )
