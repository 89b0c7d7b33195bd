"""Single requests to a chosen broker, without the retries and the validation of a client library."""

import socket
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

import google_crc32c
from kafka.errors import for_code
from kafka.protocol import admin, consumer, metadata, producer
from kafka.record import MemoryRecords, default_records

TOPIC, BROKER, GROUP = 2, 4, 32
SET, DELETE, APPEND, SUBTRACT = range(4)
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
OK = "NONE"
TIMEOUT_MS = 60_000
MIB = 1 << 20

# The library's own checksum is in pure Python, and takes minutes for the largest batches.
default_records.calc_crc32c = lambda data: google_crc32c.value(bytes(data))


class Record(NamedTuple):
    value: bytes | None = b"value"
    key: bytes | None = b"key"
    # None is the current time.
    timestamp: int | None = None
    headers: tuple[tuple[str, bytes | None], ...] = ()


def error(response: Any) -> str:
    return OK if response.error_code == 0 else str(for_code(response.error_code).message)


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def wait(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.05)


def batch(records: Iterable[Record], codec: str = "none") -> bytes:
    builder = default_records.DefaultRecordBatchBuilder(2, CODECS.index(codec), False, -1, -1, -1, 1 << 30)
    for offset, record in enumerate(records):
        builder.append(offset, record.timestamp, record.key, record.value, list(record.headers))
    return bytes(builder.build())


class Wire:
    """Brokers are numbered from 1, in the order of the addresses. Records go to partition 0."""

    def __init__(self, bootstrap: str) -> None:
        self.addresses = dict(enumerate(bootstrap.split(","), 1))
        self._connections: dict[int, socket.socket] = {}

    def close(self) -> None:
        while self._connections:
            self._connections.popitem()[1].close()

    def call(self, request: Any, node: int = 1) -> Any:
        """Raises ConnectionError if the broker closes the connection."""
        host, port = self.addresses[node].split(":")
        connection = self._connections.pop(node, None) or socket.create_connection((host, int(port)))
        request.with_header(client_id="wire")
        connection.sendall(request.encode(header=True, framed=True))
        with connection.makefile("rb") as stream:
            frame = stream.read(int.from_bytes(stream.read(4)))
        if not frame:
            connection.close()
            raise ConnectionError
        self._connections[node] = connection
        return request.header.get_response_class().decode(frame, header=True)

    def create(self, topic: str, configs: Mapping[str, object] | None = None, *, check: bool = False, **layout: Any) -> Any:
        """With `check`, only validates. The layout has `partitions`, `factor` or `replicas`, by default [[1, 2, 3]]."""
        layout = layout or {"replicas": [[1, 2, 3]]}
        kind = admin.CreateTopicsRequest.CreatableTopic
        entry = kind(
            name=topic,
            num_partitions=layout.get("partitions", -1),
            replication_factor=layout.get("factor", -1),
            assignments=[kind.CreatableReplicaAssignment(*item) for item in enumerate(layout.get("replicas", []))],
            configs=[kind.CreatableTopicConfig(name, str(value)) for name, value in (configs or {}).items()],
        )
        return self.call(admin.CreateTopicsRequest[7](topics=[entry], timeout_ms=TIMEOUT_MS, validate_only=check)).topics[0]

    def delete(self, topic: str) -> Any:
        return self.call(admin.DeleteTopicsRequest[5](topic_names=[topic], timeout_ms=TIMEOUT_MS)).responses[0]

    def alter(self, name: str, config: str, value: object, operation: int = SET, resource: int = TOPIC) -> Any:
        kind = admin.IncrementalAlterConfigsRequest.AlterConfigsResource
        entry = kind(resource, name, [kind.AlterableConfig(config, operation, None if value is None else str(value))])
        return self.call(admin.IncrementalAlterConfigsRequest[1](resources=[entry], validate_only=False)).responses[0]

    def configs(self, topic: str, node: int = 1) -> dict[str, Any]:
        entry = admin.DescribeConfigsRequest.DescribeConfigsResource(TOPIC, topic, None)
        response = self.call(admin.DescribeConfigsRequest[4](resources=[entry], include_synonyms=True), node)
        return {config.name: config for config in response.results[0].configs}

    def metadata(self, topic: str, create: bool = False) -> Any:
        entry = metadata.MetadataRequest.MetadataRequestTopic(name=topic)
        return self.call(metadata.MetadataRequest[9](topics=[entry], allow_auto_topic_creation=create)).topics[0]

    def call_leader(self, topic: str, request: Any, result: Callable[[Any], Any]) -> Any:
        while True:
            leaders = [partition.leader_id for partition in self.metadata(topic).partitions if partition.partition_index == 0]
            if leaders and leaders[0] in self.addresses:
                found = result(self.call(request, leaders[0]))
                # The topic is not known yet, or its leader is changing.
                if found.error_code not in (3, 5, 6, 78):
                    return found
            time.sleep(0.05)

    def produce(self, topic: str, records: bytes, acks: int = -1) -> Any:
        return self.call_leader(topic, _produce_request(topic, records, acks, TIMEOUT_MS), _produced)

    def produce_to(self, node: int, topic: str, records: bytes, acks: int, timeout_ms: int) -> Any:
        return _produced(self.call(_produce_request(topic, records, acks, timeout_ms), node))

    def fetch(self, topic: str, offset: int = 0, max_bytes: int = MIB) -> tuple[str, list[Any]]:
        """Returns the error and the batches."""
        kind = consumer.FetchRequest.FetchTopic
        partition = kind.FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=max_bytes)
        request = consumer.FetchRequest[11](
            max_wait_ms=500, min_bytes=1, max_bytes=max_bytes, topics=[kind(topic=topic, partitions=[partition])]
        )
        found = self.call_leader(topic, request, lambda response: response.responses[0].partitions[0])
        return error(found), list(iter(MemoryRecords(bytes(found.records or b"")).next_batch, None))

    def offset(self, topic: str, timestamp: int) -> Any:
        """The timestamp -1 is the end, -2 the start, and -3 the highest timestamp."""
        kind = consumer.ListOffsetsRequest.ListOffsetsTopic
        topics = [kind(topic, [kind.ListOffsetsPartition(partition_index=0, timestamp=timestamp)])]
        request = consumer.ListOffsetsRequest[7](replica_id=-1, topics=topics)
        return self.call_leader(topic, request, lambda response: response.topics[0].partitions[0])

    def coordinator(self, key: str, transactional: bool = False) -> Any:
        request = metadata.FindCoordinatorRequest[3](key=key, key_type=int(transactional))
        while error(found := self.call(request)) == "COORDINATOR_NOT_AVAILABLE":
            time.sleep(0.05)
        return found

    def call_coordinator(self, key: str, request: Any, result: Callable[[Any], Any] = lambda response: response) -> Any:
        while True:
            found = self.coordinator(key, isinstance(request, producer.InitProducerIdRequest))
            if error(found) == OK:
                found = result(self.call(request, found.node_id))
            # The coordinator is loading or changing.
            if found.error_code not in (14, 15, 16):
                return found
            time.sleep(0.05)


def _produce_request(topic: str, records: bytes, acks: int, timeout_ms: int) -> Any:
    kind = producer.ProduceRequest.TopicProduceData
    data = [kind(name=topic, partition_data=[kind.PartitionProduceData(0, records)])]
    return producer.ProduceRequest[9](transactional_id=None, acks=acks, timeout_ms=timeout_ms, topic_data=data)


def _produced(response: Any) -> Any:
    return response.responses[0].partition_responses[0]
