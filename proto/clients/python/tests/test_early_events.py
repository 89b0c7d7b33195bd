"""No callback or result is lost if its event precedes the application's first use of the object.

Callbacks are arguments of the constructor, so each row lets the event happen before the call that reports it.
"""

from typing import Any

import pytest
from apis import Api, Body, done, each_api, entered
from fake import T0, FakeNode, batch, wait_for


def await_heartbeats(node: FakeNode) -> None:
    """Returns when the member has processed all scripted responses."""
    wait_for(lambda: not node.script["Heartbeat"])
    count = len(node.requests["Heartbeat"])
    wait_for(lambda: len(node.requests["Heartbeat"]) > count + 1)


async def rebalance(node: FakeNode, api: Api, client: Any, callback: str) -> None:
    calls: list[object] = []

    async def record(partitions: object) -> None:
        calls.append(partitions)

    node.log[0] = [batch(0, 1)]
    node.assign(0)
    async with entered(client.consumer("t", group="g", **{callback: api.callback(record)})) as consumer:
        await_heartbeats(node)
        assert len(await done(consumer.poll())) == 1
        if callback == "on_revoke":
            node.assign()
        elif callback == "on_lost":
            node.script["Heartbeat"].append({"member_epoch": 1, "session_timeout": {"nanos": 1}})
        await_heartbeats(node)
        await done(consumer.poll(0))
        assert calls == [[T0]]


async def work(node: FakeNode, api: Api, client: Any, callback: str) -> None:
    calls: list[tuple[str, bytes]] = []

    async def handler(job: Any) -> None:
        calls.append(("handler", job.value))

    async def on_settled(job: Any, _: object) -> None:
        calls.append(("on_settled", job.value))
        worker.stop()

    node.enqueue(b"a")
    worker = client.worker("t", group="g", handler=api.callback(handler), on_settled=api.callback(on_settled))
    await done(worker.run())
    assert (callback, b"a") in calls


async def deliver(node: FakeNode, api: Api, client: Any, _: str) -> None:
    delivery = await done(client.producer().send("t", b"a"))
    wait_for(delivery.done)
    assert (await done(delivery.result())).offset == 0


ROWS: dict[str, Body] = {
    "on_assign": rebalance,
    "on_revoke": rebalance,
    "on_lost": rebalance,
    "handler": work,
    "on_settled": work,
    "Delivery": deliver,
}


@each_api
@pytest.mark.parametrize("name", ROWS)
def test_an_early_event_is_not_missed(node: FakeNode, api: Api, name: str) -> None:
    api.run(lambda client: ROWS[name](node, api, client, name))
