"""Requests at and beyond the limits of either server, and the names of Kafka's internal topics."""

from typing import Any

from kafka.protocol.consumer import JoinGroupRequest, OffsetCommitRequest
from kafka.protocol.producer import InitProducerIdRequest

from differential.server import Observations, Server, attempt
from wire import MIB, Record, batch, error

NAMES = {"empty": "", "dot": ".", "dots": "..", "space": "a b", "unicode": "é", "249": "n" * 249, "250": "n" * 250}
IDS = {"empty": "", "unicode": "é /:*", "control": "a\tb", "300": "n" * 300, "1024": "n" * 1024, "10000": "n" * 10_000}
LAYOUTS: dict[str, dict[str, Any]] = {
    **{f"partitions={count}": {"partitions": count, "factor": 1} for count in (-2, 0, 1000, 10_001)},
    **{f"factor={factor}": {"factor": factor} for factor in (-2, -1, 0, 1, 2, 3, 4)},
    "unknown-node": {"replicas": [[1, 2, 9]]},
    "repeated-node": {"replicas": [[1, 1, 2]]},
    "uneven": {"replicas": [[1, 2, 3], [1]]},
    "count-and-assignment": {"partitions": 1, "replicas": [[1, 2, 3]]},
}
INTERNAL = ("__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata")


def observe(server: Server) -> Observations:
    yield from topics(server)
    yield from records(server)
    yield from coordinators(server)
    yield from internal_topics(server)


def topics(server: Server) -> Observations:
    wire = server.wire
    for case, name in NAMES.items():
        yield f"topic-name/{case}", error(wire.create(name, check=True))
    yield "topic-name/collision", [error(wire.create(name)) for name in ("col.lision", "col_lision", "col.lision")]
    for case, layout in LAYOUTS.items():
        created = wire.create("validated", check=True, **layout)
        yield f"layout/{case}", (error(created), created.num_partitions, created.replication_factor)


def records(server: Server) -> Observations:
    wire, topic, valid = server.wire, server.topic(), batch([Record()])
    batches = {
        **{f"headers={count}": batch([Record(headers=(("h", b""),) * count)]) for count in (1000, 1001, 50_000)},
        **{f"count={count}": batch([Record(b"", None)] * count) for count in (0, 10_001, 50_000)},
        **{f"compressed-{size}-MiB": batch([Record(bytes(size * MIB))], "zstd") for size in (5, 10, 40)},
        "compressed-40-records-of-1-MiB": batch([Record(bytes(MIB))] * 40, "zstd"),
        "key-of-500-kB": batch([Record(key=bytes(500_000))]),
        "header-name-of-100-kB": batch([Record(headers=(("h" * 100_000, b""),))]),
        "negative-timestamp": batch([Record(timestamp=-2)]),
        "wrong-checksum": valid[:-2] + b"?" + valid[-1:],
        "truncated": valid[:-1],
        "two-batches": valid * 2,
        "no-batch": b"",
    }
    for case, data in batches.items():
        yield f"records/{case}", attempt(lambda data: error(wire.produce(topic, data)), data)
    yield "records/acks=2", attempt(lambda: error(wire.produce(topic, valid, acks=2)))
    for offset in (-1, 1 << 40):
        yield f"fetch/offset={offset}", wire.fetch(topic, offset)[0]
    wire.delete(topic)


def coordinators(server: Server) -> Observations:
    wire, topic = server.wire, server.topic()
    server.settle()

    def commit(group: str, metadata: str = "", partition: int = 0) -> str:
        kind = OffsetCommitRequest.OffsetCommitRequestTopic
        entry = kind.OffsetCommitRequestPartition(partition_index=partition, committed_offset=0, committed_metadata=metadata)
        request = OffsetCommitRequest[8](group_id=group, topics=[kind(name=topic, partitions=[entry])])
        return error(wire.call_coordinator(group, request, lambda response: response.topics[0].partitions[0]))

    def join(group: str, session_ms: int = 10_000, size: int = 0) -> str:
        # A join of version 3 needs no second request for the member id.
        protocols = [JoinGroupRequest.JoinGroupRequestProtocol("name", bytes(size))]
        request = JoinGroupRequest[3](group, session_ms, 10_000, "", "test", protocols)
        return error(wire.call_coordinator(group, request))

    def initialize(transactional_id: str, timeout_ms: int = 60_000) -> str:
        return error(wire.call_coordinator(transactional_id, InitProducerIdRequest[4](transactional_id, timeout_ms, -1, -1)))

    for case, name in IDS.items():
        yield f"group-id/{case}", attempt(commit, name)
        yield f"transactional-id/{case}", attempt(initialize, name)
    for size in (4096, 4097):
        yield f"offset-metadata/{size}", commit("limits", "m" * size)
    yield "offset-of-unknown-partition", commit("limits", partition=1)
    for timeout in (5999, 6000, 1_800_000, 1_800_001):
        yield f"session-timeout/{timeout}", join(f"session-{timeout}", timeout)
    for size in (MIB // 2, 2 * MIB):
        yield f"member-metadata/{size}", attempt(join, f"member-{size}", 10_000, size)
    for timeout in (0, 1, 900_000, 900_001):
        yield f"transaction-timeout/{timeout}", initialize(f"timeout-{timeout}", timeout)


def internal_topics(server: Server) -> Observations:
    """The groups and transactions above have created two of these topics in Kafka."""
    wire = server.wire
    for name in (*INTERNAL, "__other"):
        yield f"internal/create/{name}", error(wire.create(name, check=True))
        found = wire.metadata(name)
        yield f"internal/metadata/{name}", (error(found), found.is_internal)
    for name in ("__consumer_offsets", "__transaction_state", "__cluster_metadata"):
        wire.metadata(name, create=True)
        server.settle()
        found = wire.metadata(name, create=True)
        yield f"internal/automatic-creation/{name}", (error(found), found.is_internal)
        yield f"internal/produce/{name}", error(wire.produce(name, batch([Record()]))) if found.partitions else "no partition"
