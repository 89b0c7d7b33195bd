"""Runs a worker against the fake node, while the test delivers its jobs."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from apis import Api, done
from fake import FakeNode, wait_for


@contextmanager
def working(api: Api, handler: Any, **options: Any) -> Iterator[None]:
    """Runs a worker in another thread."""
    workers = []

    async def body(client: Any) -> None:
        workers.append(worker := client.worker("t", group="g", handler=handler, **options))
        await done(worker.run())

    with ThreadPoolExecutor() as threads:
        running = threads.submit(api.run, body)
        wait_for(lambda: workers or running.done())
        try:
            yield
        finally:
            for worker in workers:
                worker.stop()
            running.result()


def deliver(node: FakeNode, value: bytes, attempt: int = 1) -> None:
    wait_for(lambda: node.requests["Open"])
    node.streams[0].deliver(value, delivery_count=attempt)


def reason(node: FakeNode, value: bytes) -> str:
    wait_for(lambda: set(node.outcomes(value)) - {"EXTEND"})
    return str([one.reason for one in node.requests["Settle"] if one.delivery_id == value][-1])
