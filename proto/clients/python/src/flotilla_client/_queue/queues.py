"""Queues: a topic with a queue group of the same name. The coroutines run on the I/O thread."""

import json
from contextlib import suppress
from datetime import UTC
from typing import cast, get_args

from google.protobuf.field_mask_pb2 import FieldMask

from .. import _changes, _check, _clock, _topics
from .._errors import AlreadyExistsError, InvalidArgumentError, NotFoundError
from .._net import status
from .._options import QueueOptions, TopicOptions
from .._proto import groups_pb2
from .._proto import queue_pb2 as pb
from .._proto.changes_pb2 import ChangeRequest
from .._session import Session
from .._types import Changed, Confirm, Duration, QueueDeletion, QueueOverview, QueueState
from . import admin

_UNTIL_RESUMED_MS = 253_402_300_799_000  # The last second of the year 9999.
_STATES: dict[int, QueueState] = {pb.QueueOverview.State.Value(f"STATE_{name.upper()}"): name for name in get_args(QueueState)}


def encode(job: object) -> bytes:
    try:
        return json.dumps(job, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    except (TypeError, ValueError, RecursionError) as error:
        kind = TypeError if isinstance(error, TypeError) else InvalidArgumentError
        raise kind(f"the job cannot be encoded as JSON: {error}; convert that value, or send bytes with a producer") from None


async def create(session: Session, name: str, options: QueueOptions, dry_run: bool, confirm: Confirm) -> Changed:
    _check.keywords(options, QueueOptions)
    settings = cast("TopicOptions", {key: value for key, value in options.items() if key in TopicOptions.__annotations__})
    policy = {key: value for key, value in options.items() if key not in settings}
    creation = ChangeRequest.CreateQueue(queue=admin.to_wire(name, [], policy), topic=_topics.to_wire(name, settings))
    try:
        effects = (await admin.send(session, ChangeRequest(create_queue=creation), dry_run, confirm)).effects
        if not dry_run:
            session.routes.forget(name)
    except AlreadyExistsError:
        effects = []
        await admin.compare(session, creation.queue, policy)
    if settings:
        # There may be no such topic after a dry run, or if the queue reads others.
        with suppress(NotFoundError):
            await _topics.compare(session, name, settings)
    return Changed(effects=effects)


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
    request = groups_pb2.UpdateGroupRequest(group=group, update_mask=FieldMask(paths=["paused_until"]))
    await session.transport.call_any("Groups/UpdateGroup", request, groups_pb2.Group)


async def purge(session: Session, name: str, dry_run: bool, confirm: Confirm) -> Changed:
    # A retry could skip jobs that were sent after the purge.
    response, effects = await _changes.send(session, ChangeRequest(purge_queue=name), dry_run, confirm, idempotent=False)
    if errors := response.seeked.errors:
        error = status.from_message(errors[0].error)
        error.message = f"{len(errors)} partition(s) of queue {name} were not purged: {error.message}"
        raise error
    return Changed(effects=effects)


async def delete(session: Session, name: str, force: bool, missing_ok: bool, dry_run: bool, confirm: Confirm) -> QueueDeletion:
    request = ChangeRequest(delete_queue=pb.DeleteQueueRequest(group_id=name, force=_check.flag("force", force)))
    _check.flag("missing_ok", missing_ok)
    try:
        response, effects = await _changes.send(session, request, dry_run, confirm, idempotent=False)
    except NotFoundError:
        if not missing_ok:
            raise
        return QueueDeletion(deleted_topics=[], kept_topics={}, effects=[])
    deleted = response.deleted_queue
    if not dry_run:
        for topic in deleted.deleted_topics:
            session.routes.forget(topic)
    return QueueDeletion(deleted_topics=list(deleted.deleted_topics), kept_topics=dict(deleted.kept_topics), effects=effects)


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
