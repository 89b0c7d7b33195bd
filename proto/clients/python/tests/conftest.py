"""Fixtures that isolate a test from the environment, and give it a topic on the session's node."""

import os
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest
from proxy import Proxy
from scratch import Scratch

import flotilla_client as fc
from flotilla_client.testing import DevServer

PROGRAMS = os.environ.get("FLOTILLA_BIN")


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.startswith(("FLOTILLA_", "OTEL_")):
            monkeypatch.delenv(name)


@pytest.fixture(scope="session")
def programs() -> Path:
    if not PROGRAMS:
        pytest.skip("requires the programs in $FLOTILLA_BIN/plain")
    return Path(PROGRAMS, "plain")


@pytest.fixture(scope="session")
def server(programs: Path) -> Iterator[DevServer]:
    # A rebalance takes a few heartbeats.
    with DevServer(programs / "flotilla-server", settings={"broker.groups.heartbeat_interval": "100ms"}) as server:
        yield server


@pytest.fixture
def endpoint(server: DevServer, monkeypatch: pytest.MonkeyPatch) -> str:
    """Makes the node the default of `connect`, also in child processes."""
    monkeypatch.setenv("FLOTILLA_ENDPOINTS", server.endpoint)
    return server.endpoint


@pytest.fixture
def proxy(endpoint: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    """Makes a proxy of the node the default of `connect`. List it before `client`."""
    with Proxy(endpoint) as proxy:
        monkeypatch.setenv("FLOTILLA_ENDPOINTS", proxy.endpoint)
        monkeypatch.setenv("FLOTILLA_FORWARD", "true")
        yield proxy


@pytest.fixture
def client(endpoint: str) -> Iterator[fc.Client]:
    with fc.connect() as client:
        yield client


@pytest.fixture
def topic(endpoint: str) -> Iterator[Scratch]:
    with fc.connect(endpoint, forward=False) as observer:
        yield Scratch(observer, observer.create_topic(f"t{uuid4().hex[:12]}", partitions=1).name)


@pytest.fixture
def queue(topic: Scratch) -> Scratch:
    """The topic, with a queue group of the same name. No lease or backoff ends during a test."""
    topic.client.configure_queue_group(topic.name, lease=3600, backoff=3600, backoff_max=3600)
    return topic
