"""Receives batches of jobs, which the application settles explicitly."""

from collections.abc import Iterable

from .. import _check, _clock, _runtime
from .._errors import FencedError, UnavailableError
from .._modes import IO
from .._options import ReceiverOptions
from .._produce.outcomes import CommitBarrier
from .._session import Resource, Session
from .._types import Duration, Job, Jobs
from .credit import LOOKAHEAD, Demand
from .dispatcher import Dispatcher
from .leases import ACK, LEASE_MAX, UNPROCESSED, Lease, Settlement, describe, job_list, not_held

# Nothing is prefetched, so a shorter wait would end before the leader can respond.
_WAIT_MIN = 0.1
# How long an incomplete batch waits for the deliveries of other partitions.
_LINGER = 0.02
# How long a lease is kept after it has expired on this clock. Afterwards, its job can only be acknowledged.
_EXPIRY_GRACE = 60


class _Inbox(Dispatcher):
    """Requests only as many jobs as the application is waiting for."""

    _wanted = 0
    _paused_at = 0.0

    def request(self, count: int) -> None:
        with self._lock:
            self._wanted, self.is_stalled = count, False
        _runtime.post(self._update_credit)

    def pause(self) -> None:
        """The credit remains for the lookahead, so that a loop does not withdraw it after each call."""
        self._paused_at, self._wanted = self._now(), 0

    def take(self, count: int) -> list[Lease]:
        with self._lock:
            self.pause()
            return [self._take_next() for _ in range(min(count, len(self.ready)))]

    # The remaining methods run on the I/O thread.

    def claim_lost(self, job: Job) -> Lease | None:
        return next(filter(None, (stream.leases.restore(job) for stream in self._streams)), None)

    def _demand(self, now: float) -> Demand:
        return Demand(self._wanted - len(self.ready), is_full=not self._wanted and now > self._paused_at + LOOKAHEAD)

    def _maintain(self, now: float) -> None:
        with self._lock:
            for key, lease in list(self._running.items()):
                if lease.is_claimed or lease.is_revoked:
                    del self._running[key]
                elif now > lease.job._expires + _EXPIRY_GRACE:
                    lease.is_revoked = True
                if lease.is_revoked and lease.claim():
                    lease.table.set_aside(lease)


