"""Offset commits of a group member. Runs on the I/O thread."""

import asyncio
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from .._errors import FencedError, FlotillaError
from .._net import status
from .._net.retry import Backoff
from .._net.transport import Transport
from .._produce.outcomes import CommitBarrier
from .._proto import groups_pb2 as pb
from .._proto.transactions_pb2 import AddToTransactionRequest, AddToTransactionResponse, TransactionContext
from .._runtime import log
from .._session import CLOSE_TIMEOUT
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
    # The latest processed position whose results are stored, and the number of the commit that has waited for them.
    committable: Checkpoint | None = None
    committable_number: int = 0


Partitions = Mapping[TopicPartition, Progress]


class Committer:
    def __init__(self, transport: Transport, member: Member, barrier: CommitBarrier) -> None:
        self._transport = transport
        self._barrier = barrier
        self._waits = 0
        self._member = member
        self._number = 0
        self._lock = asyncio.Lock()

    async def commit(self, membership: Membership, partitions: Partitions, timeout: float) -> None:
        """Commits for the application, which receives any failure of a send that it has not seen."""

        def check() -> bool:
            self._barrier.report()
            return True

        await self._await_results(partitions, timeout, check)
        await self._store(membership, partitions, timeout)

    async def commit_on_close(self, membership: Membership, partitions: Partitions, wait: float | None) -> None:
        def check() -> bool:
            if error := self._barrier.unseen():
                raise error.with_traceback(None)
            return self._has_no_failure()

        if await self._await_results(partitions, wait, check):
            await self._store(membership, partitions, CLOSE_TIMEOUT)

    async def try_commit(self, membership: Membership, partitions: Partitions, wait: float | None) -> None:
        """Commits while the consumer is running, and logs any failure."""

        def check() -> bool:
            if self._member.polled_at == math.inf:  # A poll can wait indefinitely.
                self._barrier.confirm()
            return self._has_no_failure()

        try:
            if await self._await_results(partitions, wait, check):
                await self._store(membership, partitions, CLOSE_TIMEOUT)
        except FlotillaError as error:
            log.warning("failed to commit to group %s, so records may be delivered again: %s", self._member.group, error)

    async def add_to(self, transaction: TransactionContext, membership: Membership, partitions: Partitions) -> None:
        await self._store(membership, partitions, self._transport.settings.timeout, transaction)

    def _has_no_failure(self) -> bool:
        if batch := self._barrier.unhandled():
            message = "not committing to group %s until the application handles the failure of a record for %s: %s"
            log.warning(message, self._member.group, batch.target, batch.error(0))
        return not batch

    async def _await_results(self, partitions: Partitions, timeout: float | None, check: Callable[[], bool]) -> bool:
        """Makes the processed positions committable once the records sent so far are stored, if `check` then passes."""
        number = self._waits = self._waits + 1
        positions = {progress: progress.processed for progress in partitions.values()}
        if any(position != progress.committed for progress, position in positions.items()):
            await self._barrier.wait(timeout)
            if not check():
                return False
        for progress, position in positions.items():
            if number > progress.committable_number:
                progress.committable, progress.committable_number = position, number
        return True

    async def _store(
        self, membership: Membership, partitions: Partitions, timeout: float, transaction: TransactionContext | None = None
    ) -> None:
        """Commits the committable positions that have changed."""
        backoff = Backoff(f"commit to group {self._member.group}", timeout)
        items = list(partitions.items())
        while items:
            try:
                async with self._lock:
                    await self._attempt(membership, dict(items[:_OFFSETS_PER_REQUEST]), backoff.attempt_timeout(), transaction)
                del items[:_OFFSETS_PER_REQUEST]
            except FlotillaError as error:
                if error.action == "REJOIN":
                    self._member.fence(membership, error.message)
                await (backoff.wait if error.action == "REFRESH_MEMBER" else backoff.retry)(error)

    async def _attempt(
        self,
        membership: Membership,
        partitions: dict[TopicPartition, Progress],
        timeout: float,
        transaction: TransactionContext | None,
    ) -> None:
        member = self._member
        if membership.has_ended():
            message = f"the consumer has lost its partitions in group {member.group}; uncommitted records are delivered again"
            raise FencedError(message, action="REJOIN")
        self._number += 1
        request = pb.CommitOffsetsRequest(
            group_id=member.group, member_id=member.id, member_epoch=membership.epoch, commit_number=self._number
        )
        sent: dict[TopicPartition, Checkpoint] = {}
        errors: list[FlotillaError] = []
        for source, progress in partitions.items():
            position = progress.committable
            if (
                not position
                or position == progress.committed
                or position.is_provisional
                or not isinstance(position.offset, int)
            ):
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
            response = await self._send(request, timeout, transaction)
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

    async def _send(
        self, request: pb.CommitOffsetsRequest, timeout: float, transaction: TransactionContext | None
    ) -> pb.CommitOffsetsResponse | AddToTransactionResponse:
        call, endpoint = self._transport.call, self._transport.preferred
        if not transaction:
            return await call(endpoint, "Groups/CommitOffsets", request, pb.CommitOffsetsResponse, timeout)
        request.commit_number = 0  # The producer's epoch fences delayed requests.
        addition = AddToTransactionRequest(transaction=transaction, offsets=request)
        return await call(endpoint, "Transactions/AddToTransaction", addition, AddToTransactionResponse, timeout)
