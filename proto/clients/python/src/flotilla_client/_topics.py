"""Topic administration. Runs on the I/O thread."""

import asyncio
import math
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from google.protobuf.field_mask_pb2 import FieldMask

from . import _changes, _check
from ._errors import AlreadyExistsError, FlotillaError, NotFoundError
from ._options import TopicOptions
from ._proto import admin_pb2 as pb
from ._proto.changes_pb2 import ChangeRequest
from ._runtime import log
from ._session import Session
from ._types import Changed, Cleanup, Confirm, Effect, Topic

# The other options are fields of the topic's configuration.
_PATHS = {"partitions": "partition_count", "replication_factor": "replication_factor", "labels": "labels"}
_CLEANUPS: dict[Cleanup, pb.TopicConfig.Cleanup] = {
    "delete": pb.TopicConfig.CLEANUP_DELETE,
    "compact": pb.TopicConfig.CLEANUP_COMPACT,
    "compact+delete": pb.TopicConfig.CLEANUP_COMPACT_DELETE,
}
_CLEANUP_NAMES = {number: name for name, number in _CLEANUPS.items()}
_USAGE_TIMEOUT = 2
# For older nodes, which omit the settings that have their defaults.
_DEFAULT_RETENTION = 7 * _check.DAY
_DEFAULT_MAX_BATCH_BYTES = 1 << 20
# Whether an existing value that is not the requested one would lose, repeat or reorder records. The other settings are
# tuning, which operators change while applications restart.
_IS_UNSAFE: dict[str, Callable[[Any, Any], bool]] = {
    **dict.fromkeys(("cleanup", "filter"), lambda _actual, _wanted: True),
    **dict.fromkeys(("retention", "retention_bytes"), lambda actual, wanted: (actual or math.inf) < (wanted or math.inf)),
    **dict.fromkeys(("settings.hold_retention", "settings.dead_letters"), lambda actual, _wanted: actual == "false"),
    "settings.unique": lambda actual, wanted: "true" in (actual, wanted),
    "dedup_window": lambda actual, wanted: wanted is None or (actual or 0) < wanted,
    "order": lambda _actual, wanted: wanted == "key",
}


async def create(session: Session, name: str, exist_ok: bool, options: TopicOptions) -> Topic:
    request = pb.CreateTopicRequest(topic=to_wire(name, options))
    _check.flag("exist_ok", exist_ok)
    try:
        created = await session.transport.call_any("Admin/CreateTopic", request, pb.Topic, idempotent=exist_ok)
    except AlreadyExistsError:
        if not exist_ok:
            raise
        return await compare(session, name, options)
    session.routes.forget(name)
    _log_warnings(created.warnings)
    return _from_wire(created)


async def compare(session: Session, name: str, options: TopicOptions) -> Topic:
    """Returns an existing topic, and reports the given settings that it does not have."""
    existing, requested = await describe(session, name), _from_wire(to_wire(name, options))
    values = {option: (getattr(existing, option), getattr(requested, option)) for option in options}
    report_differences(f"topic {name}", values, "update_topic")
    return existing


async def describe(session: Session, name: str) -> Topic:
    request = pb.GetTopicRequest(topic=_check.name("topic", name))
    return _from_wire(await session.transport.call_any("Admin/GetTopic", request, pb.Topic))


async def list_all(session: Session) -> list[Topic]:
    request = pb.ListTopicsRequest()
    topics: list[Topic] = []
    while True:
        page = await session.transport.call_any("Admin/ListTopics", request, pb.ListTopicsResponse)
        topics += map(_from_wire, page.topics)
        if not page.next_page_token:
            return topics
        request.page_token = page.next_page_token


async def update(session: Session, name: str, options: TopicOptions, dry_run: bool, confirm: Confirm) -> Topic:
    if not options:
        raise TypeError("update_topic requires at least one setting, such as partitions=6")
    mask = FieldMask(paths=[_PATHS.get(option, f"config.{option}") for option in options])
    request = ChangeRequest(update_topic=pb.UpdateTopicRequest(topic=to_wire(name, options), update_mask=mask))
    response, effects = await _changes.send(session, request, dry_run, confirm)
    _log_warnings(response.topic.warnings)
    topic = replace(_from_wire(response.topic), effects=effects)
    if name in session.routes.topics and not dry_run:
        await session.routes.lookup(name, topic.partitions - 1)
    return topic


