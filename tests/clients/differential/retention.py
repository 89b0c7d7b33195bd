"""The records that retention and DeleteRecords remove."""

from collections.abc import Mapping

from kafka.protocol.admin import DeleteRecordsRequest

from differential.server import Observations, Rejected, Server, attempt
from wire import MIB, OK, TIMEOUT_MS, Record, batch, error, now_ms, wait

DAY = 86_400_000
# The configs, and the age of the five records in milliseconds. Each has 600 kB.
CASES: dict[str, tuple[Mapping[str, object], int]] = {
    "time/default": ({}, 0),
    "time/expired": ({"retention.ms": 1000}, 0),
    "time/old-timestamps": ({}, 30 * DAY),
    "time/old-timestamps-unlimited": ({"retention.ms": -1}, 30 * DAY),
    "time/old-timestamps-append-time": ({"message.timestamp.type": "LogAppendTime"}, 30 * DAY),
    "time/future-timestamps": ({"retention.ms": 1000}, -DAY // 48),
    "time/compact": ({"retention.ms": 1000, "cleanup.policy": "compact"}, 0),
    "time/compact,delete": ({"retention.ms": 1000, "cleanup.policy": "compact,delete"}, 0),
    "time/no-policy": ({"retention.ms": 1000, "cleanup.policy": ""}, 0),
    "bytes/large-segments": ({"retention.bytes": 1_000_000}, 0),
    "bytes/small-segments": ({"retention.bytes": 1_000_000, "segment.bytes": MIB}, 0),
}


def observe(server: Server) -> Observations:
    topics = {}
    for case, (configs, age) in CASES.items():
        try:
            topics[case] = fill(server, configs, age)
        except Rejected as rejection:
            yield case, rejection
    await_retention(server)
    for case, topic in topics.items():
        yield case, f"starts at {server.wire.offset(topic, -2).offset}"
    for policy in ("delete", "compact", "compact,delete"):
        yield f"delete-records/{policy}", attempt(delete_records, server, policy)


def fill(server: Server, configs: Mapping[str, object], age: int) -> str:
    topic = server.topic(configs)
    for key in b"abcde":
        assert error(server.wire.produce(topic, batch([Record(bytes(600_000), bytes([key]), now_ms() - age)]))) == OK
    return topic


def await_retention(server: Server) -> None:
    """Waits until later records have expired twice, so that a whole retention pass has run."""
    # In Kafka, the log cleaner deletes the expired records of compacted topics, on its own schedule.
    topics = [server.topic({"retention.ms": 1000, "cleanup.policy": policy}) for policy in ("delete", "compact,delete")]
    for _ in range(2):
        for topic in topics:
            server.wire.produce(topic, batch([Record()]))
        wait(lambda: all(server.wire.offset(topic, -2).offset == server.wire.offset(topic, -1).offset for topic in topics))


def delete_records(server: Server, policy: str) -> object:
    wire, topic, kind = server.wire, server.topic({"cleanup.policy": policy}), DeleteRecordsRequest.DeleteRecordsTopic
    wire.produce(topic, batch([Record()] * 10))
    results: dict[object, object] = {}
    for offset in (4, 2, 11, -2, -1):
        request = DeleteRecordsRequest[2](topics=[kind(topic, [kind.DeleteRecordsPartition(0, offset)])], timeout_ms=TIMEOUT_MS)
        found = wire.call_leader(topic, request, lambda response: response.topics[0].partitions[0])
        results[offset] = error(found), found.low_watermark
    return results | {"fetch": wire.fetch(topic)[0]}
