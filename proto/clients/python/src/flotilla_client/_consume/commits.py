"""Offset commits of a group member. Runs on the I/O thread."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

from .._errors import FencedError, FlotillaError
from .._net import status
from .._net.retry import Backoff
from .._net.transport import Transport
from .._proto import groups_pb2 as pb
from .._runtime import log
from .._types import TopicPartition
from .fetcher import Checkpoint
from .member import Member, Membership, is_same_ownership

_OFFSETS_PER_REQUEST = 10_000


@dataclass(eq=False)
class Progress:
    """How far the application has processed an assigned partition."""

    entry: pb.Assignment.Entry
    processed: Checkpoint
    # None if the outcome of the last commit is unknown.
    committed: Checkpoint | None
    # Whether on_revoke has completed.
    is_revoked: bool = False


class Committer:
    def __init__(self, transport: Transport, member: Member) -> None:
        self._transport = transport
        self._member = member
        self._number = 0
        self._lock = asyncio.Lock()

    async def commit(self, membership: Membership, partitions: Mapping[TopicPartition, Progress], timeout: float) -> None:
        """Commits the processed positions that have changed."""
        backoff = Backoff(f"commit to group {self._member.group}", timeout)
        items = list(partitions.items())
        while items:
            try:
                async with self._lock:
                    await self._attempt(membership, dict(items[:_OFFSETS_PER_REQUEST]), backoff.attempt_timeout())
                del items[:_OFFSETS_PER_REQUEST]
            except FlotillaError as error:
                if error.action == "REJOIN":
                    self._member.fence(membership, error.message)
                await (backoff.wait if error.action == "REFRESH_MEMBER" else backoff.retry)(error)

    async def try_commit(self, membership: Membership, partitions: Mapping[TopicPartition, Progress], timeout: float) -> None:
        try:
            await self.commit(membership, partitions, timeout)
        except FlotillaError as error:
            log.warning("failed to commit to group %s, so records may be delivered again: %s", self._member.group, error)

    async def _attempt(self, membership: Membership, partitions: dict[TopicPartition, Progress], timeout: float) -> None:
        member, transport = self._member, self._transport
        if membership.has_ended():
            raise FencedError(f"the consumer has lost its partitions in group {member.group}; poll to rejoin", action="REJOIN")
        self._number += 1
        request = pb.CommitOffsetsRequest(
            group_id=member.group, member_id=member.id, member_epoch=membership.epoch, commit_number=self._number
        )
        sent: dict[TopicPartition, Checkpoint] = {}
        errors: list[FlotillaError] = []
        for source, progress in partitions.items():
            position = progress.processed
            if position == progress.committed or not isinstance(position.offset, int):
                continue
            if not is_same_ownership(progress.entry, membership.owned.get(source)):
                errors.append(FencedError(f"{source} was reset or reassigned; poll to continue", reason="STALE_MEMBER_EPOCH"))
                continue
            sent[source], progress.committed = position, None
            request.offsets.add(
                topic=source.topic,
                partition=source.partition,
                topic_id=progress.entry.topic_id,
                committed_offset=position.offset,
                committed_leader_epoch=position.leader_epoch,
            )
        if sent:
            response = await transport.call(
                transport.preferred, "Groups/CommitOffsets", request, pb.CommitOffsetsResponse, timeout
            )
            for failed in response.errors:
                sent.pop(TopicPartition(failed.topic, failed.partition), None)
                errors.append(error := status.from_message(failed.error))
                if error.reason == "UNKNOWN_TOPIC_OR_PARTITION":
                    error.action = "FAIL"  # The topic with this ID was deleted.
            for source, position in sent.items():
                partitions[source].committed = position
        if errors:
            # Permanent errors recur, so they are reported once the other partitions are committed.
            raise min(errors, key=lambda error: error.action == "FAIL")
