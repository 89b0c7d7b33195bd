"""The poll loop that the reader and the group consumer share."""

from .. import _check, _clock, _runtime
from .._errors import ClosedError
from .._runtime import Tasks
from .._session import Resource, Session
from .._types import Duration, Position, Record, TopicPartition
from . import offsets
from .buffer import Buffer
from .fetcher import FetchSettings


class Poller(Resource):
    def __init__(self, session: Session, settings: FetchSettings) -> None:
        super().__init__(session)
        self._buffer = Buffer(session, settings)
        self._tasks = Tasks(self._fail)
        self._failure: BaseException | None = None

    async def poll(self, timeout: Duration | None, max_records: int) -> list[Record]:
        return await self._poll(_check.timeout(timeout), _check.integer("max_records", max_records, 1))

    async def next(self) -> Record | None:
        """Returns None once the object is closed or at its end."""
        try:
            records = await self._poll(None, 1)
            return records[0] if records else None
        except ClosedError:
            if self.closed:
                return None
            raise

    async def _poll(self, timeout: float | None, limit: int) -> list[Record]:
        """Never waits after it has taken records, so a cancellation loses none."""
        mode, buffer = self.session.mode, self._buffer
        deadline = None if timeout is None else _clock.monotonic() + timeout
        await mode.checkpoint()
        while True:
            await self.open()
            if self._failure:
                raise self._failure.with_traceback(None)
            if self._must_rebalance():
                await self._rebalance()
            elif records := buffer.take(limit):
                return records
            elif self.at_end():
                return []
            else:
                self._mark_processed()
                if not await mode.until(buffer.changed, self._is_ready, deadline and deadline - _clock.monotonic()):
                    return []

    def at_end(self) -> bool:
        return False

    def _is_ready(self) -> bool:
        return bool(self._buffer.ready or self.closed or self._failure or self._must_rebalance() or self.at_end())

    def _must_rebalance(self) -> bool:
        return False

    async def _rebalance(self) -> None:
        """Applies a change of the assignment."""

    def _mark_processed(self) -> None:
        """Called when the application has finished with all records that it has received."""

    async def _resolve(self, source: TopicPartition, to: Position) -> int:
        _check.position("to", to)
        await self.open()
        self._check_assigned(source)
        return await self.session.call(offsets.resolve, self.session, source, to, self._buffer.settings.isolation)

    def _check_assigned(self, source: TopicPartition) -> None:
        if source not in self._buffer.cursors:
            assigned = ", ".join(map(str, sorted(self._buffer.cursors))) or "none"
            raise _check.invalid("partition", str(source), f"a partition of this {self.kind} ({assigned})")

    def _fail(self, error: BaseException) -> None:
        self._failure = error
        self._buffer.changed.notify()

    async def _close(self, cause: BaseException | None) -> None:
        self.closed = True
        _runtime.post(self._tasks.cancel)
        self._buffer.close()
