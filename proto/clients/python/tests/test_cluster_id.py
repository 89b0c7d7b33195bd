"""A node of another cluster is skipped, unless no other node can serve the request."""

from typing import Any

import pytest
from apis import Api, done, each_api
from fake import FakeNode, batch

import flotilla_client as fc
from flotilla_client._net import routes

ANY_NODE = ["GetMetadata", "InitProducer", "Heartbeat", "CommitOffsets"]
LEADER = ["Produce", "ListOffsets", "Fetch", "Receive"]


async def call(client: Any, method: str) -> None:
    if method in ("GetMetadata", "ListOffsets"):
        await done(client.list_offsets("t"))
    elif method in ("InitProducer", "Produce"):
        delivery = await done(client.producer().send("t", "v"))
        await done(delivery.result())
    elif method == "Receive":
        await done(client.work("t", group="g", handler=print))
    else:
        consumer = client.consumer("t", group="g", auto_commit=False)
        await done(consumer.poll())
        await done(consumer.commit())


@each_api
@pytest.mark.parametrize(("method", "fails"), [(one, False) for one in ANY_NODE] + [(one, True) for one in ANY_NODE + LEADER])
def test_wrong_cluster(node: FakeNode, monkeypatch: pytest.MonkeyPatch, api: Api, method: str, fails: bool) -> None:
    async def body(client: Any) -> None:
        node.foreign = {method}
        if fails:
            leader.foreign = {method}
            with pytest.raises(fc.InvalidArgumentError, match="another cluster") as raised:
                await call(client, method)
            assert not raised.value.retriable and not raised.value.outcome_unknown
        else:
            await call(client, method)
            assert leader.requests[method]

    monkeypatch.setattr(routes, "REFRESH_INTERVAL", 3600)
    with FakeNode() as leader:
        node.leader, leader.log[0] = leader.endpoint, [batch(0, 1)]
        node.assign(0)
        leader.assign(0)
        api.run(body)


def test_metadata_from_an_older_node_of_another_cluster_is_ignored(node: FakeNode, client: fc.Client) -> None:
    node.script["GetMetadata"].append({"cluster_id": "other", "controller_node_id": 1, "metadata_epoch": 9})
    assert client.list_offsets("t") == {0: 0}
