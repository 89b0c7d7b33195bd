"""Group membership: heartbeats and fencing. Runs on the I/O thread; the consumer reads the public fields."""

import asyncio
import math
import uuid
from contextlib import suppress
from dataclasses import dataclass, field

from .. import _check, _clock
from .._errors import FlotillaError, UnsupportedError
from .._modes import IO, Signal
from .._net.retry import ATTEMPT_TIMEOUT, Backoff
from .._net.transport import Transport
from .._options import ConsumerOptions
from .._proto import groups_pb2 as pb
from .._runtime import log
from .._types import TopicPartition

# How much longer than its long poll a heartbeat may take.
_RESPONSE_TIMEOUT = 2
_INTERVAL_MIN = 0.05


@dataclass(eq=False)
class Membership:
    """The time from one join until the member leaves or is fenced."""

    epoch: int = 0
    expires: float = math.inf
    assignment: pb.Assignment | None = None
    # The latest entry of each partition that the application may be reading, including revoked ones.
    owned: dict[TopicPartition, pb.Assignment.Entry] = field(default_factory=dict)

    def has_ended(self) -> bool:
        return _clock.monotonic() >= self.expires


def entries(assignment: pb.Assignment) -> dict[TopicPartition, pb.Assignment.Entry]:
    return {TopicPartition(entry.topic, entry.partition): entry for entry in assignment.entries}


def is_same_ownership(old: pb.Assignment.Entry, new: pb.Assignment.Entry | None) -> bool:
    """False if a seek or a recreated topic has invalidated the positions that were read under `old`."""
    return new is not None and (old.assignment_epoch, old.topic_id) == (new.assignment_epoch, new.topic_id)


