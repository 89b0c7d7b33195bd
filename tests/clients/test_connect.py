"""A distributed Kafka Connect worker copies a file to a topic exactly once, and from there to another file."""

import json
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path

import pytest

from application import Application, free_addresses
from drivers.confluent import Confluent
from faults import kill_node
from nodes import Nodes

STORES = {f"{store}.storage.topic": f"connect-{store}" for store in ("config", "offset", "status")}
WORKER = {
    **STORES,
    "group.id": "connect",
    "exactly.once.source.support": "enabled",
    "consumer.isolation.level": "read_committed",
    "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    "offset.storage.partitions": 2,
    "status.storage.partitions": 2,
    "offset.flush.interval.ms": 3000,
    "scheduled.rebalance.max.delay.ms": 0,
    "plugin.discovery": "service_load",
    "rest.advertised.host.name": "127.0.0.1",
}
SOURCE = {
    "connector.class": "FileStreamSource",
    "exactly.once.support": "required",
    "transaction.boundary": "interval",
    # After a full batch, the connector withholds its buffered lines until the file grows.
    "batch.size": "1000000",
}


def create_connector(address: str, name: str, config: dict[str, str]) -> bool:
    """Returns false while the worker is starting or rebalancing."""
    with suppress(ConnectionError), closing(HTTPConnection(address)) as connection:
        connection.request("PUT", f"/connectors/{name}/config", json.dumps(config), {"Content-Type": "application/json"})
        response = connection.getresponse()
        assert response.status != HTTPStatus.BAD_REQUEST, response.read()
        return response.status in (HTTPStatus.OK, HTTPStatus.CREATED)
    return False


@pytest.mark.timeout(600)
def test_a_file_is_copied_exactly_once_across_kills(nodes: Nodes, tmp_path: Path) -> None:
    (address,) = free_addresses(1)
    source, sink, topic = tmp_path / "source.txt", tmp_path / "sink.txt", Confluent(nodes.bootstrap, "lines")
    nodes.cli(f"topic create {topic.topic} --partitions 1")
    properties = {**WORKER, "bootstrap.servers": nodes.bootstrap, "listeners": f"http://{address}"}
    application = Application(tmp_path, "org.apache.kafka.connect.cli.ConnectDistributed", properties)
    lines: list[bytes] = []

    def feed() -> None:
        added = [b"line %d" % (len(lines) + number) for number in range(200)]
        lines.extend(added)
        with source.open("ab") as file:
            file.writelines(line + b"\n" for line in added)

    def is_complete() -> bool:
        values = [row.value for row in topic.scan(partitions=1)]
        assert values == lines[: len(values)]
        return len(values) == len(lines)

    feed()
    with application.run() as worker:
        worker.wait(lambda: create_connector(address, "source", {**SOURCE, "file": str(source), "topic": topic.topic}))
        worker.wait(is_complete)
        feed()
        with kill_node(nodes, nodes.leader(topic.topic)):
            feed()
            worker.wait(is_complete)
        worker.kill_in_transaction(topic, feed)

    # The next worker reads the connector and its position in the file from the compacted topics.
    for store in STORES.values():
        nodes.compact(store)
    feed()
    with application.run() as worker:
        worker.wait(is_complete)
        config = {"connector.class": "FileStreamSink", "file": str(sink), "topics": topic.topic}
        worker.wait(lambda: create_connector(address, "sink", config))
        worker.wait(lambda: sink.exists() and sink.stat().st_size >= source.stat().st_size)
    assert sink.read_bytes() == source.read_bytes()
