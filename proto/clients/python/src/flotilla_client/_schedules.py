"""Recurring schedules. Runs on the I/O thread."""

from datetime import UTC

from . import _changes, _check
from ._options import ScheduleOptions
from ._produce.record import header_pairs
from ._proto import schedules_pb2 as pb
from ._proto.changes_pb2 import ChangeRequest
from ._session import Session
from ._types import Changed, Confirm, Data, Schedule


async def create(session: Session, name: str, topic: str, value: Data | None, options: ScheduleOptions) -> Schedule:
    _check.keywords(options, ScheduleOptions)
    key, partition = options.get("key"), options.get("partition")
    schedule = pb.Schedule(
        name=_check.name("name", name),
        topic=_check.name("topic", topic),
        partition=None if partition is None else _check.integer("partition", partition, 0, 9999),
        cron=_check.optional_text("cron", options.get("cron")),
        zone=_check.optional_text("zone", options.get("zone")),
        key=None if key is None else _check.data("key", key),
        value=None if value is None else _check.data("value", value),
    )
    if "every" in options:
        schedule.every.FromMilliseconds(round(1000 * _check.seconds("every", options["every"], 1, 366 * _check.DAY)))
    for header, content in header_pairs(options.get("headers", ())):
        schedule.headers.add(key=header, value=content)
    if (expire_after := options.get("expire_after")) is not None:
        schedule.expire_after.FromMilliseconds(round(1000 * _check.seconds("expire_after", expire_after, 1, 366 * _check.DAY)))
    dry_run, replace = (_check.flag(option, options.get(option, False)) for option in ("dry_run", "replace"))
    request = pb.CreateScheduleRequest(schedule=schedule, validate_only=dry_run, replace=replace)
    return _from_wire(
        await session.transport.call_any("Queue/CreateSchedule", request, pb.Schedule, idempotent=dry_run or replace)
    )


async def list_all(session: Session, topic: str | None) -> list[Schedule]:
    request = pb.ListSchedulesRequest(topic=None if topic is None else _check.name("topic", topic))
    schedules: list[Schedule] = []
    while True:
        page = await session.transport.call_any("Queue/ListSchedules", request, pb.ListSchedulesResponse)
        schedules += map(_from_wire, page.schedules)
        if not page.next_page_token:
            return schedules
        request.page_token = page.next_page_token


async def set_paused(session: Session, name: str, paused: bool) -> Schedule:
    request = pb.PauseScheduleRequest(name=_check.name("name", name), paused=paused)
    return _from_wire(await session.transport.call_any("Queue/PauseSchedule", request, pb.Schedule))


async def run(session: Session, name: str) -> tuple[int, int]:
    request = pb.RunScheduleRequest(name=_check.name("name", name))
    sent = await session.transport.call_any("Queue/RunSchedule", request, pb.RunScheduleResponse, idempotent=False)
    return sent.partition, sent.offset


async def delete(session: Session, name: str, dry_run: bool, confirm: Confirm) -> Changed:
    request = ChangeRequest(delete_schedule=pb.DeleteScheduleRequest(name=_check.name("name", name)))
    _, effects = await _changes.send(session, request, dry_run, confirm, idempotent=False)
    return Changed(effects=effects)


def _from_wire(wire: pb.Schedule) -> Schedule:
    return Schedule(
        name=wire.name,
        topic=wire.topic,
        partition=wire.partition,
        cron=wire.cron or None,
        zone=wire.zone or None,
        every=wire.every.ToMilliseconds() / 1000 or None,
        key=wire.key if wire.HasField("key") else None,
        value=wire.value if wire.HasField("value") else None,
        headers=[(header.key, header.value) for header in wire.headers],
        creator=wire.creator,
        paused=wire.paused,
        next_times=[time.ToDatetime(UTC) for time in wire.next_times],
        last_run=wire.last_run.ToDatetime(UTC) if wire.HasField("last_run") else None,
        last_error=wire.last_error or None,
        expire_after=wire.expire_after.ToMilliseconds() / 1000 or None,
    )