class Member:
    def __init__(self, transport: Transport, group: str, topics: list[str], options: ConsumerOptions, changed: Signal) -> None:
        self.group = group
        self.id = str(uuid.uuid4())
        self.current = Membership()
        # When the application's last poll returned, or infinity during a poll.
        self.polled_at = _clock.monotonic()
        self.polling = Signal()
        self.last_error: FlotillaError | None = None
        self._transport = transport
        self._changed = changed
        self._start_at_end = options.get("start") == "latest"
        self._filter = options.get("filter")
        self._instance_id = _check.optional_text("instance_id", options.get("instance_id"))
        self._max_poll_interval = _check.seconds("max_poll_interval", options.get("max_poll_interval", 300))
        rack = _check.optional_text("rack", options.get("rack"))
        self._subscription = pb.HeartbeatRequest.Subscription(topics=topics, client_id="flotilla-python", rack_id=rack)
        if "rebalance_timeout" in options:
            timeout = _check.seconds("rebalance_timeout", options["rebalance_timeout"], 1, _check.DAY)
            self._subscription.rebalance_timeout.FromMilliseconds(round(1000 * timeout))
        self._number = 0
        self._interval = 0.0
        self._was_assigned = False
        self._sends_owned = self._sends_subscription = True
        self._heartbeat: asyncio.Timeout | None = None

    def acknowledge(self, assignment: pb.Assignment) -> None:
        """Reports that the application has released the partitions that are not in this assignment."""
        if assignment is self.current.assignment and len(assignment.entries) < len(self.current.owned):
            self.current.owned = entries(assignment)
            self._interrupt()

    def fence(self, membership: Membership, cause: str) -> None:
        if membership is self.current:
            log.warning("lost the membership of group %s: %s", self.group, cause)
            membership.expires = 0
            self.current = Membership()
            self._interrupt()
            self._changed.notify()

    async def run(self) -> None:
        backoff = Backoff(f"heartbeat of group {self.group}")
        instance_deadline = math.inf
        while True:
            if self.current.has_ended():
                self.fence(self.current, "no heartbeat succeeded within the session timeout")
            if self._is_stalled():
                epoch = self.current.epoch
                self.fence(self.current, f"no poll within max_poll_interval ({self._max_poll_interval} s)")
                await self.leave(epoch)
                await IO.until(self.polling, lambda: not self._is_stalled())
            try:
                with suppress(TimeoutError):
                    async with asyncio.timeout(None) as self._heartbeat:
                        try:
                            await self._renew(self.current)
                        finally:
                            self._heartbeat = None
                backoff.reset()
                instance_deadline = math.inf
            except FlotillaError as error:
                self.last_error = error
                self._sends_owned = self._sends_subscription = True
                if error.action == "REJOIN":
                    self.fence(self.current, error.message)
                elif error.reason == "UNRELEASED_INSTANCE_ID":
                    now = _clock.monotonic()
                    instance_deadline = min(instance_deadline, now + int(error.metadata.get("timeout_ms", 0)) / 1000 + 1)
                    if now >= instance_deadline:
                        raise
                elif not error.retriable or error.reason == "GROUP_MAX_SIZE_REACHED":
                    raise
                await backoff.wait(error)

    async def leave(self, epoch: int) -> None:
        """If this fails, the coordinator removes the member when its session expires."""
        if self._number:
            request = self._request(epoch)
            request.leave = request.LEAVE_TEMPORARILY if self._instance_id else request.LEAVE_FOREVER
            with suppress(FlotillaError, TimeoutError):
                async with asyncio.timeout(_RESPONSE_TIMEOUT):
                    await self._transport.call_any("Groups/Heartbeat", request, pb.HeartbeatResponse)

    def _is_stalled(self) -> bool:
        return self._was_assigned and _clock.monotonic() - self.polled_at > self._max_poll_interval

    def _interrupt(self) -> None:
        """Replaces the heartbeat in flight with one that has the member's whole state."""
        self._sends_owned = self._sends_subscription = True
        if self._heartbeat and self._heartbeat.when() is None:
            self._heartbeat.reschedule(0)

    def _request(self, epoch: int) -> pb.HeartbeatRequest:
        self._number += 1
        return pb.HeartbeatRequest(
            group_id=self.group,
            group_type=pb.GROUP_TYPE_CONSUMER,
            member_id=self.id,
            member_epoch=epoch,
            instance_id=self._instance_id,
            heartbeat_number=self._number,
            start_at_end=self._start_at_end,
            supports_filter=True,
        )

    async def _renew(self, membership: Membership) -> None:
        request = self._request(membership.epoch)
        # After a failure, a long poll would use up the rest of the session.
        wait = 0 if self._sends_subscription else self._interval
        request.max_wait_ms = int(1000 * wait)
        if self._sends_subscription:
            request.subscription.CopyFrom(self._subscription)
        if self._sends_owned:
            request.owned.SetInParent()
            for topic, partition in membership.owned:
                request.owned.partitions.add(topic=topic, partition=partition)
        if not membership.epoch:
            request.restore_filter = self._was_assigned
            if self._filter:
                request.filter.expression = self._filter
        self._sends_owned = self._sends_subscription = False
        sent, transport = _clock.monotonic(), self._transport
        timeout = wait + _RESPONSE_TIMEOUT if membership.epoch else ATTEMPT_TIMEOUT
        response = await transport.call(transport.preferred, "Groups/Heartbeat", request, pb.HeartbeatResponse, timeout)
        if membership.has_ended():
            return
        if response.HasField("assignment"):
            self._assign(membership, response.assignment)
            wait = _INTERVAL_MIN
        membership.epoch = response.member_epoch
        membership.expires = sent + response.session_timeout.ToMilliseconds() / 1000
        self._interval = max(_INTERVAL_MIN, response.heartbeat_interval.ToMilliseconds() / 1000)
        self._changed.notify()
        await asyncio.sleep(sent + wait - _clock.monotonic())

    def _assign(self, membership: Membership, assignment: pb.Assignment) -> None:
        if self._filter and not assignment.filter.expression and not self._was_assigned:
            raise UnsupportedError(f"the cluster ignored the filter of group {self.group}; upgrade it to feature level 6")
        self._filter, self._was_assigned, self._sends_owned = assignment.filter.expression, True, True
        membership.owned |= entries(assignment)
        membership.assignment = assignment
