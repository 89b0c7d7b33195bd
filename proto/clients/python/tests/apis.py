"""Runs one test body, written as a coroutine function, with either API."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import pytest

import flotilla_client as fc
from flotilla_client import aio

Body = Callable[..., Coroutine[Any, Any, Any]]


def complete(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs a coroutine that uses only the blocking API, without an event loop."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("a blocking call was suspended")


async def done(result: Any) -> Any:
    """Completes a call of either API. A coroutine runs in another task, as it does in `asyncio.gather`."""
    return await asyncio.create_task(result) if inspect.iscoroutine(result) else result


async def collect(iterator: Any) -> list[Any]:
    return [one async for one in iterator] if isinstance(iterator, AsyncIterator) else list(iterator)


@asynccontextmanager
async def entered(manager: Any) -> AsyncIterator[Any]:
    """A `with` block of either API."""
    if hasattr(manager, "__aenter__"):
        async with manager as value:
            yield value
    else:
        with manager as value:
            yield value


@dataclass
class Api:
    is_async: bool

    def run(self, body: Body) -> None:
        """Calls `body` with a client."""

        async def main() -> None:
            async with aio.connect() as client:
                await body(client)

        if self.is_async:
            asyncio.run(main())
        else:
            with fc.connect() as client:
                complete(body(client))

    def callback(self, body: Body) -> Any:
        return body if self.is_async else lambda *arguments: complete(body(*arguments))

    async def run_workers(self, workers: list[Any]) -> None:
        if self.is_async:
            await asyncio.gather(*(worker.run() for worker in workers))
        else:
            with ThreadPoolExecutor() as threads:
                list(threads.map(lambda worker: worker.run(), workers))


each_api = pytest.mark.parametrize("api", [Api(False), Api(True)], ids=["blocking", "asyncio"])
