"""Decides when a worker's jobs start and time out: concurrency, prefetching and the circuit breaker."""

import asyncio
import math
from collections.abc import Callable

from .. import _check
from .._errors import FlotillaError
from .._options import WorkerOptions
from .._proto.queue_pb2 import SettleRequest
from .._runtime import log, post
from .._session import Session
from .._types import Job
from . import admin
from .breaker import Breaker
from .credit import Capacity, Demand
from .dispatcher import Dispatcher
from .leases import ACK, LEASE_MAX, UNPROCESSED, Lease, Settlement, failure

_EMPTY_CHECK_INTERVAL = 0.2
_BREAKER_LIMITS = {"closed": None, "half open": 1, "open": 0}


class Scheduler(Dispatcher):
    def __init__(
        self,
        session: Session,
        group: str,
        options: WorkerOptions,
        report: Callable[[Job, FlotillaError | None], None],
        on_error: Callable[[BaseException], None],
        on_timeout: Callable[[object], None],
    ) -> None:
        """`on_timeout` receives the slot of a handler that has timed out."""
        super().__init__(session, group, options, report, on_error)
        self.concurrency = _check.integer("concurrency", options.get("concurrency", 1), 1, 10_000)
        prefetch = _check.integer("prefetch", options.get("prefetch", 500), 0, 10_000)
        timeout = options.get("handler_timeout")
        self._timeout = None if timeout is None else _check.seconds("handler_timeout", timeout, high=LEASE_MAX)
        self._on_timeout = on_timeout
        # The lock guards the following fields.
        self._breaker = Breaker(options)
        if (tenant_breaker := self._breaker.for_tenants()).failures:
            self._template.tenant_breaker.CopyFrom(tenant_breaker)
        self._capacity = Capacity(self.concurrency, prefetch)
        self._deadlines: dict[Lease, tuple[float, object]] = {}
        self._started = 0

    def needs_handler(self) -> bool:
        """Whether a free handler must stop waiting for `available`."""
        return bool(self._can_start() or self.is_stalled or self.is_stopping)

    def take(self) -> Lease | None:
        with self._lock:
            self.is_stalled = False
            if not self._can_start() or self.is_stopping:
                return None
            self._started += 1
            # A start leaves the demand unchanged until the lookahead has elapsed, so the I/O thread is not woken.
            self._capacity.record_start(self._now())
            return self._take_next()

    def start_timeout(self, lease: Lease, slot: object) -> None:
        if self._timeout:
            with self._lock:
                self._deadlines[lease] = self._now() + self._timeout, slot

    def finish(self, lease: Lease, outcome: Settlement, duration: float, *, is_timeout: bool = False) -> bool:
        """Returns False if a timeout or the shutdown has already ended the job."""
        breaker = self._breaker
        # A handler may stop a cancelled job by raising, which is no evidence of an outage.
        has_failed = outcome.outcome == SettleRequest.OUTCOME_RETRY and not lease.job.cancel_requested
        with self._lock:
            self._deadlines.pop(lease, None)
            if not self._running.pop(id(lease.job), None):
                return False
            lease.has_timed_out = is_timeout
            if outcome is not UNPROCESSED:
                self._capacity.record_duration(duration)
            before = breaker.state
            if outcome is ACK:
                breaker.record_success()
            elif has_failed:
                breaker.record_failure(self._now(), lease.attempt == 1, lease.tenant)
            state, is_claimed = breaker.state, lease.claim()
        if is_claimed:
            lease.table.settle(lease, outcome)
        if not self.ready and (lease.table.in_flight or not is_claimed):
            post(self._update_credit)  # Otherwise, sending the settlement does so, or the handler has another job.
        if lease.tenant is not None and (has_failed or outcome is ACK):
            self._observe_tenant(lease.tenant, has_failed)
        if state != before:
            group = self._template.group_id
            if state == "open":
                message = "group %s: pausing for %.3g s after %d consecutive failures (last: %s)"
                log.warning(message, group, breaker.until - self._now(), breaker.failures, outcome.reason)
            else:
                log.warning("group %s: a job succeeded, resuming", group)
            post(self._apply_breaker)
        return True

    def _observe_tenant(self, tenant: int, has_failed: bool) -> None:
        with self._lock:
            if self._breaker.record_tenant_result(tenant, has_failed):
                self._release(one for one in self.ready if one.tenant == tenant)

    def _can_start(self) -> bool:
        state = self._breaker.state
        return bool(self.ready) and (state == "closed" or (state == "half open" and not self._running))

    # The remaining methods run on the I/O thread.

    def watch_depth(self, topics: list[str], on_empty: Callable[[], None]) -> None:
        self._tasks.spawn(self._await_empty(topics, on_empty))

    async def _await_empty(self, topics: list[str], on_empty: Callable[[], None]) -> None:
        while True:
            await asyncio.sleep(_EMPTY_CHECK_INTERVAL)
            # An open stream proves that the group exists in its topic.
            if self.ready or self._running or self.open_topics() != set(topics):
                continue
            started = self._started
            try:
                depths = [await admin.count_jobs(self._session, topic, self._template.group_id) for topic in topics]
            except FlotillaError as error:
                if error.retriable:
                    continue
                raise
            # A job that ran meanwhile may have sent another to a partition that was already counted.
            if started == self._started and not any(depth.unsettled for depth in depths):
                on_empty()
                return

    def _demand(self, now: float) -> Demand:
        return self._capacity.demand(len(self._running), len(self.ready), _BREAKER_LIMITS[self._breaker.state], now)

    def _on_stall(self) -> None:
        self._capacity.forget_durations()

    def _on_progress(self, delivered: list[Lease]) -> None:
        super()._on_progress(delivered)
        if self._breaker.state == "open":
            self._release_prefetched(math.inf)

    def _maintain(self, now: float) -> None:
        for lease, (deadline, slot) in self._deadlines.copy().items():
            if self._timeout and now >= deadline:
                reason = f"the handler timed out after {self._timeout:g} s"
                if self.finish(lease, failure(SettleRequest.OUTCOME_RETRY, reason), self._timeout, is_timeout=True):
                    job = lease.job
                    job._expires = 0
                    log.error("%s for %s/%d@%d in attempt %d", reason, job.topic, job.partition, job.offset, job.attempt)
                    self._on_timeout(slot)
        with self._lock:
            self._breaker.advance(now)
        if self._breaker.state != "closed":
            self._apply_breaker()

    def _apply_breaker(self) -> None:
        self._template.probe = self._breaker.probe
        for stream in self._streams:
            if self._breaker.state == "open":
                stream.withdraw_credit(self._now())
            stream.leases.sendable.notify()
        self._on_progress([])
        self.available.notify(len(self.ready))
