"""One transaction. It is a producer with the transaction's epoch, whose sequence numbers start at 0."""

import asyncio
from collections.abc import Iterable

from .._consume.consumer import ConsumerCore
from .._errors import ClosedError, FlotillaError
from .._net import status
from .._options import ProducerOptions
from .._produce.batch import Batch
from .._produce.producer import ProducerCore
from .._proto.transactions_pb2 import AddToTransactionRequest, AddToTransactionResponse
from .._queue.leases import RELEASE, Lease, Settlement, describe, job_list, not_held, retry
from .._runtime import log
from .._session import Session
from .._types import Job, Jobs
from .coordinator import Coordinator, Ending, is_fatal

_SETTLEMENTS_PER_REQUEST = 1000


class TransactionCore(ProducerCore):
    kind = "transaction"
    is_transaction = True

    def __init__(
        self, session: Session, options: ProducerOptions, coordinator: Coordinator, consumer: ConsumerCore | None
    ) -> None:
        super().__init__(session, options)
        self.ending: Ending | None = None
        self._coordinator = coordinator
        self._consumer = consumer
        self._has_requests = False
        self._leases: list[Lease] = []
        self._settling = asyncio.Lock()
        # Whether the application has called `commit` or `abort`.
        self._is_decided = False

    async def settle(self, jobs: Jobs, outcome: Settlement) -> None:
        await self.open()
        listed = job_list(jobs)
        try:
            await self.session.call(self._settle, listed, outcome)
        except BaseException as error:
            # A commit without these settlements would process their jobs twice.
            self._spoil(error)
            raise

    async def commit(self) -> None:
        self.session.check_not_interrupted()
        if not (ending := self.ending):
            await self.open()
            self.closed = self._is_decided = True
            ending = await self._prepare_commit()
        elif not ending.commit:
            raise ClosedError("the transaction was aborted; create a new one")
        try:
            if not ending.is_committed:
                await self.session.call(self._coordinator.prepare)
        except FlotillaError as error:
            if not ending.refusal or is_fatal(error):
                raise
        finally:
            self._update_consumer(ending)
        if ending.refusal:
            raise ending.refusal

    async def abort(self) -> None:
        self._is_decided = True
        if self.ending and self.ending.commit:
            raise ClosedError("the transaction cannot be aborted after its commit was requested")
        await self._close(None)

    async def exit(self, cause: BaseException | None) -> None:
        """Ends a `with` block."""
        if cause:
            await self.close(cause)
        elif not self._is_decided:
            await self.commit()

    async def _prepare_commit(self) -> Ending:
        """The coordinator does not know what was sent, so every request must have succeeded before the commit."""
        try:
            await self._drain(None)
            await self.session.call(self._complete)
            with self._lock:
                self._raise_failure()
                self.ending = self._coordinator.pending = Ending(True, self._has_requests, self._leases)
                return self.ending
        except BaseException as error:
            try:
                await self._close(error)
            except FlotillaError as failure:
                if is_fatal(failure) and isinstance(error, Exception):
                    raise failure from None
                log.error("failed to abort the transaction: %s", failure)
            raise

    async def _close(self, cause: BaseException | None) -> None:
        with self._lock:
            if self.ending:
                return
            self.closed = True
            self._spoil(ClosedError("the transaction was aborted"))
            ending = Ending(False, self._has_requests, self._leases)
            # If it has not started, the previous transaction may still be pending.
            if has_started := bool(self._shared.transaction):
                self._coordinator.pending = ending
            self.ending = ending
        self._update_consumer(ending)
        if has_started:
            await self.session.mode.run(self._roll_back())

    def _update_consumer(self, ending: Ending) -> None:
        consumer, self._consumer = self._consumer, None
        if consumer and not consumer.closed:
            consumer.end_transaction(ending.is_committed or (None if ending.commit else False))

    def _spoil(self, error: BaseException) -> None:
        if not isinstance(error, FlotillaError):
            error = FlotillaError("a settlement was interrupted; abort the transaction", reason="TRANSACTION_ABORTABLE")
        self._shared.failure = self._shared.failure or error

    def _raise_failure(self) -> None:
        if self._shared.failure:
            raise self._shared.failure.with_traceback(None)

    def _note_request(self) -> None:
        """Ensures that a concurrent abort reaches the coordinator."""
        with self._lock:
            self._raise_failure()
            self._has_requests = True

    def _enqueue(self, batch: Batch) -> None:
        self._has_requests = True
        super()._enqueue(batch)

    # The remaining methods run on the I/O thread.

    async def _open(self) -> None:
        await self._coordinator.prepare()
        self._shared.transaction = self._coordinator.context

    def _note_failures(self, batch: Batch) -> None:
        """The commit reports the failure, and an abort makes it irrelevant."""
        self._spoil(next(iter(batch.errors.values())))

    async def _roll_back(self) -> None:
        await self._abort()
        async with self._settling:
            await self._coordinator.prepare()

    async def _complete(self) -> None:
        async with self._settling:
            self._raise_failure()
            if self._consumer and (offsets := self._consumer.transaction_offsets()):
                self._note_request()
                await self._consumer.add_offsets(self._coordinator.context, offsets)

    async def _settle(self, jobs: list[Job], outcome: Settlement) -> None:
        async with self._settling:
            self.check()
            # The claimed leases that the coordinator has not accepted.
            claimed: dict[Lease, None] = {}
            try:
                found = [(job, self._claim(job)) for job in jobs]
                claimed = {lease: None for _, lease in found if lease}
                self._raise_failure()
                if missing := [job for job, lease in found if not lease]:
                    raise not_held(missing[0])
                for part in _requests(list(claimed)):
                    await self._add_settlements(part, outcome, claimed)
            except BaseException as error:
                self._spoil(error)
                # A fenced or unauthorized producer must not use up the attempts of valid jobs.
                is_attempt = isinstance(error, FlotillaError) and not is_fatal(error) and error.reason != "PERMISSION_DENIED"
                is_release = outcome.outcome == RELEASE.outcome
                withdrawal = retry(f"transaction failed: {error}", None) if is_attempt and not is_release else RELEASE
                for lease in claimed:
                    lease.table.settle(lease, withdrawal)
                raise

    def _claim(self, job: Job) -> Lease | None:
        for dispatcher in self.session.dispatchers:
            if (lease := dispatcher.find(job)) and dispatcher.claim(lease):
                return lease
        return None

    async def _add_settlements(self, leases: list[Lease], outcome: Settlement, claimed: dict[Lease, None]) -> None:
        request = AddToTransactionRequest(transaction=self._shared.transaction)
        request.settlements.group_id = leases[0].table.group
        for lease in leases:
            request.settlements.settlements.add(delivery_id=lease.id).MergeFrom(outcome)
        self._note_request()
        response = await self._coordinator.call("AddToTransaction", request, AddToTransactionResponse)
        errors = []
        for lease, result in zip(leases, response.results, strict=True):
            if result.HasField("error"):
                errors.append(error := status.from_message(result.error))
                error.message = f"{describe(lease.job)}: {error.message}"
            else:
                del claimed[lease]
                lease.table.forget(lease)
                lease.job._expires = float("inf")
                self._leases.append(lease)
        if errors:
            raise errors[0]


def _requests(leases: list[Lease]) -> Iterable[list[Lease]]:
    for group in dict.fromkeys(lease.table.group for lease in leases):
        members = [lease for lease in leases if lease.table.group == group]
        for start in range(0, len(members), _SETTLEMENTS_PER_REQUEST):
            yield members[start : start + _SETTLEMENTS_PER_REQUEST]
