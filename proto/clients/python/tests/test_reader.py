"""The fields of a record, and the positions of a reader."""

import pickle
import threading
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from apis import Api, collect, done, each_api
from scratch import Scratch

import flotilla_client as fc
from flotilla_client import _runtime


@each_api
def test_a_record_keeps_its_fields(queue: Scratch, api: Api) -> None:
    name, headers = queue.name, [("a", b"1"), ("a", "é".encode()), ("routing-key", b"eu.de")]
    fields: dict[str, Any] = {"key": bytearray(b"k"), "message_id": "m", "routing_key": "eu.de", "timestamp_ms": 7}

    async def body(client: Any) -> None:
        producer = client.producer()
        delivery = await done(producer.send(name, '"é"', headers=[("a", memoryview(b"1")), ("a", "é")], **fields))
        assert await done(delivery.result()) == fc.Receipt(name, 0, 0)
        for value in (None, b"", memoryview(b"a-b-")[::2]):
            await done(producer.send(name, value, key=value))
        await done(producer.flush())
        first, *others = await collect(client.reader(name, until_end=True))
        [job] = await done(client.receiver(name).receive(max_jobs=1))
        assert [(record.key, record.value) for record in others] == [(None, None), (b"", b""), (b"ab", b"ab")]
        assert (type(first), type(job), job.attempt) == (fc.Record, fc.Job, 1)
        for record in (first, job):
            assert (record.address, record.key, record.message_id, record.timestamp_ms) == (f"{name}/0@0", b"k", "m", 7)
            assert (record.json(), record.header("a"), record.header("b")) == ("é", "é".encode(), None)
            assert (list(record.headers), record.routing_key, record.schema_id) == (headers, "eu.de", None)
            assert pickle.loads(pickle.dumps(record)) == record

    api.run(body)


@each_api
def test_a_reader_starts_and_seeks_at_each_kind_of_position(topic: Scratch, api: Api) -> None:
    future = datetime.now(UTC) + timedelta(days=1)
    positions = [("earliest", 0), ("latest", 3), (1, 1), (datetime.fromtimestamp(0, UTC), 0), (future, 3)]

    async def body(client: Any) -> None:
        seeking = client.reader(topic.name)
        for position, offset in positions:
            for start in (position, {0: position}):
                reader = client.reader(topic.name, start=start, until_end=True)
                assert [record.offset for record in await collect(reader)] == list(range(offset, 3))
                assert (reader.at_end(), await done(reader.poll()), reader.positions()) == (True, [], {0: 3})
            await done(seeking.seek(0, position))
            assert seeking.positions() == {0: offset}
        await done(seeking.seek(0, 1))
        assert [record.offset for record in await done(seeking.poll(max_records=1))] == [1]
        assert seeking.positions() == {0: 2}

    topic.send(*"abc")
    api.run(body)


def test_a_position_outside_the_log_follows_the_policy(
    client: fc.Client, topic: Scratch, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The warning precedes the record, even if the library's thread is late.
    drain, caller = _runtime.dispatcher().drain, threading.current_thread()
    monkeypatch.setattr(_runtime.dispatcher(), "drain", lambda: threading.current_thread() is caller and drain())
    topic.send("a")
    reader = client.reader(topic.name, start=9)
    for _ in range(2):
        with pytest.raises(fc.OffsetOutOfRangeError):
            reader.poll()
    reader.seek(0, 0)
    assert next(reader).offset == next(client.reader(topic.name, start=9, out_of_range="earliest")).offset == 0
    assert [(one.name, one.levelname) for one in caplog.records if topic.name in one.message] == [
        ("flotilla_client", "WARNING")
    ]
