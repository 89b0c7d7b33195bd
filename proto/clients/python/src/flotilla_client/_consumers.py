"""The reader, the group consumer and the receiver."""

import itertools
from collections.abc import Iterable, Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any

from . import _check, _runtime
from ._errors import ClosedError, FlotillaError
from ._modes import deadline_in
from ._options import ConsumerOptions, ReaderOptions, ReceiverOptions
from ._session import Resource, Session, flush_timeout
from ._types import Job, Rebalance, Record, TopicPartition

_CALLBACKS = ("on_assign", "on_revoke", "on_lost")
_POLL_IDS = itertools.count()
# The consumer that has invoked the current callback.
_INVOKER: ContextVar[object] = ContextVar("flotilla_callback", default=None)
# Nothing is prefetched, so a shorter wait would end before the leader can respond.
_RECEIVE_WAIT_MIN = 0.1


def names(topics: str | Iterable[str]) -> list[str]:
    return list(topics) if isinstance(topics, Iterable) and not isinstance(topics, str | bytes) else [topics]


class Poller(Resource):
    _is_open = False

    async def poll(self, timeout: float | None, max_records: int) -> list[Record]:
        """Never waits after it has taken records, so a cancellation loses none. After a signal, it puts them back."""
        deadline = deadline_in(timeout)
        await self.session.mode.checkpoint()
        if not self._is_open:
            await self.call("open")
            self._is_open = True
        while True:
            self.check()
            arguments = {"max_records": max_records, "id": next(_POLL_IDS)}
            try:
                polled = await self.result(self.handle.call("poll", arguments), deadline)
                if isinstance(polled, list):
                    return polled
            except BaseException as error:
                with suppress(FlotillaError):
                    self.handle.call("unread", {"id": arguments["id"]})
                if isinstance(error, TimeoutError):
                    return []
                raise
            await self._rebalance(polled)

    async def next(self) -> Record | None:
        """Returns None once the object is closed or at its end."""
        try:
            records = await self.poll(None, 1)
        except ClosedError as error:
            if self.closed or error.message.startswith(f"the {self.kind} is closed"):
                return None
            raise
        return records[0] if records else None

    async def _rebalance(self, rebalance: Rebalance) -> None:
        """Invokes a callback of a group consumer."""


class ReaderCore(Poller):
    kind = "reader"

    def __init__(self, session: Session, topic: str, options: ReaderOptions) -> None:
        super().__init__(session, {**_check.keywords(options, ReaderOptions), "topic": topic})
        self._last: dict[str, object] = {}
        session.resources.add(self)

    def query(self, method: str) -> Any:
        """Once the reader is closed, returns the last result."""
        return self._last[method] if self._last else self.handle.call(method)

    async def _close(self, cause: BaseException | None) -> None:
        self._last = {method: self.query(method) for method in ("positions", "at_end")}
        await super()._close(cause)


class ConsumerCore(Poller):
    kind = "consumer"

    def __init__(self, session: Session, topics: str | Iterable[str], group: str, options: ConsumerOptions) -> None:
        given = dict(_check.keywords(options, ConsumerOptions))
        self._callbacks = {name: callback for name in _CALLBACKS if (callback := given.pop(name, None)) is not None}
        for name, callback in self._callbacks.items():
            session.mode.check_callback(name, callback, "partitions")
        given |= {"topics": topics, "group": group, "callbacks": list(self._callbacks), "client_id": "flotilla-python"}
        super().__init__(session, given)
        self.handle.set_group(group)
        self._is_closing = self._has_left = False
        session.resources.add(self)

    async def commit(self, offsets: Mapping[TopicPartition, int] | None) -> None:
        if offsets is not None and not isinstance(offsets, Mapping):
            raise _check.wrong_type("offsets", offsets, "a mapping from TopicPartition to the next offset to read")
        # A callback of `close` cannot know whether the last records were processed.
        await self.call("commit", offsets=offsets, processed_only=self._is_closing and _INVOKER.get() is self)

    async def _rebalance(self, rebalance: Rebalance) -> None:
        has_failed = True
        try:
            await self._invoke(rebalance)
            has_failed = False
        finally:
            if not self._has_left:
                self.handle.call("rebalanced", {"failed": has_failed})

    async def _invoke(self, rebalance: Rebalance) -> None:
        if rebalance.partitions and callable(callback := self._callbacks.get(rebalance.callback)):
            with _runtime.bound(_INVOKER, self):
                await self.session.mode.resolve(callback(rebalance.partitions))

    async def _close(self, cause: BaseException | None) -> None:
        """A call from a callback completes the close, because the client may be disconnected afterwards."""
        is_first, is_callback = not self._is_closing, _INVOKER.get() is self
        if not is_first and not is_callback:
            return
        self._is_closing, has_failed = True, False
        try:
            for rebalance in self.handle.call("last_rebalances") if is_first else ():
                await self._invoke(rebalance)
        except BaseException:
            has_failed = True
            raise
        finally:
            if not self._has_left:
                self._has_left = self.closed = True
                await self.request("close", {"failed": has_failed, "timeout": flush_timeout(cause)})


class ReceiverCore(Resource):
    kind = "receiver"

    def __init__(self, session: Session, topics: str | Iterable[str], group: str | None, options: ReceiverOptions) -> None:
        topics = names(topics)
        super().__init__(session, {**_check.keywords(options, ReceiverOptions), "topics": topics, "group": group})
        self.handle.set_group(group or topics[0])
        session.resources.add(self)

    async def receive(self, timeout: float | None, max_jobs: int) -> list[Job]:
        self.check()
        await self.result(self.handle.call("open"))
        deadline = deadline_in(None if timeout is None else max(timeout, _RECEIVE_WAIT_MIN))
        try:
            return await self.result(self.handle.call("receive", {"max_jobs": max_jobs}), deadline)
        except TimeoutError:
            return []
