"""Every callback can stop, flush and close."""

import asyncio
import threading
from typing import Any
from unittest.mock import patch

import pytest
from apis import Api, done, each_api
from fake import FakeNode, batch, error

import flotilla_client as fc


@each_api
@pytest.mark.parametrize("action", ["stop", "close"])
@pytest.mark.parametrize(
    ("name", "count", "concurrency"),
    [("handler", 1, 1), ("handler", 1, 3), ("handler", 2, 1), ("on_settled", 1, 1), ("on_settled", 2, 1)],
)
def test_worker_callbacks(node: FakeNode, api: Api, action: str, name: str, count: int, concurrency: int) -> None:
    returned: list[bytes] = []

    async def body(client: Any) -> None:
        barrier: Any = (asyncio.Barrier if api.is_async else threading.Barrier)(count * concurrency)
        # Keeps one worker from taking the jobs of both.
        started: Any = type(barrier)(count * concurrency)

        async def handler(job: fc.Job) -> None:
            await done(started.wait())

        async def callback(job: fc.Job, *_: object) -> None:
            producer = client.producer()
            for step in (producer.flush, producer.close):
                await done(producer.send("t", "v"))
                await done(step())
            await done(client.producer().send("t", "v"))
            await done(barrier.wait())
            for worker in workers:
                await done(worker.stop() if action == "stop" else client.close())
            returned.append(job.value or b"")

        callbacks = {"handler": api.callback(handler), name: api.callback(callback)}
        workers = [
            client.worker("t", group="g", concurrency=concurrency, shutdown_timeout=3600, **callbacks) for _ in range(count)
        ]
        await api.run_workers(workers)

    for index in range(count):
        node.enqueue(*(bytes([index, slot]) for slot in range(concurrency)))
    api.run(body)
    assert [node.outcomes(job) for job in returned] == [["ACK"]] * count * concurrency
    assert len(node.values()) == 3 * len(returned)


@each_api
@pytest.mark.parametrize(("raised", "outcome"), [(fc.Reject("bad"), "REJECT"), (ValueError(), "RETRY")])
def test_a_closed_client_disconnects_after_the_handler_has_ended(
    node: FakeNode, api: Api, raised: Exception, outcome: str
) -> None:
    async def body(client: Any) -> None:
        async def handler(job: fc.Job) -> None:
            await done(client.close())
            raise raised

        transport = client._core.transport
        with patch.object(transport, "close", wraps=transport.close) as disconnect:
            await api.run_workers([client.worker("t", group="g", handler=api.callback(handler), shutdown_timeout=3600)])
        disconnect.assert_awaited_once()

    node.enqueue(b"a")
    api.run(body)
    assert node.outcomes(b"a") == [outcome]


@each_api
@pytest.mark.parametrize("target", ["consumer", "client"])
@pytest.mark.parametrize(
    ("cause", "expected"),
    [
        ("assignment", ["on_assign", "on_revoke"]),
        ("revocation", ["on_revoke"]),
        ("consumer", ["on_revoke"]),
        ("client", ["on_revoke"]),
        ("fencing", ["on_lost"]),
    ],
)
def test_rebalance_callbacks(node: FakeNode, api: Api, target: str, cause: str, expected: list[str]) -> None:
    events = []

    async def body(client: Any) -> None:
        objects: dict[str, Any] = {}

        def closing(name: str) -> Any:
            async def callback(_: object) -> None:
                if objects:
                    events.append(name)
                    await done(objects[target].close())

            return api.callback(callback)

        callbacks = {name: closing(name) for name in ("on_assign", "on_revoke", "on_lost")}
        consumer = client.consumer("t", group="g", auto_commit_interval=3600, **callbacks)
        await done(consumer.poll())
        await done(consumer.poll(0))
        objects.update(consumer=consumer, client=client)
        if cause in objects:
            await done(objects[cause].close())
            return
        if cause == "fencing":
            node.script["CommitOffsets"].append({"errors": [{"topic": "t", "error": error("FENCED_MEMBER_EPOCH", "REJOIN")}]})
            with pytest.raises(fc.FencedError):
                await done(consumer.commit())
        else:
            node.assign(*range(2 if cause == "assignment" else 0))
        with pytest.raises(fc.ClosedError):
            await done(consumer.poll())

    node.partitions, node.log[0] = 2, [batch(0, 2)]
    node.assign(0)
    api.run(body)
    assert (events, node.commits()) == (expected, [2])
    assert sum(bool(request.leave) for request in node.requests["Heartbeat"]) == 1
