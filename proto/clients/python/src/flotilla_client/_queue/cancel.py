"""Cancels jobs that no worker holds. Runs on the I/O thread."""

from collections.abc import Iterable
from dataclasses import fields

from .. import _check
from .._errors import InvalidArgumentError
from .._proto import queue_pb2 as pb
from .._session import Session
from .._types import Cancellation, Data, Receipt


def selection(
    key: Data | None, expression: str | None, positions: Iterable[Receipt | tuple[int, int]] | None
) -> pb.CancelRequest:
    """Runs on the caller's thread, because `positions` may be a generator."""
    if [key, expression, positions].count(None) != 2:
        raise InvalidArgumentError("pass exactly one of key, filter and positions")
    request = pb.CancelRequest(key=None if key is None else _check.data("key", key))
    if expression is not None:
        request.filter.expression = _check.text("filter", expression)
    for position in positions or ():
        partition, offset = (position.partition, position.offset) if isinstance(position, Receipt) else position
        request.positions.add(
            partition=_check.integer("partition", partition, 0, 9999), offset=_check.integer("offset", offset, 0)
        )
    return request


async def cancel(session: Session, topic: str, group: str, request: pb.CancelRequest, dry_run: bool) -> Cancellation:
    request.topic, request.group_id = _check.name("topic", topic), _check.group(group)
    request.validate_only = _check.flag("dry_run", dry_run)
    totals = {field.name: 0 for field in fields(Cancellation)}
    has_more = request.HasField("key") or request.HasField("filter") or bool(request.positions)
    while has_more:
        page = await session.transport.call_any("Queue/Cancel", request, pb.CancelResponse)
        totals = {name: total + getattr(page, name) for name, total in totals.items()}
        request.page_token, has_more = page.next_page_token, bool(page.next_page_token)
    return Cancellation(**totals)
