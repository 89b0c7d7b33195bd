"""Runs a worker in another thread, while the test sends and inspects its jobs."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from apis import Api, done
from programs import wait_for
from scratch import Scratch

import flotilla_client as fc


@contextmanager
def working(api: Api, queue: Scratch, handler: Any, **options: Any) -> Iterator[None]:
    workers = []

    async def body(client: Any) -> None:
        workers.append(worker := client.worker(queue.name, handler=handler, **options))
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


def settled(queue: Scratch, offset: int = 0) -> fc.JobStatus:
    """Waits until a job has succeeded or failed."""
    wait_for(lambda: queue.job(offset).state not in ("waiting", "running"))
    return queue.job(offset)
