"""The group consumer. It applies assignments inside `poll`, so a partition never moves while its records are in use."""

import asyncio
import math
from collections.abc import Iterable, Mapping
from contextvars import ContextVar

from .. import _check, _clock, _runtime, _topics
from .._errors import FencedError, FlotillaError, NotFoundError, UnavailableError
from .._modes import IO
from .._net import routes
from .._options import ConsumerOptions
from .._produce.outcomes import CommitBarrier
from .._proto.groups_pb2 import Assignment
from .._proto.transactions_pb2 import TransactionContext
from .._runtime import log
from .._session import CLOSE_TIMEOUT, Session, flush_timeout
from .._types import Position, Record, TopicPartition
from .commits import Committer, Progress
from .fetcher import Checkpoint, FetchSettings
from .member import Member, entries, is_same_ownership
from .poller import Poller

# The consumer that has invoked the current callback, and the partitions that it is revoking.
_CALLBACK: ContextVar[tuple[object, Iterable[Progress]]] = ContextVar("flotilla_callback", default=(None, ()))


class ConsumerCore(Poller):
    kind = "consumer"

    def __init__(self, session: Session, topics: str | Iterable[str], group: str, options: ConsumerOptions) -> None:
        _check.keywords(options, ConsumerOptions)
        super().__init__(session, FetchSettings(options, _check.group(group)))
        self._topics = _check.topics(topics)
        self._start = options.get("start", "earliest")
        _check.choice("start", self._start, "earliest", "latest")
        self.is_transactional = _check.flag("transactional", options.get("transactional", False))
        self._auto_commit = _check.flag("auto_commit", options.get("auto_commit", not self.is_transactional))
        if self.is_transactional and self._auto_commit:
            raise _check.invalid("auto_commit", True, "False, because transactions commit the offsets")
        self._interval = _check.seconds("auto_commit_interval", options.get("auto_commit_interval", 5), 0.01)
        self._callbacks = {
            "on_assign": options.get("on_assign"),
            "on_revoke": options.get("on_revoke"),
            "on_lost": options.get("on_lost"),
        }
        for name, callback in self._callbacks.items():
            if callback is not None:
                session.mode.check_callback(name, callback, "partitions")
        self._member = Member(session.transport, group, self._topics, options, self._buffer.changed)
        self._barrier = CommitBarrier(session.outcomes, self._topics)
        self._committer = Committer(session.transport, self._member, self._barrier)
        self._has_started = self._is_closing = self._has_left = False
        # The exception that was propagating when closing started.
        self._close_cause: BaseException | None = None
        # The number of polls that have returned records, and whether the application has committed.
        self._polls, self._has_committed = 0, False
        # What the application has seen, which can be behind the member.
        self._membership = self._member.current
        self._applied: Assignment | None = None
        self._owned: dict[TopicPartition, Progress] = {}
        # The first record of each partition that was returned since the last transaction.
        self._uncommitted: dict[TopicPartition, Checkpoint] = {}
        # Whether such a partition was revoked or reset, so that its records will be delivered again.
        self._is_torn = False
        session.resources.add(self)

    def assignment(self) -> list[TopicPartition]:
        return sorted(self._owned)

    async def commit(self, offsets: Mapping[TopicPartition, int] | None) -> None:
        self.check()
        self.session.check_not_interrupted()
        self._has_committed = True
        if offsets is None:
            # A callback of `close` cannot know whether the last records were processed.
            if _CALLBACK.get()[0] is not self or not self._is_closing:
                self._mark_processed()
            partitions = self._owned.copy()
            for source, progress in partitions.items():
                progress.processed = self._buffer.cursors[source].processed
        else:
            partitions = self._with_offsets(offsets)
        await self.session.call(self._committer.commit, self._membership, partitions, self.session.transport.settings.timeout)
        if offsets is None:
            self._uncommitted.clear()

    def transaction_offsets(self) -> dict[TopicPartition, Progress]:
        """Returns the positions that follow the records of the current transaction."""
        self.check()
        if self._is_torn:
            message = f"group {self._member.group} has reassigned or reset a partition with records of this transaction"
            raise FencedError(f"{message}; poll to continue", reason="FENCED_MEMBER_EPOCH")
        offsets = {}
        for source, progress in self._owned.copy().items():
            position = self._buffer.cursors[source].position
            is_resolved = isinstance(position.offset, int) and not position.is_provisional
            if is_resolved and (position != progress.committed or source in self._uncommitted):
                offsets[source] = Progress(progress.entry, position, None, committable=position)
        return offsets

    async def add_offsets(self, transaction: TransactionContext, offsets: dict[TopicPartition, Progress]) -> None:
        await self._committer.add_to(transaction, self._membership, offsets)

    def end_transaction(self, is_committed: bool | None) -> None:
        """Rewinds to the transaction's first records unless it is committed. None means that the outcome is unknown."""
        for source, progress in self._owned.items():
            if is_committed:
                progress.committed = self._buffer.cursors[source].position
            elif first := self._uncommitted.get(source):
                self._buffer.seek(source, first._replace(is_provisional=is_committed is None))
                progress.committed = None
        self._uncommitted, self._is_torn = {}, False

    async def seek(self, source: TopicPartition, to: Position) -> None:
        if not isinstance(source, tuple):
            raise _check.wrong_type("partition", source, "a TopicPartition")
        source = TopicPartition(*source)
        offset = await self._resolve(source, to)
        progress = self._owned[source]
        progress.processed = Checkpoint(offset, None, progress.entry.topic_id)
        self._buffer.seek(source, progress.processed)

    def _with_offsets(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, Progress]:
        if not isinstance(offsets, Mapping):
            raise _check.wrong_type("offsets", offsets, "a mapping from TopicPartition to the next offset to read")
        if self._auto_commit:
            raise _check.invalid("auto_commit", True, "False, because automatic commits would overwrite explicit offsets")
        partitions = {}
        for source, offset in offsets.items():
            self._check_assigned(source)
            position = self._buffer.cursors[source].position._replace(offset=_check.integer("offset", offset, 0))
            self._owned[source].committed = None
            partitions[TopicPartition(*source)] = Progress(self._owned[source].entry, position, None)
        return partitions

    async def _poll(self, timeout: float | None, limit: int) -> list[Record]:
        self.check()
        member = self._member
        if member.polled_at == math.inf:
            raise RuntimeError("the consumer is already in a poll; create one consumer for each thread or task")
        self._mark_processed()
        try:
            member.polled_at = math.inf
            member.polling.notify()
            if records := await super()._poll(timeout, limit):
                self._polls += 1
                if self.is_transactional:
                    self._note_uncommitted(records)
            return records
        finally:
            member.polled_at = _clock.monotonic()

    def _note_uncommitted(self, records: list[Record]) -> None:
        for record in records:
            if (source := TopicPartition(record.topic, record.partition)) not in self._uncommitted:
                self._uncommitted[source] = Checkpoint(record.offset, None, self._buffer.cursors[source].position.topic_id)

    def _tear(self, source: TopicPartition) -> None:
        if self._uncommitted.pop(source, None):
            self._is_torn = True

    def _mark_processed(self) -> None:
        self._barrier.confirm()
        advanced = self._buffer.advanced
        for source, cursor in advanced.copy().items():
            advanced.pop(source, None)
            cursor.processed = cursor.position
            if self._auto_commit and (progress := self._owned.get(source)):
                progress.processed = cursor.processed

    def _must_rebalance(self) -> bool:
        if self._is_closing:
            return False
        if self._membership.has_ended():
            return bool(self._owned) or self._membership is not self._member.current
        return self._membership.assignment is not self._applied

    async def _rebalance(self) -> None:
        """If this is interrupted or a callback raises, the next poll continues it."""
        if self._membership.has_ended():
            lost = self._drop(self.assignment())
            self._membership, self._applied = self._member.current, None
            await self._notify("on_lost", lost)
            return
        assignment = self._membership.assignment
        assert assignment is not None
        assigned = entries(assignment)
        if revoked := [source for source, progress in self._owned.items() if progress.is_revoked or source not in assigned]:
            await self._revoke(sorted(revoked))
            return
        if (expression := assignment.filter.expression or None) != self._buffer.settings.filter:
            self._buffer.settings.filter = expression
            for source, cursor in list(self._buffer.cursors.items()):
                self._buffer.seek(source, cursor.position)
        added = sorted(assigned.keys() - self._owned.keys())
        for source, entry in assigned.items():
            if source not in self._owned or not is_same_ownership(self._owned[source].entry, entry):
                self._add(source, entry)
        _runtime.post(self._member.acknowledge, assignment)
        try:
            await self._notify("on_assign", added)
        except BaseException:
            self._drop(added)  # The callback may not have completed its seeks.
            raise
        self._applied = assignment

    def _add(self, source: TopicPartition, entry: Assignment.Entry) -> None:
        start = Checkpoint(
            entry.committed_offset if entry.HasField("committed_offset") else self._start,
            entry.committed_leader_epoch if entry.HasField("committed_leader_epoch") else None,
            entry.topic_id,
            self.is_transactional,
        )
        self._tear(source)
        self._buffer.seek(source, start)
        self._owned[source] = Progress(entry, start, start)

    async def _revoke(self, sources: list[TopicPartition]) -> None:
        partitions = {source: self._owned[source] for source in sources}
        try:
            await self._notify("on_revoke", [source for source in sources if not partitions[source].is_revoked])
            for progress in partitions.values():
                progress.is_revoked = True
            if self._auto_commit and not self._has_left:
                commit = self._committer.commit_on_close if self._is_closing else self._committer.try_commit
                wait = flush_timeout(self._close_cause) if self._is_closing else CLOSE_TIMEOUT
                await self.session.call(commit, self._membership, partitions, wait)
        except Exception:
            self._drop(sources)
            raise
        self._drop(sources)

    def _drop(self, sources: list[TopicPartition]) -> list[TopicPartition]:
        for source in sources:
            self._tear(source)
            self._buffer.remove(source)
            self._owned.pop(source, None)
        return sources

    async def _notify(self, name: str, sources: list[TopicPartition]) -> None:
        if sources and (callback := self._callbacks[name]):
            revoking = [self._owned[source] for source in sources] if name == "on_revoke" else []
            with _runtime.bound(_CALLBACK, (self, revoking)):
                await self.session.mode.resolve(callback(list(sources)))

    def _warn_if_no_progress(self) -> None:
        """A program that polls once and exits would receive the same records on every run."""
        if self._auto_commit and self._polls == 1 and self._buffer.advanced and not self._has_committed:
            message = "group %s will deliver the records of the only poll again; call commit() after processing them"
            log.warning(message, self._member.group)

    async def _close(self, cause: BaseException | None) -> None:
        invoker, revoking = _CALLBACK.get()
        if invoker is self:
            # This call completes the callback's revocation, because the client may be disconnected afterwards.
            for progress in revoking:
                progress.is_revoked = True
        elif self._is_closing:
            return
        if not self._is_closing:
            self._is_closing, self._close_cause = True, cause
            self._warn_if_no_progress()
        try:
            if self._membership.has_ended() or self._failure:
                await self._notify("on_lost", self._drop(self.assignment()))
            else:
                await self._revoke(self.assignment())
        finally:
            if not self._has_left:
                self._has_left = True
                self._barrier.close()
                await super()._close(cause)
                await self.session.call(self._member.leave, self._member.current.epoch)

    # The remaining methods run on the I/O thread.

    async def _open(self) -> None:
        for topic in self._topics:
            await self.session.routes.lookup(topic)
        if not self._has_started:
            await _topics.check_usage(self.session, self._topics[0], self._buffer.settings.filter)
            self._has_started = True
            self._tasks.spawn(self._member.run())
            self._tasks.spawn(self._report_deleted_topics())
            if self._auto_commit:
                self._tasks.spawn(self._run_auto_commit())
        member, timeout = self._member, self.session.transport.settings.timeout
        if not await IO.until(self._buffer.changed, lambda: member.current.epoch or self._failure or self.closed, timeout):
            cause = member.last_error.message if member.last_error else "no response"
            message = f"could not join group {member.group} within the client's timeout of {timeout} s: {cause}"
            raise UnavailableError(message, action="RETRY") from member.last_error
        if self._failure:
            raise self._failure

    async def _report_deleted_topics(self) -> None:
        """The group only revokes their partitions, which looks like any other rebalance."""
        deleted: set[str] = set()
        while True:
            await asyncio.sleep(routes.REFRESH_INTERVAL)
            for topic in self._topics:
                try:
                    await self.session.routes.lookup(topic)
                    deleted.discard(topic)
                except FlotillaError as error:
                    if isinstance(error, NotFoundError) and topic not in deleted:
                        deleted.add(topic)
                        log.warning("topic %s was deleted; group %s resumes it if it is recreated", topic, self._member.group)

    async def _run_auto_commit(self) -> None:
        while True:
            await asyncio.sleep(self._interval)
            if not self._membership.has_ended():
                await self._committer.try_commit(self._membership, self._owned.copy(), None)
