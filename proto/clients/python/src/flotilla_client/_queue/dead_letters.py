"""Lists, replays and purges dead letters. Runs on the I/O thread."""

from collections.abc import Iterable
from datetime import UTC

from .. import _check, _codec
from .._errors import FlotillaError, UnavailableError
from .._net.retry import Backoff
from .._proto import queue_pb2 as pb
from .._session import Session
from .._types import DeadLetter, Record, TopicPartition
from .stream import send

Selection = Iterable[DeadLetter] | None
_Request = pb.ReplayDeadLettersRequest | pb.PurgeDeadLettersRequest

_PAGE_SIZE = 500
_OFFSETS_PER_REQUEST = 1000
_CAUSES = {number: name.removeprefix("CAUSE_") for name, number in pb.DeadLetter.Cause.items()}


async def list_all(
    session: Session, topic: str, group: str | None, expression: str | None, limit: int | None
) -> list[DeadLetter]:
    request = pb.ListDeadLettersRequest(
        group_id=_check.queue_group(group, [topic]),
        topic=_check.name("topic", topic),
        filter=_check.optional_text("filter", expression),
    )
    limit = _check.INT64_MAX if limit is None else _check.integer("limit", limit, 1)
    await session.routes.lookup(topic)
    letters: list[DeadLetter] = []
    while True:
        request.page_size = min(_PAGE_SIZE, limit - len(letters))
        page = await session.transport.call_any("Queue/ListDeadLetters", request, pb.ListDeadLettersResponse)
        letters += map(_from_wire, page.dead_letters)
        if not page.next_page_token or len(letters) >= limit:
            return letters[:limit]
        request.page_token = page.next_page_token


async def replay(
    session: Session,
    topic: str,
    group: str | None,
    letters: Selection,
    expression: str | None,
    republish: bool,
    rate: int | None,
) -> int:
    request = pb.ReplayDeadLettersRequest(records_per_second=0 if rate is None else _check.integer("rate", rate, 1, 10**9))
    request.mode = request.MODE_REPUBLISH if _check.flag("republish", republish) else request.MODE_REDELIVER
    return await _apply(session, "Queue/ReplayDeadLetters", request, topic, group, letters, expression)


async def purge(session: Session, topic: str, group: str | None, letters: Selection, expression: str | None) -> int:
    return await _apply(session, "Queue/PurgeDeadLetters", pb.PurgeDeadLettersRequest(), topic, group, letters, expression)


def snapshot(letters: Selection) -> Selection:
    """Runs in the application's thread, because iterating can run its code."""
    if letters is not None and not isinstance(letters, Iterable):
        raise _check.wrong_type("letters", letters, "a list of DeadLetter objects")
    return None if letters is None else list(letters)


async def _apply(
    session: Session, method: str, request: _Request, topic: str, group: str | None, letters: Selection, expression: str | None
) -> int:
    request.topic, request.group_id = _check.name("topic", topic), _check.queue_group(group, [topic])
    request.filter = _check.optional_text("filter", expression) or ""
    # On the wire, no offsets select all dead letters, so an empty list must send no request.
    parts: list[list[int]] = [[]]
    if letters is not None:
        if expression:
            raise _check.invalid("filter", expression, "None, because letters is set")
        offsets = sorted({_stored_offset(letter, topic, request.group_id) for letter in letters})
        parts = [offsets[start : start + _OFFSETS_PER_REQUEST] for start in range(0, len(offsets), _OFFSETS_PER_REQUEST)]
    await session.routes.lookup(topic)
    total = pb.DeadLetterProgress()
    for part in parts:
        request.stored_offsets[:] = part
        progress = await _run(session, method, request)
        total.done += progress.done
        total.failed += progress.failed
        total.failures.extend(progress.failures)
    if total.failed:
        causes = "; ".join(dict.fromkeys(failure.cause for failure in total.failures))
        message = f"{total.failed} dead letter(s) failed and {total.done} succeeded: {causes}"
        raise FlotillaError(message, metadata={"done": str(total.done), "failed": str(total.failed)})
    return total.done


def _stored_offset(letter: DeadLetter, topic: str, group: str) -> int:
    if not isinstance(letter, DeadLetter):
        raise _check.wrong_type("an item of letters", letter, "a DeadLetter from list_dead_letters")
    if (letter.record.topic, letter.group) != (topic, group):
        raise _check.invalid("the topic and group of a letter", (letter.record.topic, letter.group), repr((topic, group)))
    return letter.stored_offset


async def _run(session: Session, method: str, request: _Request) -> pb.DeadLetterProgress:
    """Retries only while the call has had no effect. It has no deadline, because a rate can make it long."""
    transport = session.transport
    backoff = Backoff(method, transport.settings.timeout)
    while True:
        progress = None
        try:
            async with transport.stream(transport.preferred, method) as call:
                await send(call, request, is_last=True)
                while (message := await call.read()) is not None:
                    if (progress := pb.DeadLetterProgress.FromString(message)).finished:
                        return progress
            raise UnavailableError("the node ended the call before it had finished", action="RETRY", outcome_unknown=True)
        except FlotillaError as error:
            error.outcome_unknown |= progress is not None
            if error.outcome_unknown:
                raise
            await backoff.retry(error)


def _from_wire(wire: pb.DeadLetter) -> DeadLetter:
    source, schema_id = TopicPartition(wire.topic, wire.partition), wire.schema_id if wire.HasField("schema_id") else None
    return DeadLetter(
        record=_codec.convert(Record, wire.record, source, wire.offset, wire.timestamp_ms, schema_id, wire.group_id),
        group=wire.group_id,
        cause=_CAUSES.get(wire.cause, "UNSPECIFIED"),
        reason=wire.reason,
        attempts=wire.delivery_count,
        dead_lettered_at=wire.dead_lettered.ToDatetime(UTC),
        stored_offset=wire.stored_offset,
        stack=wire.stack or None,
    )
