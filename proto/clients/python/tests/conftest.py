"""Fixtures that isolate a test from the environment and give it a fake node."""

import os
from collections.abc import Iterator

import pytest
from fake import FakeNode, LeaseClock

import flotilla_client as fc
from flotilla_client._net import routes
from flotilla_client._queue import credit, dispatcher, scheduler


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.startswith(("FLOTILLA_", "OTEL_")):
            monkeypatch.delenv(name)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> LeaseClock:
    monkeypatch.setattr(dispatcher, "_clock", clock := LeaseClock())
    return clock


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch, clock: LeaseClock) -> Iterator[FakeNode]:
    monkeypatch.setattr(routes, "REFRESH_INTERVAL", 0.01)
    monkeypatch.setattr(routes, "UNKNOWN_TOPIC_WAIT", 0.05)
    monkeypatch.setattr("flotilla_client._consume.member._RESPONSE_TIMEOUT", 60)
    with FakeNode() as node:
        monkeypatch.setenv("FLOTILLA_ENDPOINTS", node.endpoint)
        yield node


@pytest.fixture(params=["current node", "older node"])
def each_node(node: FakeNode, request: pytest.FixtureRequest) -> None:
    node.is_older = request.param == "older node"


@pytest.fixture
def prefetching(monkeypatch: pytest.MonkeyPatch) -> None:
    """Workers start as if they had measured a fast handler, so they keep waiting jobs until the clock advances."""

    def measured(concurrency: int, prefetch: int) -> credit.Capacity:
        capacity = credit.Capacity(concurrency, prefetch)
        capacity.record_duration(0.001)
        return capacity

    monkeypatch.setattr(scheduler, "Capacity", measured)


@pytest.fixture
def client(node: FakeNode) -> Iterator[fc.Client]:
    with fc.connect() as client:
        yield client
