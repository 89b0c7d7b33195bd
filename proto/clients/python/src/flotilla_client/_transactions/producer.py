"""The holder of a transactional ID, which has one open transaction at a time."""

import threading
from typing import cast

from .. import _check
from .._consume.consumer import ConsumerCore
from .._options import ProducerOptions, TransactionOptions
from .._produce.producer import ProducerCore
from .._session import Resource, Session
from .coordinator import Coordinator
from .transaction import TransactionCore


class TransactionalCore(Resource):
    kind = "transactional producer"

    def __init__(self, session: Session, transactional_id: str, options: TransactionOptions) -> None:
        super().__init__(session)
        _check.keywords(options, TransactionOptions)
        timeout = _check.seconds("transaction_timeout", options.get("transaction_timeout", 60))
        self._options = cast(
            "ProducerOptions", {name: value for name, value in options.items() if name != "transaction_timeout"}
        )
        self._options["delivery_timeout"] = min(
            timeout, _check.seconds("delivery_timeout", options.get("delivery_timeout", 120))
        )
        # It validates the options, and remembers the topics that were checked for warnings.
        self._prototype = ProducerCore(session, self._options)
        self._coordinator = Coordinator(session.transport, _check.identifier("transactional_id", transactional_id), timeout)
        self._current: TransactionCore | None = None
        self._lock = threading.Lock()
        session.resources.add(self)

    def begin(self, consumer: ConsumerCore | None) -> TransactionCore:
        self.check()
        if consumer and not consumer.is_transactional:
            raise _check.invalid("transactional", False, "True in the options of a transaction's consumer")
        if consumer and consumer.session is not self.session:
            raise _check.invalid("consumer", "from another client", "one from the producer's client")
        with self._lock:
            if self._current and not self._current.ending:
                raise RuntimeError("a transaction is already open; end it, or use one transactional ID for each thread or task")
            self._current = TransactionCore(self.session, self._options, self._coordinator, consumer)
            self._current.share_checks(self._prototype)
            return self._current

    async def _open(self) -> None:
        await self._coordinator.prepare()

    async def _close(self, cause: BaseException | None) -> None:
        self.closed = True
        if self._current:
            await self._current.close(cause)
        if self._coordinator.pending:
            await self.session.call(self._coordinator.prepare)
