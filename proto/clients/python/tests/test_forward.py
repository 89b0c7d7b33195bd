"""With `forward`, the client dials only the given endpoints."""

import socket
from collections.abc import Iterator
from typing import Any

import pytest
from apis import Api, done, each_api
from fake import FakeNode

import flotilla_client as fc


@pytest.fixture
def unreachable() -> Iterator[str]:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{unused.getsockname()[1]}"


@each_api
def test_every_call_goes_to_a_given_endpoint(
    node: FakeNode, unreachable: str, monkeypatch: pytest.MonkeyPatch, api: Api
) -> None:
    async def body(client: Any) -> None:
        await done((await done(client.producer().send("t", "v"))).result())
        assert await done(client.reader("t").poll())
        worker: Any = client.worker("t", group="g", handler=lambda _: worker.stop())
        await done(worker.run())

    monkeypatch.setenv("FLOTILLA_FORWARD", "1")
    node.leader = unreachable
    node.enqueue(b"a")
    api.run(body)
    assert {node.forwarded[method] for method in ("GetMetadata", "Produce", "ListOffsets", "Fetch", "Receive")} == {"true"}


def test_the_client_fails_over_among_the_given_endpoints(unreachable: str) -> None:
    with FakeNode() as first, FakeNode() as second:
        first.leader = second.leader = unreachable
        with fc.connect([first.endpoint, second.endpoint], forward=True) as client:
            client.producer().send("t", "a").result()
            used, other = (first, second) if first.values() else (second, first)
            used.__exit__()
            client.producer().send("t", "b").result()
        assert other.values() == [b"b"]


def test_an_older_node_is_an_error(node: FakeNode) -> None:
    node.forwards = False
    with pytest.raises(fc.UnsupportedError, match=f"{node.endpoint} cannot forward requests; upgrade"):
        fc.connect(forward=True)


def test_an_unreachable_advertised_address_is_explained(node: FakeNode, unreachable: str) -> None:
    node.leader = unreachable
    with fc.connect(timeout=1) as client, pytest.raises(fc.UnavailableError, match=r"node 1 advertises.*forward=True"):
        client.list_offsets("t")


def test_the_variable_is_validated_unless_the_argument_is_set(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FLOTILLA_FORWARD", "maybe")
    with pytest.raises(fc.InvalidArgumentError, match="FLOTILLA_FORWARD is 'maybe', expected true"):
        fc.connect()
    fc.connect(forward=False).close()
    assert node.forwarded["GetMetadata"] is None
