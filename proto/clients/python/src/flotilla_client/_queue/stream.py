"""The Receive stream of one partition, which follows its leader. Runs on the I/O thread."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import grpc
from google.protobuf.message import Message

from .. import _clock
from .._errors import FlotillaError, UnavailableError, UnsupportedError
from .._modes import IO
from .._net.channel import Call
from .._net.retry import ATTEMPT_TIMEOUT, Backoff
from .._proto import queue_pb2 as pb
from .._proto.log_pb2 import Credit
from .._runtime import log
from .._session import Session
from .credit import StreamCredit
from .leases import DEFAULT_LEASE, Lease, Leases


class Stream:
    def __init__(
        self,
        session: Session,
        template: pb.ReceiveRequest.Open,
        leases: Leases,
        on_progress: Callable[[list[Lease]], None],
        on_cancelled: Callable[[], None],
    ) -> None:
        """All streams of a worker share `template`. `on_progress` receives the new leases, if any, after each message."""
        self.leases = leases
        self.is_open = False
        self.has_ended = False
        self.lacks_canary_share = False
        self.credit = StreamCredit(has_limits=False)
        # Until the leader has confirmed that no delivery is in transit.
        self.is_withdrawing = False
        self._must_send_barrier = False
        self._probe = template.probe
        self._session = session
        self._template = template
        self._on_progress = on_progress
        self._on_cancelled = on_cancelled
        self._backoff = Backoff(f"receive from {leases.source}")

    @property
    def must_reopen(self) -> bool:
        return (self.is_withdrawing and not self.credit.has_limits) or self._probe != self._template.probe

    def withdraw_credit(self, now: float) -> None:
        """A stream to an older node is reopened, which also returns the deliveries that are still in transit."""
        if self.credit.records:
            if self.credit.has_limits:
                self.credit.withdraw(now)
            else:
                self.is_withdrawing = True
            self.leases.sendable.notify()

    def confirm_withdrawal(self) -> None:
        """A withdrawal has no response, so an empty settlement request follows it. Earlier deliveries precede its response."""
        if self.credit.has_limits and not self.is_withdrawing:
            self.is_withdrawing = self._must_send_barrier = True
            self.leases.sendable.notify()

    async def run(self) -> None:
        topic_id = ""
        try:
            while True:
                started = _clock.monotonic()
                try:
                    async with self._session.routes.leader(self.leases.source) as leader:
                        if topic_id != leader.topic_id:
                            topic_id = leader.topic_id
                            self.leases.abandon("the topic was deleted and recreated")
                        async with self._session.transport.stream(leader.endpoint, "Queue/Receive") as call:
                            await self._exchange(call)
                except FlotillaError as error:
                    self.is_withdrawing = False
                    if _clock.monotonic() > started + 2 * ATTEMPT_TIMEOUT:
                        self._backoff.reset()  # The stream was healthy, but idle.
                    await (self._backoff.wait if error.action == "REJOIN" else self._backoff.retry)(error)
        finally:
            self.has_ended = True
            self.leases.abandon("the worker stopped before the leader responded")

    async def _exchange(self, call: Call) -> None:
        tasks = [asyncio.create_task(self._read(call)), asyncio.create_task(self._write(call))]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if task.cancelled():  # gRPC reports a call that it has cancelled itself in this way.
                    raise UnavailableError("the stream was cancelled", action="RETRY")
                task.result()
        finally:
            for task in tasks:
                task.cancel()
            self.is_open, self.credit, self._must_send_barrier = False, StreamCredit(has_limits=False), False
            self.leases.disconnect()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _write(self, call: Call) -> None:
        """Returns when the stream must be reopened."""
        leases = self.leases
        self._template.sequence += 1
        first, self._probe = pb.ReceiveRequest(open=self._template), self._template.probe
        first.open.partitions.add(topic=leases.source.topic, partition=leases.source.partition)
        first.open.held.extend(lease.id for lease in leases.held.values() if lease.outcome or not lease.is_revoked)
        await send(call, first)
        is_responsive = await IO.until(leases.sendable, lambda: self.is_open, ATTEMPT_TIMEOUT)
        while is_responsive:
            # The limit precedes the settlements. Otherwise, a released job would come straight back.
            while self.credit.has_limits and self.credit.has_update:
                await send(call, pb.ReceiveRequest(credit_limit={"records": self.credit.take_update()}))
            if self._must_send_barrier:
                self._must_send_barrier = False
                await send(call, pb.ReceiveRequest(settle={"group_id": leases.group}))
            if not leases.in_flight:
                if self.must_reopen:
                    return
                if leases.outbox:
                    if request := leases.next_request():
                        await send(call, request)
                    self._on_progress([])
            if self.credit.has_update and not self.credit.has_limits:
                await send(call, pb.ReceiveRequest(credit=Credit(records=self.credit.take_update())))
            await IO.until(leases.sendable, self._can_write, ATTEMPT_TIMEOUT)
            is_responsive = not leases.in_flight or _clock.monotonic() < leases.sent_at + ATTEMPT_TIMEOUT
        raise UnavailableError(f"the leader of {leases.source} did not respond", action="RETRY")

    def _can_write(self) -> bool:
        if self.credit.has_update or self._must_send_barrier:
            return True
        return not self.leases.in_flight and bool(self.leases.outbox or self.must_reopen)

    async def _read(self, call: Call) -> None:
        while (message := await call.read()) is not None:
            response = pb.ReceiveResponse.FromString(message)
            delivered = []
            match response.WhichOneof("response"):
                case "group":
                    self._update_group(response.group)
                case "deliveries":
                    delivered = self.leases.add(response.deliveries)
                    self.credit.record_delivery(len(delivered))
                    self._backoff.reset()
                case "empty":
                    self.credit.record_empty()
                case "settled" if not response.settled.results:
                    self.is_withdrawing = False
                case "settled":
                    self.leases.apply(response.settled)
                    self._backoff.reset()
                case "lease_lost":
                    for delivery_id in response.lease_lost.delivery_ids:
                        if lease := self.leases.held.get(delivery_id):
                            lease.revoke()
                case "cancelled":
                    for delivery_id in response.cancelled.delivery_ids:
                        if lease := self.leases.held.get(delivery_id):
                            lease.job._cancel_requested = True
                    self._on_cancelled()
            self._on_progress(delivered)
        raise UnavailableError(f"the leader of {self.leases.source} closed the stream", action="RETRY")

    def _update_group(self, state: pb.ReceiveResponse.GroupState) -> None:
        template = self._template
        if template.canary and not state.canary:
            raise UnsupportedError("the node does not support canary workers; upgrade the cluster to feature level 7")
        if template.filter.expression and not state.filter.expression:
            raise UnsupportedError("the node ignored the filter; upgrade the cluster to feature level 6")
        if state.created:
            log.info("created queue group %s in %s with the default policy", template.group_id, self.leases.source)
        # From now on, follow changes of the filter. A deleted group is not recreated, because it would repeat finished jobs.
        template.ClearField("filter")
        template.require_group = True
        self.lacks_canary_share = template.canary and not state.HasField("canary_percent")
        self.leases.group_duration = state.custom_policy.lease_duration.ToMilliseconds() / 1000 or DEFAULT_LEASE
        if not self.is_open:
            self.is_open, self.is_withdrawing = True, False
            self.credit = StreamCredit(has_limits=state.credit_limits)
            self.leases.sendable.notify()


async def send(call: Call, request: Message, *, is_last: bool = False) -> None:
    # The reading side reports why a stream has ended.
    with suppress(asyncio.InvalidStateError, grpc.aio.AioRpcError):
        await call.write(request.SerializeToString())
        if is_last:
            await call.end_requests()
