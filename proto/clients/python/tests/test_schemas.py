"""JSON jobs in topics with a schema: each place of the schema ID, each way to receive a record, and new versions."""

import json
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import flotilla_client as fc
from flotilla_client.testing import DevServer

CENTS = {"name": "cents", "type": "int"}
SCHEMAS = {
    "json": ("json-schema", '{"type": "object", "properties": {"cents": {"type": "integer"}}}'),
    "avro": ("avro", json.dumps({"type": "record", "name": "Order", "fields": [CENTS]})),
    "protobuf": ("protobuf", 'syntax = "proto3"; message Order { int32 cents = 1; }'),
    "second": ("protobuf", 'syntax = "proto3"; message Other { string name = 1; } message Order { int32 cents = 1; }'),
    "growing": ("avro", json.dumps({"type": "record", "name": "Growing", "fields": [CENTS]})),
}
# Each topic, with its settings and the end of the stored value of {"cents": 25}. Avro's byte is also valid JSON.
TOPICS = {
    f"{subject}-{framing}": ({"schema_subject": subject, "schema_framing": framing, **more}, stored)
    for subject, more, stored in [
        ("json", {}, b"25}"),
        ("avro", {}, b"2"),
        ("protobuf", {}, b"\x08\x19"),
        ("second", {"schema_message": "Order"}, b"\x08\x19"),
    ]
    for framing in ("prefix", "batch")
}


@pytest.fixture(scope="module")
def node(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevServer]:
    schemas = {name: {"versions": [{"format": kind, "definition": text}]} for name, (kind, text) in SCHEMAS.items()}
    topics = {name: settings for name, (settings, _) in TOPICS.items()}
    topics |= {"no-id": {"schema_subject": "protobuf"}, "growing": {"schema_subject": "growing"}, "plain": {}}
    file = tmp_path_factory.mktemp("schemas") / "definitions.json"
    file.write_text(json.dumps({"schemas": schemas, "topics": {name: {"partitions": 1, **it} for name, it in topics.items()}}))
    with DevServer(programs / "flotilla-server", definitions=file) as server:
        yield server


def collect(count: int, poll: Callable[[], list[fc.Record] | list[fc.Job]]) -> list[fc.Record]:
    records: list[fc.Record] = []
    while len(records) < count:
        records += poll()
    return records


def receive_in_every_way(node: DevServer, topic: str, count: int) -> Iterator[list[fc.Record]]:
    """Each way has a new client, which knows no schema. The short timeouts can end a poll while it fetches one."""
    with fc.connect(node.endpoint) as client:
        yield list(client.reader(topic, until_end=True))
    with fc.connect(node.endpoint) as client, client.reader(topic) as reader:
        yield collect(count, lambda: reader.poll(0.001))
    with fc.connect(node.endpoint) as client, client.consumer(topic, group=f"{topic}-consumers", auto_commit=False) as consumer:
        yield collect(count, lambda: consumer.poll(0.001))
    with fc.connect(node.endpoint) as client, client.receiver(topic) as receiver:
        jobs = collect(count, lambda: receiver.receive(0.1))
        yield jobs
        receiver.reject([job for job in jobs if isinstance(job, fc.Job)])
        while client.queue(topic).depth():
            pass
    with fc.connect(node.endpoint) as client:
        yield sorted((letter.record for letter in client.list_dead_letters(topic)), key=lambda record: record.offset)
    with fc.connect(node.endpoint) as client:
        yield sorted(client.reader(f"{topic}.{topic}.dlq", until_end=True), key=lambda record: -record.json()["cents"])


@pytest.mark.parametrize("topic", TOPICS)
def test_a_job_is_converted_in_both_directions_and_keeps_its_stored_value(node: DevServer, topic: str) -> None:
    sent = [{"cents": 25}, {"cents": 0}]
    with fc.connect(node.endpoint) as client:
        for job in sent:
            client.queue(topic).send(job)
    for records in receive_in_every_way(node, topic, 2):
        assert [record.json() for record in records] == sent
        value = records[0].value or b""
        assert value.endswith(TOPICS[topic][1]) and value.startswith(b"\0") == topic.endswith("prefix")


def test_a_protobuf_value_without_an_id_is_read_with_the_latest_version(node: DevServer) -> None:
    with fc.connect(node.endpoint) as client:
        client.producer().send("no-id", b"\x08\x19").result()
        assert [record.json() for record in client.reader("no-id", until_end=True)] == [{"cents": 25}]


def test_a_running_sender_and_its_reader_follow_a_new_version(node: DevServer) -> None:
    old, new = {"cents": 1}, {"cents": 2, "note": "new"}
    with fc.connect(node.endpoint) as client:
        queue = client.queue("growing")
        queue.send(old)
        with pytest.raises(fc.InvalidArgumentError, match=r"growing@1.*note"):
            queue.send(new)
        schema = {"type": "record", "name": "Growing", "fields": [CENTS, {"name": "note", "type": "string", "default": ""}]}
        body, headers = json.dumps({"schema": json.dumps(schema)}).encode(), {"Content-Type": "application/json"}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.open(urllib.request.Request(f"{node.web_url}/subjects/growing/versions", body, headers)).close()
        queue.send(new)
        assert [record.json() for record in client.reader("growing", until_end=True)] == [old, new]


def test_values_that_only_resemble_a_schema_are_unchanged(node: DevServer) -> None:
    numbers = [b"\0" + (1_000 + index).to_bytes(4, "big") for index in range(20)]
    forwarded = fc.NewRecord('{"cents": 5}', headers={"__value_schema_id": b"\0\0\0\3\xe7"})
    with fc.connect(node.endpoint) as client:
        client.producer().send_batch("plain", ["7", forwarded, *numbers], partition=0).result()
        scalar, with_header, *binary = client.reader("plain", until_end=True)
    assert (scalar.json(), with_header.json(), [record.value for record in binary]) == (7, {"cents": 5}, numbers)
    with pytest.raises(fc.InvalidArgumentError, match="schema id 1019"):
        binary[-1].json()
