"""Connects the streams of a worker or receiver to the application: credit, waiting jobs and lease extension."""

import asyncio
import bisect
import math
import threading
import uuid
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Iterable
from itertools import islice

from .. import _check, _clock, _topics
from .._errors import FlotillaError
from .._modes import IO, Signal
from .._options import LeaseOptions
from .._proto.queue_pb2 import ReceiveRequest
from .._runtime import Tasks, log
from .._session import CLOSE_TIMEOUT, Session
from .._types import Job, TopicPartition
from .credit import Demand, distribute
from .leases import LEASE_MAX, RELEASE, UNPROCESSED, Lease, Leases
from .stream import Stream

# A prefetched record that has not started after this time is released to other workers.
PREFETCH_WAIT_MAX = 1.0
_MAINTENANCE_INTERVAL = 0.1


class Dispatcher(ABC):
    def __init__(
        self,
        session: Session,
        group: str,
        options: LeaseOptions,
        report: Callable[[Job, FlotillaError | None], None],
        on_error: Callable[[BaseException], None],
    ) -> None:
        lease = options.get("lease")
        self._lease = None if lease is None else _check.seconds("lease", lease, 1, LEASE_MAX)
        self._template = ReceiveRequest.Open(
            group_id=_check.group(group),
            member_id=str(uuid.uuid4()),
            canary=_check.flag("canary", options.get("canary", False)),
            confirms_start=True,
            report_group=True,
            report_cancelled=True,
            credit_limits=True,
        )
        if expression := _check.optional_text("filter", options.get("filter")):
            self._template.filter.expression = expression
        self._unchecked_filter = expression
        self.is_stopping = False
        self.extends_leases = True
        self.available = Signal()
        self._session = session
        self._report = report
        self._tasks = Tasks(on_error)
        self._streams: list[Stream] = []
        self._lacks_canary_share = False
        self.progressed = Signal()
        # Guards the following fields.
        self._lock = threading.Lock()
        # Ordered by priority, and then by arrival.
        self.ready: deque[Lease] = deque()
        # The leases that the application has received, by the identity of their jobs, which can therefore be pickled.
        self._running: dict[int, Lease] = {}
        # From the release of a prefetched job until a handler requests one. On a blocked event loop, even free ones cannot.
        self.is_stalled = False

    def find(self, job: Job) -> Lease | None:
        """Returns the lease of a job that the application can settle."""
        lease = self._running.get(id(job))
        return None if not lease or lease.is_claimed else lease

    def claim(self, lease: Lease) -> bool:
        with self._lock:
            return lease.claim()

    def _take_next(self) -> Lease:
        lease = self.ready.popleft()
        self._running[id(lease.job)] = lease
        return lease

    @staticmethod
    def _now() -> float:
        return _clock.monotonic()

    # The remaining methods run on the I/O thread.

    @abstractmethod
    def _demand(self, now: float) -> Demand:
        """Called with the lock."""

    @abstractmethod
    def _maintain(self, now: float) -> None:
        """Called periodically."""

    def _on_stall(self) -> None:  # noqa: B027
        """Called with the lock when a job that has waited too long is released."""

    def open_topics(self) -> set[str]:
        return {stream.leases.source.topic for stream in self._streams if stream.is_open}

    def start(self, topics: list[str]) -> None:
        self._session.dispatchers.add(self)
        self._tasks.spawn(self._run_maintenance())
        for topic in topics:
            self._tasks.spawn(self._follow_partitions(topic))

    def stop_receiving(self) -> None:
        for stream in self._streams:
            stream.withdraw_credit(self._now())
            stream.leases.extended.notify()
        self._release_prefetched(math.inf)

    async def close(self) -> None:
        """Releases the jobs that are still running, and waits for the responses to all settlements."""
        try:
            self.stop_receiving()
            for stream in self._streams:
                stream.confirm_withdrawal()
            with self._lock:
                running, self._running = self._running, {}
            for lease in running.values():
                if self.claim(lease):
                    lease.table.settle(lease, RELEASE)
                    lease.job._expires = 0
            await IO.until(self.progressed, self._is_drained, CLOSE_TIMEOUT)
        finally:
            self._session.dispatchers.discard(self)
            await self._tasks.close()
            for stream in self._streams:
                stream.leases.abandon("the stream to the leader has failed")
            self.progressed.notify()

    def _is_drained(self) -> bool:
        return all(stream.has_ended or not (stream.leases.held or stream.is_withdrawing) for stream in self._streams)

    async def _follow_partitions(self, topic: str) -> None:
        tasks: list[asyncio.Task[None]] = []
        count = len(await self._session.routes.lookup(topic))
        expression, self._unchecked_filter = self._unchecked_filter, None
        await _topics.check_usage(self._session, topic, expression)
        while True:
            for partition in range(len(tasks), count):
                leases = Leases(TopicPartition(topic, partition), self._template.group_id, self._lease, self._report)
                stream = Stream(self._session, self._template, leases, self._on_progress, self._release_cancelled)
                self._streams.append(stream)
                tasks.append(self._tasks.spawn(stream.run()))
            while len(tasks) > count:  # The topic was recreated with fewer partitions.
                tasks.pop().cancel()
            count = await self._session.routes.next_partition_count(topic, count)

    def _on_progress(self, delivered: list[Lease]) -> None:
        if delivered:
            self._add_ready(delivered)
        if self.is_stopping:
            self._release_prefetched(math.inf)
        else:
            if delivered:
                self.available.notify(len(delivered))
            self._update_credit()
        self.progressed.notify()

    def _add_ready(self, delivered: list[Lease]) -> None:
        ready = self.ready
        with self._lock:
            for lease in delivered:
                if lease.priority and ready and ready[-1].priority < lease.priority:
                    bisect.insort(ready, lease, key=lambda other: -other.priority)
                else:
                    ready.append(lease)

    def _update_credit(self) -> None:
        now = self._now()
        with self._lock:
            demand = self._demand(now)
            if demand.surplus:
                # An older node keeps its credit, so it would return a released job at once.
                tables = {stream.leases for stream in self._streams if stream.credit.has_limits}
                self._release(one for one in islice(reversed(self.ready), demand.surplus) if one.table in tables)
        if demand.is_full:
            for stream in self._streams:
                if stream.credit.has_limits:
                    stream.withdraw_credit(now)
        elif demand.free > 0 and not (self.is_stalled or self.is_stopping):
            streams = [stream for stream in self._streams if stream.is_open and not stream.must_reopen]
            distribute(demand.free, [stream.credit for stream in streams], now)
            for stream in streams:
                if stream.credit.has_update:
                    stream.leases.sendable.notify()

    def _release(self, waiting: Iterable[Lease]) -> list[Lease]:
        """Returns jobs that have not started to the queue. Requires the lock."""
        released = list(waiting)
        for lease in released:
            self.ready.remove(lease)
            lease.table.settle(lease, UNPROCESSED)
        return released

    def _release_cancelled(self) -> None:
        with self._lock:
            self._release(one for one in self.ready if one.job.cancel_requested)

    def _release_prefetched(self, now: float) -> None:
        with self._lock:
            overdue = (one for one in self.ready if now >= one.received + PREFETCH_WAIT_MAX or now >= one.extend_at)
            if tables := {lease.table for lease in self._release(overdue)}:
                self.is_stalled = True
                self._on_stall()
        if tables:
            # The handlers have slowed down, and remaining credit would bring the same records back.
            for stream in self._streams:
                if stream.credit.has_limits or stream.credit.records > 1 or stream.leases in tables:
                    stream.withdraw_credit(self._now())
            self.available.notify(1)

    def _check_canary_share(self) -> None:
        is_missing = any(stream.lacks_canary_share for stream in self._streams)
        if is_missing and not self._lacks_canary_share:
            message = "group %s has no canary share, so this canary is idle; set one with `flotilla group update --canary`"
            log.warning(message, self._template.group_id)
        self._lacks_canary_share = is_missing

    async def _run_maintenance(self) -> None:
        while True:
            now = _clock.monotonic()
            self._release_prefetched(now)
            self._maintain(now)
            self._check_canary_share()
            for lease in self._running.copy().values() if self.extends_leases else ():
                if lease.extend_at <= now < lease.received + LEASE_MAX:
                    lease.table.extend(lease)
            for stream in self._streams:
                stream.leases.retry_deferred()
            self._on_progress([])
            shortest = min((stream.leases.group_duration for stream in self._streams), default=0.1)
            await asyncio.sleep(min(_MAINTENANCE_INTERVAL, shortest / 6))
