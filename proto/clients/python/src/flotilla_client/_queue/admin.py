"""The policy, depth and lag of groups. Runs on the I/O thread."""

from collections.abc import Mapping
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.field_mask_pb2 import FieldMask

from .. import _check
from .._errors import InvalidArgumentError, NotFoundError, UnavailableError
from .._net import status
from .._net.retry import Backoff
from .._options import QueueGroupOptions
from .._proto import groups_pb2
from .._proto import queue_pb2 as pb
from .._runtime import log
from .._session import Session
from .._types import QueueDepth, QueueGroup, TopicPartition
from .leases import LEASE_MAX

# On the wire, 0 means no jitter instead of the default.
_DEFAULT_JITTER = 0.2
_ORDERS = {"none": pb.QueuePolicy.ORDER_NONE, "key": pb.QueuePolicy.ORDER_KEY}
_STATES = ("available", "acquired", "delayed", "blocked", "archiving", "in_transaction")


async def configure(session: Session, topics: list[str], name: str, options: QueueGroupOptions) -> QueueGroup:
    _check.keywords(options, QueueGroupOptions)
    group = groups_pb2.Group(group_id=_check.group(name), group_type=groups_pb2.GROUP_TYPE_QUEUE, topics=topics)
    try:
        group.queue_policy.CopyFrom(_as_queue(await _get(session, name)).queue_policy)
    except NotFoundError:
        group.queue_policy.backoff.jitter = _DEFAULT_JITTER
    _apply(group.queue_policy, options)
    mask = FieldMask(paths=["queue_policy"])
    if "filter" in options:
        mask.paths.append("filter")
        if expression := _check.optional_text("filter", options["filter"]):
            group.filter.expression = expression
    group.priority_by = _check.optional_text("priority_by", options.get("priority_by")) or ""
    group.fair_by = _check.optional_text("fair_by", options.get("fair_by")) or ""
    if (limit := options.get("max_in_flight_per_tenant")) is not None:
        group.max_in_flight_per_tenant = _check.integer("max_in_flight_per_tenant", limit, 1, 10_000)
    mask.paths.extend(field for field in ("priority_by", "fair_by", "max_in_flight_per_tenant") if field in options)
    _add_settings(group, mask, options.get("settings", {}))
    request = groups_pb2.UpdateGroupRequest(group=group, update_mask=mask)
    updated = await session.transport.call_any("Groups/UpdateGroup", request, groups_pb2.Group)
    for warning in updated.warnings:
        log.warning("%s", warning.message)
    return _from_wire(updated)


async def describe(session: Session, name: str) -> QueueGroup:
    return _from_wire(_as_queue(await _get(session, name)))


async def depth(session: Session, topic: str, group: str) -> QueueDepth:
    """The node would count all records as available for a group that does not exist."""
    _check.name("topic", topic)
    _as_queue(await _get(session, group))
    return await count_jobs(session, topic, group)


async def count_jobs(session: Session, topic: str, group: str) -> QueueDepth:
    request = pb.StatsRequest(group_id=group, topic=topic)
    await session.routes.lookup(topic)
    backoff = Backoff(f"read the depth of group {group}", session.transport.settings.timeout)
    while True:
        partitions = (await session.transport.call_any("Queue/Stats", request, pb.StatsResponse)).partitions
        if not (failed := next((one for one in partitions if one.HasField("error")), None)):
            ages = [_seconds(one.oldest_age) for one in partitions if one.HasField("oldest_age")]
            counts = {state: sum(getattr(one, state) for one in partitions) for state in _STATES}
            return QueueDepth(**counts, oldest_age=max(ages, default=None))
        await backoff.retry(status.from_message(failed.error))


async def lag(session: Session, group: str) -> dict[TopicPartition, int]:
    backoff = Backoff(f"read the lag of group {group}", session.transport.settings.timeout)
    while True:
        lags = {TopicPartition(one.topic, one.partition): one.lag for one in (await _get(session, group)).positions}
        if not (unknown := next((source for source, records in lags.items() if records < 0), None)):
            return lags
        await backoff.wait(UnavailableError(f"the leader of {unknown} is unavailable", action="RETRY"))


async def _get(session: Session, name: str) -> groups_pb2.Group:
    request = groups_pb2.GetGroupRequest(group_id=_check.group(name))
    return await session.transport.call_any("Groups/GetGroup", request, groups_pb2.Group)


def _as_queue(group: groups_pb2.Group) -> groups_pb2.Group:
    if group.group_type != groups_pb2.GROUP_TYPE_QUEUE:
        message = f"group {group.group_id} is a consumer group, expected a queue group; use another name"
        raise InvalidArgumentError(message, reason="GROUP_TYPE_MISMATCH")
    return group


def _apply(policy: pb.QueuePolicy, options: Mapping[str, Any]) -> None:
    backoff, week = policy.backoff, 7 * _check.DAY
    durations = {
        "lease": (policy.lease_duration, 0.1, LEASE_MAX),
        "backoff": (backoff.initial, 0, week),
        "backoff_max": (backoff.max, 0, week),
    }
    for option, value in options.items():
        match option:
            case "lease" | "backoff" | "backoff_max":
                field, low, high = durations[option]
                field.FromMilliseconds(round(1000 * _check.seconds(option, value, low, high)))
            case "max_deliveries":
                policy.max_deliveries = _check.integer(option, value, 1, 1000)
            case "max_in_flight":
                policy.max_in_flight = _check.integer(option, value, 1, 10_000)
            case "order":
                policy.order = _ORDERS[_check.choice(option, value, *_ORDERS)]
            case "backoff_multiplier":
                backoff.multiplier = _check.number(option, value, 1, 100)
            case "backoff_jitter":
                backoff.jitter = _check.number(option, value, 0, 1)
            case "dead_letter_topic":
                policy.dead_letter_topic = "" if value is None else _check.name(option, value)
            case "dead_letter_copy_value":
                policy.dead_letter_copy_value = _check.flag(option, value)


def _add_settings(group: groups_pb2.Group, mask: FieldMask, settings: Mapping[str, str | None]) -> None:
    if not isinstance(settings, Mapping):
        raise _check.wrong_type("settings", settings, 'a mapping such as {"hold_retention": "false"}')
    own_arguments = set(mask.paths) - {"queue_policy"}
    for name, value in settings.items():
        if _check.text("the name of a setting", name) not in own_arguments:
            mask.paths.append(f"queue_settings.{name}")
            if value is not None:
                group.queue_settings[name] = _check.text(f"setting {name}", value)


def _from_wire(group: groups_pb2.Group) -> QueueGroup:
    policy = group.queue_policy
    return QueueGroup(
        name=group.group_id,
        topics=list(group.topics),
        lease=_seconds(policy.lease_duration),
        max_deliveries=policy.max_deliveries,
        max_in_flight=policy.max_in_flight,
        order="key" if policy.order == pb.QueuePolicy.ORDER_KEY else "none",
        backoff=_seconds(policy.backoff.initial),
        backoff_max=_seconds(policy.backoff.max),
        backoff_multiplier=policy.backoff.multiplier,
        backoff_jitter=policy.backoff.jitter,
        dead_letter_topic=policy.dead_letter_topic or None,
        dead_letter_copy_value=policy.dead_letter_copy_value or not policy.HasField("dead_letter_copy_value"),
        filter=group.filter.expression or None,
        priority_by=group.priority_by or None,
        fair_by=group.fair_by or None,
        max_in_flight_per_tenant=group.max_in_flight_per_tenant or None,
        settings=dict(group.queue_settings),
    )


def _seconds(duration: Duration) -> float:
    return duration.ToMilliseconds() / 1000