async def delete(session: Session, name: str, missing_ok: bool, dry_run: bool, confirm: Confirm) -> Changed:
    request = ChangeRequest(delete_topic=pb.DeleteTopicRequest(topic=_check.name("topic", name)))
    _check.flag("missing_ok", missing_ok)
    effects: list[Effect] = []
    try:
        # A retry could delete a topic that another client has recreated.
        _, effects = await _changes.send(session, request, dry_run, confirm, idempotent=False)
    except NotFoundError:
        if not missing_ok:
            raise
    if not dry_run:
        session.routes.forget(name)
    return Changed(effects=effects)


async def check_usage(session: Session, name: str, expression: str | None = None, delay_ms: int | None = None) -> None:
    """Logs the node's warnings about a filter, or about records with a delivery or expiry time. Never fails."""
    if not expression and delay_ms is None:
        return
    request = pb.CheckTopicUsageRequest(topic=name, filter=expression)
    if delay_ms is not None:
        request.deliver_after.FromMilliseconds(delay_ms)
    with suppress(FlotillaError, TimeoutError):
        async with asyncio.timeout(_USAGE_TIMEOUT):
            _log_warnings(await session.transport.call_any("Admin/CheckTopicUsage", request, pb.Warnings))


def report_differences(what: str, values: Mapping[str, tuple[object, object]], remedy: str) -> None:
    """Raises if a difference is unsafe, and otherwise warns. `values` has each existing and requested value."""
    differing = {name: pair for name, pair in values.items() if pair[0] != pair[1]}
    if not differing:
        return
    differences = ", ".join(f"{name} is {actual!r} instead of {wanted!r}" for name, (actual, wanted) in differing.items())
    message = f"{what} already exists and was not changed: {differences}; use {remedy}"
    if any(name in _IS_UNSAFE and _IS_UNSAFE[name](*pair) for name, pair in differing.items()):
        raise AlreadyExistsError(message) from None
    log.warning("%s", message)


def _log_warnings(warnings: pb.Warnings) -> None:
    for message in warnings.messages:
        log.warning("%s", message)


def to_wire(name: str, options: TopicOptions) -> pb.Topic:
    _check.keywords(options, TopicOptions)
    labels = options.get("labels", {})
    if not isinstance(labels, Mapping) or not all(isinstance(text, str) for label in labels.items() for text in label):
        raise _check.wrong_type("labels", labels, "a mapping from strings to strings")
    topic = pb.Topic(topic=_check.name("topic", name), labels=labels)
    config = topic.config
    if "partitions" in options:
        topic.partition_count = _check.integer("partitions", options["partitions"], 1, 10_000)
    if "replication_factor" in options:
        topic.replication_factor = _check.integer("replication_factor", options["replication_factor"], 1, 7)
    if "retention" in options:
        retention = options["retention"]
        seconds = -1 if retention is None else _check.seconds("retention", retention, 1, 36_500 * _check.DAY)
        config.retention.FromMilliseconds(round(1000 * seconds))
    if "retention_bytes" in options:
        size = options["retention_bytes"]
        config.retention_bytes = -1 if size is None else _check.integer("retention_bytes", size, 1024)
    if "max_batch_bytes" in options:
        config.max_batch_bytes = _check.integer("max_batch_bytes", options["max_batch_bytes"], 1024, 64 << 20)
    if "cleanup" in options:
        _check.choice("cleanup", options["cleanup"], *_CLEANUPS)
        config.cleanup = _CLEANUPS[options["cleanup"]]
    if "dedup_window" in options:
        window = options["dedup_window"]
        seconds = 0 if window is None else _check.seconds("dedup_window", window, 1, 7 * _check.DAY)
        config.dedup_window.FromMilliseconds(round(1000 * seconds))
    return topic


def _from_wire(topic: pb.Topic) -> Topic:
    config = topic.effective_config if topic.HasField("effective_config") else topic.config
    retention = config.retention.ToMilliseconds() / 1000 if config.HasField("retention") else float(_DEFAULT_RETENTION)
    return Topic(
        name=topic.topic,
        id=topic.topic_id,
        partitions=topic.partition_count,
        replication_factor=topic.replication_factor,
        retention=retention if retention > 0 and config.cleanup != config.CLEANUP_COMPACT else None,
        retention_bytes=max(0, config.retention_bytes) or None,
        max_batch_bytes=config.max_batch_bytes or _DEFAULT_MAX_BATCH_BYTES,
        dedup_window=config.dedup_window.ToMilliseconds() / 1000 or None,
        labels=dict(topic.labels),
        cleanup=_CLEANUP_NAMES.get(config.cleanup, "delete"),
    )
