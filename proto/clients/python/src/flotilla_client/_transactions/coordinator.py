"""The calls of one transactional ID to its coordinator. Runs on the I/O thread."""

import asyncio
import uuid
from dataclasses import dataclass, field
from typing import TypeVar

from google.protobuf.message import Message

from .._errors import FlotillaError
from .._net.retry import Backoff
from .._net.transport import Transport
from .._proto import transactions_pb2 as pb
from .._queue.leases import Lease

M = TypeVar("M", bound=Message)

# These refusals of a commit prove that no earlier attempt has committed the transaction.
_NOT_COMMITTED = ("TRANSACTION_TIMED_OUT", "TRANSACTION_ABORTABLE", "INVALID_TXN_STATE", "INVALID_PRODUCER_EPOCH")


@dataclass
class Ending:
    """How a transaction must end. It remains pending until the coordinator has confirmed it."""

    commit: bool
    # Whether the cluster may know of the transaction.
    has_requests: bool
    # The jobs whose settlements the transaction contains.
    leases: list[Lease] = field(default_factory=list)
    # Whether an attempt to commit may have taken effect.
    is_uncertain: bool = False
    is_committed: bool = False
    refusal: FlotillaError | None = None


def is_fatal(error: FlotillaError) -> bool:
    """Whether the producer cannot continue. Initializing it again would fence its successor."""
    return error.reason in ("PRODUCER_FENCED", "UNAUTHENTICATED", "UNSUPPORTED_VERSION") and not error.retriable


class Coordinator:
    def __init__(self, transport: Transport, transactional_id: str, timeout: float) -> None:
        # Replaced after each transaction, because each has its own epoch.
        self.context = pb.TransactionContext(transactional_id=transactional_id)
        self.pending: Ending | None = None
        self.failure: FlotillaError | None = None
        self._transport = transport
        self._timeout = timeout
        self._is_initialized = False
        self._request_id = str(uuid.uuid4())
        self._lock = asyncio.Lock()

    async def prepare(self) -> None:
        """Initializes the producer, or ends its previous transaction."""
        async with self._lock:
            if self.failure:
                raise self.failure.with_traceback(None)
            if not self._is_initialized:
                await self._initialize()
            if ending := self.pending:
                if ending.commit:
                    await self._commit(ending)
                if not ending.commit:
                    await self._abort(ending)

    async def call(self, method: str, request: Message, response: type[M], ending: Ending | None = None) -> M:
        """Retries the same request, which the coordinator recognizes."""
        transport = self._transport
        backoff = Backoff(f"transaction {self.context.transactional_id}", transport.settings.timeout)
        while True:
            was_uncertain = bool(ending and ending.is_uncertain)
            if ending:
                ending.is_uncertain = True  # Remains set if the call is cancelled.
            try:
                timeout = backoff.attempt_timeout()
                return await transport.call(transport.preferred, f"Transactions/{method}", request, response, timeout)
            except FlotillaError as error:
                if ending:
                    ending.is_uncertain = was_uncertain or error.outcome_unknown
                await (backoff.wait if error.outcome_unknown else backoff.retry)(error)

    async def _initialize(self) -> None:
        request = pb.InitProducerRequest(transactional_id=self.context.transactional_id, request_id=self._request_id)
        request.transaction_timeout.FromMilliseconds(round(1000 * self._timeout))
        if self._is_initialized:
            request.producer_id, request.producer_epoch = self.context.producer_id, self.context.producer_epoch
        self._adopt(await self.call("InitProducer", request, pb.InitProducerResponse))
        self._is_initialized, self._request_id = True, str(uuid.uuid4())

    async def _commit(self, ending: Ending) -> None:
        """A refusal turns the ending into an abort."""
        try:
            await self._end(ending)
        except FlotillaError as error:
            if _is_transient(error):
                error.outcome_unknown = True  # Even if no attempt has arrived, the next call retries the commit.
                raise
            if is_fatal(error) or (ending.is_uncertain and error.reason not in _NOT_COMMITTED):
                error.outcome_unknown = ending.is_uncertain
                raise self._fail(ending, error) from None
            ending.commit, ending.is_uncertain, ending.refusal = False, False, error
            return
        ending.is_committed = True
        self._finish(ending, None)

    async def _abort(self, ending: Ending) -> None:
        try:
            try:
                await self._end(ending)
            except FlotillaError as error:
                if _is_transient(error) or is_fatal(error):
                    raise
                # The transaction has timed out or never started. This fails if another producer has taken over.
                await self._initialize()
        except FlotillaError as error:
            if _is_transient(error):
                raise
            raise self._fail(ending, error) from None
        self._finish(ending, FlotillaError("the transaction was aborted", reason="TRANSACTION_ABORTABLE"))

    async def _end(self, ending: Ending) -> None:
        if ending.has_requests:
            request = pb.EndTransactionRequest(transaction=self.context, commit=ending.commit)
            self._adopt(
                await self.call("EndTransaction", request, pb.EndTransactionResponse, ending if ending.commit else None)
            )

    def _adopt(self, response: pb.InitProducerResponse | pb.EndTransactionResponse) -> None:
        self.context = pb.TransactionContext(
            transactional_id=self.context.transactional_id,
            producer_id=response.producer_id,
            producer_epoch=response.producer_epoch,
        )

    def _fail(self, ending: Ending, error: FlotillaError) -> FlotillaError:
        self.failure = error
        self._finish(ending, error)
        return error

    def _finish(self, ending: Ending, error: FlotillaError | None) -> None:
        self.pending = None
        for lease in ending.leases:
            lease.table.report(lease.job, error)


def _is_transient(error: FlotillaError) -> bool:
    return error.retriable or error.outcome_unknown
