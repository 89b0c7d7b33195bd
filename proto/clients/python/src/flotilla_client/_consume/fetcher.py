"""Fetches consecutive responses from one partition. Runs on the I/O thread."""

import asyncio
from typing import NamedTuple

from .. import _check, _clock
from .._errors import FlotillaError, NotFoundError, OffsetOutOfRangeError
from .._net import status
from .._net.retry import ATTEMPT_TIMEOUT, Backoff
from .._net.routes import Leader
from .._options import FetchOptions
from .._proto import errors_pb2, groups_pb2, records_pb2
from .._proto import log_pb2 as pb
from .._runtime import log
from .._session import Session
from .._types import Position, TopicPartition
from . import offsets

_MAX_WAIT = 5
# After a follower has failed, the rack is not sent for this long. The leader may reach a follower that this client cannot.
_FOLLOWER_BACKOFF = 30
_REDIRECTS = ("NOT_LEADER", "FENCED_LEADER_EPOCH", "LEADER_NOT_AVAILABLE")


class Checkpoint(NamedTuple):
    """The next offset to read, with what identifies the log that it refers to."""

    offset: Position
    leader_epoch: int | None = None
    topic_id: str = ""
    # Whether the group's committed offset, if any, replaces this one once no transaction can change it.
    is_provisional: bool = False


class FetchSettings:
    def __init__(self, options: FetchOptions, group: str | None) -> None:
        self.group = group
        self.filter = _check.optional_text("filter", options.get("filter"))
        self.rack = _check.optional_text("rack", options.get("rack"))
        self.out_of_range = options.get("out_of_range", "fail")
        _check.choice("out_of_range", self.out_of_range, "fail", "earliest", "latest")
        levels = {
            "read_committed": records_pb2.ISOLATION_LEVEL_READ_COMMITTED,
            "read_uncommitted": records_pb2.ISOLATION_LEVEL_READ_UNCOMMITTED,
        }
        self.isolation = levels[_check.choice("isolation", options.get("isolation", "read_committed"), *levels)]


class Fetcher:
    def __init__(self, session: Session, settings: FetchSettings, source: TopicPartition, start: Checkpoint) -> None:
        self.next = start
        self._session = session
        self._settings = settings
        self._source = source
        self._throttle = 0.0
        self._follower: errors_pb2.Leader | None = None
        self._omit_rack_until = 0.0

    async def fetch(self, max_bytes: int) -> tuple[int, pb.FetchedPartition]:
        """Returns the fetch offset and the response, and advances `next`. Retries transient errors indefinitely."""
        backoff = Backoff(f"fetch from {self._source}")
        while True:
            await asyncio.sleep(self._throttle)
            try:
                if self.next.is_provisional:
                    self.next = await self._committed()
                offset = await offsets.resolve(self._session, self._source, self.next.offset, self._settings.isolation)
                self.next = self.next._replace(offset=offset)
                async with self._session.routes.leader(self._source) as leader:
                    return offset, await self._attempt(leader, offset, max_bytes)
            except OffsetOutOfRangeError as error:
                self._reset(error)
            except NotFoundError as error:
                # The coordinator revokes the partitions of a deleted topic.
                await (backoff.wait if self._settings.group else backoff.retry)(error)
            except FlotillaError as error:
                await backoff.retry(error)

    async def _committed(self) -> Checkpoint:
        request = groups_pb2.FetchOffsetsRequest(group_id=self._settings.group, require_stable=True)
        request.partitions.add(topic=self._source.topic, partition=self._source.partition)
        response = await self._session.transport.call_any("Groups/FetchOffsets", request, groups_pb2.FetchOffsetsResponse)
        if response.errors:
            raise status.from_message(response.errors[0].error)
        for found in response.offsets:
            epoch = found.committed_leader_epoch if found.HasField("committed_leader_epoch") else None
            return Checkpoint(found.committed_offset, epoch, self.next.topic_id)
        return self.next._replace(is_provisional=False)

    async def _attempt(self, leader: Leader, offset: int, max_bytes: int) -> pb.FetchedPartition:
        source, settings = self._source, self._settings
        if self.next.topic_id not in ("", leader.topic_id):
            kind = NotFoundError if settings.group else OffsetOutOfRangeError
            raise kind(f"topic {source.topic} was deleted and recreated", metadata={"new_topic_id": leader.topic_id})
        partition = pb.FetchPartition(
            topic=source.topic,
            partition=source.partition,
            topic_id=leader.topic_id,
            fetch_offset=offset,
            current_leader_epoch=leader.epoch,
            last_fetched_epoch=self.next.leader_epoch,
            max_bytes=max_bytes,
        )
        request = pb.FetchRequest(
            partitions=[partition],
            min_bytes=1,
            max_wait_ms=1000 * _MAX_WAIT,
            isolation_level=settings.isolation,
            filter=pb.Filter(expression=settings.filter) if settings.filter else None,
            sparse=True,
        )
        fetched = await self._follow_redirects(leader, request)
        if fetched.HasField("diverging_offset"):
            message = f"a forced recovery has lost the records of {source} from offset {fetched.diverging_offset}"
            raise OffsetOutOfRangeError(message, metadata={"diverging_offset": str(fetched.diverging_offset)})
        if fetched.HasField("error"):
            raise status.from_message(fetched.error)
        epoch = fetched.leader_epoch if fetched.HasField("leader_epoch") else None
        self.next = Checkpoint(fetched.next_offset, epoch, leader.topic_id)
        return fetched

    async def _follow_redirects(self, leader: Leader, request: pb.FetchRequest) -> pb.FetchedPartition:
        """Fetches from the follower that the leader has named. Errors come only from the leader."""
        while True:
            request.rack_id = (self._settings.rack or "") if _clock.monotonic() >= self._omit_rack_until else ""
            if self._follower is None or self._follower.leader_epoch != leader.epoch:
                fetched = await self._call(leader.endpoint, request)
                if not fetched.HasField("preferred_read_replica"):
                    return fetched
                self._follower = fetched.preferred_read_replica
            try:
                fetched = await self._call(self._follower.endpoint, request)
                if not fetched.HasField("error"):
                    return fetched
                is_redirect = status.from_message(fetched.error).reason in _REDIRECTS
            except FlotillaError as error:
                log.debug("%s; %s continues at the leader", error.message, self._source)
                is_redirect = False
            self._follower = None
            if not is_redirect:
                self._omit_rack_until = _clock.monotonic() + _FOLLOWER_BACKOFF

    async def _call(self, endpoint: str, request: pb.FetchRequest) -> pb.FetchedPartition:
        call = self._session.transport.call
        response = await call(endpoint, "Log/Fetch", request, pb.FetchResponse, _MAX_WAIT + ATTEMPT_TIMEOUT)
        self._throttle = response.throttle_time_ms / 1000
        [fetched] = response.partitions
        return fetched

    def _reset(self, error: OffsetOutOfRangeError) -> None:
        policy = self._settings.out_of_range
        if policy == "fail":
            error.metadata |= {"topic": self._source.topic, "partition": str(self._source.partition)}
            error.message += f"; seek in {self._source}, or set out_of_range to 'earliest' or 'latest'"
            raise error
        if "new_topic_id" in error.metadata:
            self.next = Checkpoint("earliest")
        else:
            diverging = error.metadata.get("diverging_offset")
            self.next = Checkpoint(int(diverging) if diverging else policy, None, self.next.topic_id)
        offset = self.next.offset
        position = f"the {offset} offset" if isinstance(offset, str) else f"offset {offset}"
        log.warning("%s; %s continues at %s", error.message, self._source, position)
