"""Single calls with gRPC's default settings, for requests that the Python package would never send."""

import struct
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import flotilla_client
import google_crc32c
import grpc
import lz4.frame

TIMEOUT = 20
BACKOFF_SECONDS = 0.05

# `grpc.protos` compiles the files that it finds in Python's path.
sys.path.append(str(Path(__file__).resolve().parents[2] / "proto"))
cluster_pb2, errors_pb2, log_pb2, records_pb2 = (
    grpc.protos(f"flotilla/v1/{name}.proto") for name in ("cluster", "errors", "log", "records")
)


class Leader:
    """The leader of a topic's first partition."""

    def __init__(self, nodes: str, topic: str) -> None:
        self.topic = topic
        with flotilla_client.connect(nodes) as client:
            client.list_offsets(topic)  # Waits for the leaders.
        self._channel = grpc.insecure_channel(nodes.split(",")[0])
        with self._channel:
            while not (endpoint := self._find_leader()):
                time.sleep(BACKOFF_SECONDS)
        self.endpoint = endpoint
        self._channel = grpc.insecure_channel(self.endpoint)

    def node_id(self, context: Mapping[str, str]) -> int:
        metadata = cluster_pb2.Metadata.FromString(self._call("Cluster/GetMetadata", cluster_pb2.GetMetadataRequest(), context))
        return next(int(node.node_id) for node in metadata.nodes if node.endpoint == self.endpoint)

    def produce(self, headers: Mapping[str, str], traceparent: str = "", *, corrupt: bool = False) -> str:
        """Sends one record. Returns the error reason, which is empty on success."""
        record = records_pb2.Record(headers=[{"key": key, "value": text.encode()} for key, text in headers.items()])
        batch = records_pb2.RecordBatch(record_count=1, records={"records": [record]})
        # The record count, timestamp, producer ID, epoch, sequence, transactional flag, codec and schema ID.
        header = struct.pack("<iqqqqBBi", 1, 0, -1, -1, -1, False, 0, -1)
        batch.crc32c = google_crc32c.value(header + batch.records.SerializeToString()) ^ corrupt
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
            records += [record for batch in fetched.batches for record in _decode(batch, source)]
            offsets[fetched.partition] = fetched.next_offset
        return records

    def _find_leader(self) -> str:
        """The result is empty until this node has learned of the leader."""
        metadata = cluster_pb2.Metadata.FromString(self._call("Cluster/GetMetadata", cluster_pb2.GetMetadataRequest(), {}))
        return next((route.leaders[0].endpoint for route in metadata.topics if route.topic == self.topic), "")

    def _call(self, method: str, request: Any, context: Mapping[str, str]) -> bytes:
        call: Any = self._channel.unary_unary(f"/flotilla.v1.{method}")
        return bytes(call(request.SerializeToString(), timeout=TIMEOUT, metadata=tuple(context.items())))


def _decode(batch: Any, source: flotilla_client.TopicPartition) -> list[flotilla_client.Record]:
    """Supports only the package's default codec."""
    body = (
        records_pb2.Records.FromString(lz4.frame.decompress(batch.compressed_records)) if batch.compression else batch.records
    )
    return [
        flotilla_client.Record(*source, offset, record.value, headers=[(header.key, header.value) for header in record.headers])
        for offset, record in enumerate(body.records, batch.base_offset)
    ]
