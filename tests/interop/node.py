"""A partition's leader, as a client finds and calls it."""

import time
from collections.abc import Mapping, Sequence
from typing import Any

import grpc

from contract import cluster, cluster_calls, errors, log, log_calls

# Longest wait for a leader and for an answer, in seconds.
PATIENCE = 20


def leader(nodes: Sequence[str], topic: str, partition: int = 0) -> tuple[int, str]:
    """Node id and address of who leads a partition, by any of the nodes."""
    deadline = time.monotonic() + PATIENCE
    told: grpc.RpcError | None = None
    while time.monotonic() < deadline:
        for node in nodes:
            with grpc.insecure_channel(node) as channel:
                try:
                    request = cluster.GetMetadataRequest(topics=[topic])
                    metadata = cluster_calls.ClusterStub(channel).GetMetadata(request, timeout=PATIENCE)
                except grpc.RpcError as error:
                    told = error
                    continue
            for route in metadata.topics:
                led_by = route.leaders[partition].node_id
                for known in metadata.nodes:
                    if known.node_id == led_by:
                        return led_by, known.endpoint
        time.sleep(0.05)
    raise TimeoutError(f"{topic}/{partition} has no leader after {PATIENCE} s: {told}")


class Leader:
    """The calls of a partition's leader."""

    def __init__(self, nodes: Sequence[str], topic: str) -> None:
        self.topic = topic
        self.node_id, self.address = leader(nodes, topic)
        channel = grpc.insecure_channel(self.address)
        self.log = log_calls.LogStub(channel)
        self._cluster = cluster_calls.ClusterStub(channel)

    def produce(self, batch: Any, context: Mapping[str, str] | None = None, partition: int = 0) -> Any:
        """Appends a batch and gives its answer; `context` holds `traceparent` and, where there is one, `tracestate`."""
        place = {"topic": self.topic, "partition": partition}
        request = log.ProduceRequest(correlation_id=1, batch=batch, timeout_ms=10_000, **place, **(context or {}))
        [answer] = self.log.Produce(iter([request]), timeout=PATIENCE)
        return answer

    def fetch(self, offset: int, context: Mapping[str, str]) -> Any:
        """The batches from an offset on."""
        partition = log.FetchPartition(topic=self.topic, fetch_offset=offset, max_bytes=1 << 20)
        request = log.FetchRequest(partitions=[partition], min_bytes=1, max_bytes=1 << 20, max_wait_ms=5_000, sparse=True)
        [fetched] = self.log.Fetch(request, timeout=PATIENCE, metadata=list(context.items())).partitions
        if fetched.HasField("error"):
            raise RuntimeError(f"fetch of {self.topic}/0@{offset}: {fetched.error}")
        return fetched.batches

    def look(self, traceparent: str) -> None:
        """A unary call that brings this context. Python's gRPC sends no more than one."""
        metadata = [("traceparent", traceparent)]
        self._cluster.GetMetadata(cluster.GetMetadataRequest(), timeout=PATIENCE, metadata=metadata)


def reason(answer: Any) -> str:
    """Why an answer is a refusal, by its name; empty if it is none."""
    return str(errors.ErrorReason.Name(answer.error.reason)) if answer.HasField("error") else ""