class ReceiverCore(Resource):
    kind = "receiver"

    def __init__(self, session: Session, topics: str | Iterable[str], group: str | None, options: ReceiverOptions) -> None:
        super().__init__(session)
        _check.keywords(options, ReceiverOptions)
        self._topics = _check.topics(topics)
        self._inbox = _Inbox(session, _check.queue_group(group, self._topics), options, lambda *_: None, self._fail)
        self._inbox.extends_leases = _check.flag("auto_extend", options.get("auto_extend", True))
        self._barrier = CommitBarrier(session.outcomes, self._topics)
        self._failure: BaseException | None = None
        self._has_started = self._is_receiving = False
        session.resources.add(self)

    async def receive(self, timeout: Duration | None, max_jobs: int) -> list[Job]:
        seconds, inbox, mode = _check.timeout(timeout), self._inbox, self.session.mode
        _check.integer("max_jobs", max_jobs, 1, 10_000)
        await self.open()
        if self._is_receiving:
            raise RuntimeError("the receiver is already in a call of receive; create one receiver for each thread or task")
        deadline = None if seconds is None else _clock.monotonic() + max(seconds, _WAIT_MIN)
        self._is_receiving = True
        try:
            while True:
                self._check_running()
                inbox.request(max_jobs)
                left = deadline and deadline - _clock.monotonic()
                if not await mode.until(inbox.available, lambda: inbox.ready or inbox.is_stalled or inbox.is_stopping, left):
                    return []
                await mode.until(inbox.available, lambda: len(inbox.ready) >= max_jobs, _LINGER)
                if jobs := await self._confirm(inbox.take(max_jobs)):
                    return jobs
        finally:
            inbox.pause()
            self._is_receiving = False

    async def settle(self, jobs: Jobs, outcome: Settlement) -> None:
        self.check()
        leases = self._find(jobs)
        if outcome is ACK:
            self.session.check_not_interrupted()
            await self.session.call(self._barrier.wait, self.session.transport.settings.timeout)
            self._barrier.report()
        await self.session.call(self._settle, leases, outcome)

    async def extend(self, jobs: Jobs, duration: Duration | None) -> None:
        self.check()
        seconds = None if duration is None else _check.seconds("duration", duration, 1, LEASE_MAX)
        await self.session.call(self._extend, self._find(jobs), seconds)

    def _check_running(self) -> None:
        self.check()
        if self._failure:
            raise self._failure.with_traceback(None)

    def _find(self, jobs: Jobs) -> list[tuple[Job, Lease | None]]:
        """A lost lease is None, so that it does not affect the other jobs."""
        found = [(job, self._inbox.find(job)) for job in job_list(jobs)]
        for job, lease in found:
            if not lease and not job.lease_lost:
                raise not_held(job)
        return found

    async def _confirm(self, leases: list[Lease]) -> list[Job]:
        """Returns the jobs that may start, and releases the others. An interruption releases all."""
        started: set[Lease] = set()
        try:
            if unconfirmed := [lease for lease in leases if not lease.is_confirmed]:
                await self.session.call(self._await_extensions, unconfirmed)
            started = {lease for lease in leases if lease.may_start()}
            return [lease.job for lease in leases if lease in started]
        finally:
            for lease in leases:
                if lease not in started and self._inbox.claim(lease):
                    lease.table.settle(lease, UNPROCESSED)

    async def _close(self, cause: BaseException | None) -> None:
        self.closed = self._inbox.is_stopping = True
        self._inbox.available.notify()
        self._barrier.close()
        await self.session.mode.run(self._inbox.close())

    # The remaining methods run on the I/O thread.

    def _fail(self, error: BaseException) -> None:
        self._failure = self._failure or error
        self._inbox.is_stopping = True
        self._inbox.available.notify()

    async def _open(self) -> None:
        inbox, timeout = self._inbox, self.session.transport.settings.timeout
        for topic in self._topics:
            await self.session.routes.lookup(topic)
        if not self._has_started:
            self._has_started = True
            inbox.start(self._topics)
        if not await IO.until(inbox.progressed, lambda: inbox.is_stopping or inbox.open_topics() == set(self._topics), timeout):
            raise UnavailableError(f"no leader responded within the client's timeout of {timeout} s", action="RETRY")
        self._check_running()

    async def _settle(self, jobs: list[tuple[Job, Lease | None]], outcome: Settlement) -> None:
        jobs = [(job, self._claim(job, lease, outcome)) for job, lease in jobs]
        claimed = [lease for _, lease in jobs if lease]
        for one in claimed:
            one.table.settle(one, outcome)
        deadline = _clock.monotonic() + self.session.transport.settings.timeout
        for one in claimed:
            if not await IO.until(one.table.extended, one.has_result, deadline - _clock.monotonic()):
                raise _no_response(one)
        for job, lease in jobs:
            if not lease:
                raise not_held(job)
            if lease.error:
                lease.error.message = f"{describe(job)}: {lease.error.message}"
                raise lease.error

    def _claim(self, job: Job, lease: Lease | None, outcome: Settlement) -> Lease | None:
        if lease and self._inbox.claim(lease):
            return lease
        # The leader accepts an acknowledgement until the job is delivered again.
        return self._inbox.claim_lost(job) if outcome is ACK else None

    async def _extend(self, jobs: list[tuple[Job, Lease | None]], duration: float | None) -> None:
        leases = [lease for _, lease in jobs if lease]
        for lease in leases:
            lease.duration = duration
        if late := await self._await_extensions(leases):
            raise _no_response(late[0])
        for job, found in jobs:
            if not found or found.is_revoked:
                raise FencedError(f"the lease of {describe(job)} was lost", reason="LEASE_EXPIRED")

    async def _await_extensions(self, leases: list[Lease]) -> list[Lease]:
        """Returns the leases that had no response in time."""
        started = _clock.monotonic()
        for lease in leases:
            lease.table.extend(lease)

        async def responded(lease: Lease) -> bool:
            left = started + self.session.transport.settings.timeout - _clock.monotonic()
            return await IO.until(
                lease.table.extended, lambda: lease.extended_at >= started or lease.is_revoked or lease.is_claimed, left
            )

        return [lease for lease in leases if not await responded(lease)]


def _no_response(lease: Lease) -> UnavailableError:
    message = f"the leader did not respond about {describe(lease.job)} within the client's timeout; still retrying"
    return UnavailableError(message, reason="REQUEST_TIMED_OUT", outcome_unknown=True)
