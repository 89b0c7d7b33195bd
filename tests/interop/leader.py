"""Single calls with gRPC's default settings, for requests that the Python package would never send."""

from collections.abc import Mapping
from typing import Any

import flotilla_client
import grpc
from flotilla_client import _codec
from flotilla_client._proto import cluster_pb2, errors_pb2, log_pb2, records_pb2

TIMEOUT = 20


class Leader:
    """The leader of a topic's first partition."""

    def __init__(self, nodes: str, topic: str) -> None:
        self.topic = topic
        with flotilla_client.connect(nodes) as client:
            client.list_offsets(topic)  # Waits for the leaders.
            self.endpoint = client._core.routes.topics[topic][0].endpoint
        self._channel = grpc.insecure_channel(self.endpoint)

    def node_id(self, context: Mapping[str, str]) -> int:
        metadata = cluster_pb2.Metadata.FromString(self._call("Cluster/GetMetadata", cluster_pb2.GetMetadataRequest(), context))
        return next(int(node.node_id) for node in metadata.nodes if node.endpoint == self.endpoint)

    def produce(self, headers: Mapping[str, str], traceparent: str = "", *, corrupt: bool = False) -> str:
        """Sends one record. Returns the error reason, which is empty on success."""
        record = records_pb2.Record(headers=[{"key": key, "value": text.encode()} for key, text in headers.items()])
        batch = _codec.encode([record], 0, "none")
        batch.crc32c = _codec.checksum(batch) ^ corrupt
        request = log_pb2.ProduceRequest(topic=self.topic, batch=batch, traceparent=traceparent)
        response = log_pb2.ProduceResponse.FromString(self._call("Log/Produce", request, {}))
        return str(errors_pb2.ErrorReason.Name(response.error.reason)) if response.HasField("error") else ""

    def fetch(self, offsets: dict[int, int], context: Mapping[str, str]) -> list[flotilla_client.Record]:
        """Fetches these partitions in one request without size limits, and advances their offsets."""
        request = log_pb2.FetchRequest(max_wait_ms=5000)
        for partition, offset in offsets.items():
            request.partitions.add(topic=self.topic, partition=partition, fetch_offset=offset)
        records = []
        for fetched in log_pb2.FetchResponse.FromString(self._call("Log/Fetch", request, context)).partitions:
            source = flotilla_client.TopicPartition(self.topic, fetched.partition)
            if fetched.HasField("error"):
                raise RuntimeError(f"fetch from {source}: {fetched.error}")
            records += [record for batch in fetched.batches for record in _codec.decode(batch, source)]
            offsets[fetched.partition] = fetched.next_offset
        return records

    def _call(self, method: str, request: Any, context: Mapping[str, str]) -> bytes:
        call: Any = self._channel.unary_unary(f"/flotilla.v1.{method}")
        return bytes(call(request.SerializeToString(), timeout=TIMEOUT, metadata=tuple(context.items())))
