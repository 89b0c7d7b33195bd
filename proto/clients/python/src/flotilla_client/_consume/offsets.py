"""Resolves positions to offsets. Runs on the I/O thread."""

import asyncio
from collections.abc import Mapping
from datetime import datetime

from .. import _check
from .._errors import FlotillaError
from .._net import status
from .._net.retry import Backoff
from .._proto import log_pb2 as pb
from .._proto.records_pb2 import ISOLATION_LEVEL_READ_COMMITTED, IsolationLevel
from .._session import Session
from .._types import Position, TopicPartition


async def of_topic(session: Session, topic: str, at: Position) -> dict[int, int]:
    _check.position("at", at)
    leaders = await session.routes.lookup(_check.name("topic", topic), fresh=True)
    return await resolve_all(session, topic, dict.fromkeys(range(len(leaders)), at), ISOLATION_LEVEL_READ_COMMITTED)


async def resolve_all(
    session: Session, topic: str, positions: Mapping[int, Position], isolation: IsolationLevel
) -> dict[int, int]:
    calls = (resolve(session, TopicPartition(topic, partition), at, isolation) for partition, at in positions.items())
    return dict(zip(positions, await asyncio.gather(*calls), strict=True))


async def resolve(session: Session, source: TopicPartition, at: Position, isolation: IsolationLevel) -> int:
    if isinstance(at, int):
        return at
    request = pb.ListOffsetsRequest(isolation_level=isolation)
    query = request.queries.add(topic=source.topic, partition=source.partition)
    end = 0
    if isinstance(at, datetime):
        # Query the end first, so that a record that arrives between the two calls is not skipped.
        end = await resolve(session, source, "latest", isolation)
        query.timestamp_ms = max(0, int(at.timestamp() * 1000))
    else:
        setattr(query, at, True)
    backoff = Backoff(f"list the offsets of {source}", session.transport.settings.timeout)
    while True:
        try:
            async with session.routes.leader(source) as leader:
                timeout = backoff.attempt_timeout()
                response = await session.transport.call(
                    leader.endpoint, "Log/ListOffsets", request, pb.ListOffsetsResponse, timeout
                )
                [result] = response.results
                if result.HasField("error"):
                    raise status.from_message(result.error)
                return result.offset if result.offset >= 0 else end
        except FlotillaError as error:
            await backoff.retry(error)
