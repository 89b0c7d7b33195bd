"""The policy, depth and lag of groups. Runs on the I/O thread."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from google.protobuf.duration_pb2 import Duration

from .. import _changes, _check, _topics
from .._errors import AlreadyExistsError, InvalidArgumentError, NotFoundError, UnavailableError
from .._net import status
from .._net.retry import Backoff
from .._options import QueueGroupOptions
from .._proto import groups_pb2
from .._proto import queue_pb2 as pb
from .._proto.changes_pb2 import ChangeRequest, QueueChange
from .._runtime import log
from .._session import Session
from .._types import Confirm, QueueDepth, QueueGroup, Rate, TopicPartition
from .leases import LEASE_MAX

_ORDERS = {"none": pb.QueuePolicy.ORDER_NONE, "key": pb.QueuePolicy.ORDER_KEY}
_POLICY_FIELDS = {
    "lease": "lease_duration",
    "backoff": "backoff.initial",
    **{f"backoff_{name}": f"backoff.{name}" for name in ("max", "multiplier", "jitter")},
    **{name: name for name in ("max_deliveries", "max_in_flight", "order", "dead_letter_topic", "dead_letter_copy_value")},
}
_STATES = ("available", "acquired", "delayed", "blocked", "archiving", "in_transaction")


async def configure(
    session: Session, topics: list[str], name: str | None, options: QueueGroupOptions, dry_run: bool, confirm: Confirm
) -> QueueGroup:
    _check.keywords(options, QueueGroupOptions)
    change = to_wire(_check.queue_group(name, topics), topics, options)
    with suppress(NotFoundError):
        return await send(session, ChangeRequest(update_queue=change), dry_run, confirm)
    with suppress(AlreadyExistsError):
        return await send(session, ChangeRequest(create_queue={"queue": change}), dry_run, confirm)
    # Another client has created the group in the meantime.
    return await send(session, ChangeRequest(update_queue=change), dry_run, confirm)


def to_wire(name: str, topics: list[str], options: Mapping[str, Any]) -> QueueChange:
    change = QueueChange(group_id=name, topics=topics, settings=_named_settings(options.get("settings", {})))
    _apply(change.policy, options)
    for option, value in options.items():
        if option in _POLICY_FIELDS:
            change.policy_fields.append(_POLICY_FIELDS[option])
        elif option != "settings":
            change.settings["canary" if option == "canary_percent" else option] = _setting_text(option, value)
    return change


async def send(session: Session, request: ChangeRequest, dry_run: bool, confirm: Confirm) -> QueueGroup:
    response, effects = await _changes.send(session, request, dry_run, confirm)
    for warning in response.queue.warnings:
        log.warning("%s", warning.message)
    return replace(_from_wire(response.queue), effects=effects)


async def describe(session: Session, name: str) -> QueueGroup:
    return _from_wire(_as_queue(await _get(session, name)))


async def compare(session: Session, change: QueueChange, options: Mapping[str, Any]) -> None:
    """Reports the given settings that an existing group does not have."""
    actual = await describe(session, change.group_id)
    policy = _from_wire(groups_pb2.Group(queue_policy=change.policy))
    wanted = {option: getattr(policy, option) if option in _POLICY_FIELDS else value for option, value in options.items()}
    if rate := options.get("max_rate"):
        wanted["max_rate"] = _rate(rate)
    if actual.filter and options.get("filter") not in (None, "", actual.filter):
        # Only a node knows the canonical form of a filter.
        request = ChangeRequest(update_queue=to_wire(actual.name, [], {"filter": options["filter"]}))
        response, _ = await _changes.send(session, request, True, False)
        wanted["filter"] = _from_wire(response.queue).filter
    elif "filter" in options:
        wanted["filter"] = options["filter"] or None
    values = {option: (getattr(actual, option), value) for option, value in wanted.items() if option != "settings"}
    for name, value in options.get("settings", {}).items():
        if _option_of(name) not in options:
            values[f"settings.{name}"] = actual.settings.get(name), value
    if actual.name not in actual.topics:
        values["topics"] = actual.topics, [actual.name]
    _topics.report_differences(f"queue {actual.name}", values, "configure_queue_group")


async def depth(session: Session, topic: str | None, group: str | None) -> QueueDepth:
    """The node would count all records as available for a group that does not exist."""
    if group is None:
        topic, group = None, topic
    if group is None:
        raise TypeError("queue_depth requires the name of a queue or of a queue group")
    if topic is not None:
        _check.name("topic", topic)
    _as_queue(await _get(session, group))
    return await count_jobs(session, topic, group)


async def count_jobs(session: Session, topic: str | None, group: str) -> QueueDepth:
    request = pb.StatsRequest(group_id=group, topic=topic)
    if topic:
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


def _named_settings(settings: Mapping[str, str | None]) -> dict[str, str]:
    if not isinstance(settings, Mapping):
        raise _check.wrong_type("settings", settings, 'a mapping such as {"hold_retention": "false"}')
    return {
        _check.text("the name of a setting", name): _check.optional_text(f"setting {name}", value) or ""
        for name, value in settings.items()
    }


def _setting_text(option: str, value: object) -> str:
    """An empty text restores the default."""
    if value is None:
        return ""
    match option:
        case "max_rate":
            records, period = _rate(value)
            return f"{records}/{round(1000 * period)}ms"
        case "canary_percent":
            return f"{_check.number(option, value, 0, 100)}%"
        case "max_in_flight_per_tenant":
            return str(_check.integer(option, value, 1, 10_000))
    return _check.text(option, value)


def _rate(value: object) -> Rate:
    if not isinstance(value, tuple | list) or len(value) != 2:
        raise _check.wrong_type("max_rate", value, "(records, period), such as (100, 60) for 100 in 60 seconds")
    records = _check.integer("the records of max_rate", value[0], 1, 10**9)
    return Rate(records, round(_check.seconds("the period of max_rate", value[1], high=_check.DAY), 3))


def _option_of(setting: str) -> str:
    return "canary_percent" if setting == "canary" else setting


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
        max_rate=Rate(group.max_rate.records, _seconds(group.max_rate.period)) if group.HasField("max_rate") else None,
        canary_percent=group.canary_percent if group.HasField("canary_percent") else None,
        settings=dict(group.queue_settings),
    )


def _seconds(duration: Duration) -> float:
    return duration.ToMilliseconds() / 1000
