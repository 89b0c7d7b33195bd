"""Nodes with 1 GiB of memory survive 100 of the largest requests at once. Each gets a result or a retriable error.

Usage: large_requests.py PROGRAMS [CASE]...

It needs root, grpcio-tools, kafka-python, and `benches` in PYTHONPATH.
"""

import gzip
import http.client
import json
import os
import socket
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import grpc
from kafka.protocol.metadata import MetadataRequest
from kafka.protocol.producer import ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder
from slices.cluster import NODES, Build, Cluster, Conditions
from slices.processes import ROOT, output_of, proc_field
from stalls import logged_run, problems, run_cases, wait_for

MIB = 1 << 20
MEMORY_BYTES = 1024 * MIB
REQUESTS = 100
TIMEOUT_SECONDS = 240
LINE = b"2026-01-01T00:00:00Z INFO the request was handled in 12 ms\n"

sys.path.append(str(ROOT / "proto"))
admin, groups, log, messaging, queue, schemas, transactions, cluster_api = (
    grpc.protos(f"flotilla/v1/{name}.proto")
    for name in ("admin", "groups", "log", "messaging", "queue", "schemas", "transactions", "cluster")
)


def text(size: int) -> bytes:
    return (LINE * (size // len(LINE) + 1))[:size]


@contextmanager
def small_nodes(build: Build) -> Iterator[Cluster]:
    with logged_run() as run:
        cluster = Cluster(run, replace(build, settings=[f"limits.memory_bytes={MEMORY_BYTES}"]), Conditions(), "anywhere")
        for topic, options in (("large", ["--max-batch-bytes", "64MiB"]), ("wide", ["--partitions", 400])):
            output_of(cluster.command("topic", "create", topic, *options))
        output_of(cluster.command("queue", "create", "-g", "workers", "wide"))
        wait_for("a healthy cluster", lambda: not problems(cluster, 0))
        yield cluster


def at_once(cluster: Cluster, name: str, request: Callable[[], str], expected: set[str]) -> None:
    """Runs the requests concurrently, and checks their outcomes and the heap of each node."""
    peaks, ended = [0] * len(NODES), threading.Event()

    def watch() -> None:
        while not ended.wait(0.01):
            for node, pid in enumerate(cluster.pids):
                peaks[node] = max(peaks[node], proc_field([pid], "status", "RssAnon") << 10)

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        with ThreadPoolExecutor(REQUESTS) as pool:
            outcomes = Counter(pool.map(lambda _: request(), range(REQUESTS)))
    finally:
        ended.set()
        watcher.join()
    print(f"  {name}: {'/'.join(str(peak // MIB) for peak in peaks)} MiB, {dict(outcomes)}")
    assert max(peaks) < MEMORY_BYTES and outcomes.keys() <= expected


def compressed_call(address: str, method: str, file: Path, message: bytes) -> str:
    """The gRPC status. curl sends a message that was compressed once, which a library would do for each call."""
    command = ["curl", "-sS", "--noproxy", "*", "--http2-prior-knowledge", "-o", "/dev/null", "-D", "-"]
    command += ["-H", "content-type: application/grpc", "-H", "grpc-encoding: gzip"]
    command += ["-X", "POST", "-T", str(file), f"http://{address}/flotilla.v1.{method}"]
    lines = output_of(["sh", "-c", '"$@" 2>&1; true', "sh", *command]).splitlines()
    if any(line.startswith("curl: (92)") for line in lines):
        return library_call(address, method, message, grpc.Compression.Gzip)
    codes = [int(line.split(":")[1]) for line in lines if line.startswith("grpc-status:")]
    return next((code.name for code in grpc.StatusCode if [code.value[0]] == codes), " ".join(lines))


def library_call(address: str, method: str, message: bytes, compression: grpc.Compression | None = None) -> str:
    """The gRPC status. curl discards one that arrives before the request is sent."""
    options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
    with grpc.insecure_channel(address, options, compression) as channel:
        return str(channel.unary_unary(f"/flotilla.v1.{method}").future(message, timeout=TIMEOUT_SECONDS).code().name)


def grpc_at_once(cluster: Cluster, name: str, method: str, message: bytes, expected: set[str], is_gzip: bool = True) -> None:
    if not is_gzip:
        at_once(cluster, name, partial(library_call, cluster.addresses[0], method, message), expected)
        return
    payload, file = gzip.compress(message, 1), cluster.directory / "request"
    file.write_bytes(b"\1" + len(payload).to_bytes(4) + payload)
    at_once(cluster, name, partial(compressed_call, cluster.addresses[0], method, file, message), expected)


# OVERLOADED, and the codes of requests that timed out or found no leader.
RETRIABLE = {"RESOURCE_EXHAUSTED", "DEADLINE_EXCEEDED", "UNAVAILABLE"}


def records(build: Build) -> None:
    """The calls that carry records or their keys."""
    send, headers = messaging.SendRequest, [{"key": "h"}] * 9
    batch = {"record_count": 1, "records": {"records": [{"value": text(60 * MIB)}]}}
    jobs, key = {"group_id": "workers", "topic": "wide"}, text(3 * MIB)
    with small_nodes(build) as cluster:
        for name, method, request, is_gzip in (
            ("10,000 records", "Messaging/Send", send(topic="wide", records=[{"value": text(6500)}] * 10_000), True),
            ("one record", "Messaging/Send", send(topic="large", records=[{"value": text(63 * MIB)}]), True),
            ("90,000 headers", "Messaging/Send", send(topic="wide", records=[{"headers": headers}] * 10_000), True),
            ("uncompressed", "Messaging/Send", send(topic="wide", records=[{"value": os.urandom(8000)}] * 1000), False),
            ("one batch", "Log/Produce", log.ProduceRequest(topic="large", batch=batch), True),
            ("a list by key", "Queue/ListJobs", queue.ListJobsRequest(**jobs, selector={"key": key}), True),
            ("a cancellation by key", "Queue/Cancel", queue.CancelRequest(**jobs, key=key), True),
        ):
            grpc_at_once(cluster, name, method, request.SerializeToString(), {"OK"} | RETRIABLE, is_gzip)


def idle_streams(build: Build) -> None:
    """A stream does not keep the buffer of its largest message."""
    batch = {"record_count": 1, "records": {"records": [{"value": text(15 * MIB)}]}}
    message, closed = log.ProduceRequest(topic="missing", batch=batch).SerializeToString(), threading.Event()

    def messages() -> Iterator[bytes]:
        yield message
        closed.wait()

    with small_nodes(build) as cluster, grpc.insecure_channel(cluster.addresses[0], [("grpc.enable_http_proxy", 0)]) as channel:
        try:
            streams = []
            for _ in range(REQUESTS):
                streams.append(channel.stream_stream("/flotilla.v1.Log/Produce")(messages()))
                next(streams[-1])
            at_once(cluster, "idle", lambda: "OK" if not closed.wait(0.1) else "closed", {"OK"})
        finally:
            closed.set()


def fill(message: Any, size: int) -> bytes:
    """The largest form of any request: its first list at full length, or else its first text."""
    fields = [field for field in message.fields if field.type in (field.TYPE_MESSAGE, field.TYPE_STRING, field.TYPE_BYTES)]
    lists = [field for field in fields if field.is_repeated]
    texts = [field for field in fields if field.type != field.TYPE_MESSAGE]
    number = next((field.number for field in lists + texts), 2000)
    count = 10_000 if lists else 1
    length = size // count - 16
    value = field_of(2000, b"a" * length) if lists and lists[0].type == lists[0].TYPE_MESSAGE else b"a" * length
    return field_of(number, value) * count


def field_of(number: int, value: bytes) -> bytes:
    def varint(value: int) -> bytes:
        return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)

    return varint(number << 3 | 2) + varint(len(value)) + value


def every_method(build: Build) -> None:
    """Each method of the API, with a request of its size limit. Most refuse its content."""
    limits = {"Log": 65 * MIB, "Messaging": 65 * MIB, "Cluster": MIB}
    known = {code.name for code in grpc.StatusCode} - {"INTERNAL", "UNKNOWN", "OUT_OF_RANGE"}
    with small_nodes(build) as cluster:
        for module in (admin, groups, log, messaging, queue, schemas, transactions, cluster_api):
            for name, service in module.DESCRIPTOR.services_by_name.items():
                # These respond until the caller ends them.
                for method in (method for method in service.methods if not method.name.startswith("Watch")):
                    path = f"{name}/{method.name}"
                    grpc_at_once(cluster, path, path, fill(method.input_type, limits.get(name, 4 * MIB)), known)


def http_api(build: Build) -> None:
    """Sends of 8 MiB."""
    headers = [{"key": "h", "value": ""}] * 30

    def post(cluster: Cluster, body: str) -> str:
        with closing(http.client.HTTPConnection(cluster.web[0], timeout=TIMEOUT_SECONDS)) as connection:
            try:
                connection.request("POST", "/v1/topics/wide/records", body)
            except OSError:
                # The node has responded, and stopped reading.
                return "429"
            return str(connection.getresponse().status)

    with small_nodes(build) as cluster:
        for name, record in (("values", {"value": "x" * 780}), ("headers", {"value": "", "headers": headers})):
            body = json.dumps({"records": [record] * 10_000})
            at_once(cluster, name, partial(post, cluster, body), {"200", "429", "503", "504"})


def kafka(build: Build) -> None:
    """A batch that expands to 60 MiB, one of that size, and a request with the most elements."""

    def produce(codec: int) -> Any:
        batch = DefaultRecordBatchBuilder(2, codec, False, -1, -1, -1, 64 * MIB)
        batch.append(0, None, None, text(60 * MIB), [])
        topic = ProduceRequest.TopicProduceData
        partitions = [topic.PartitionProduceData(index=0, records=bytes(batch.build()))]
        return ProduceRequest[7](acks=-1, timeout_ms=60_000, topic_data=[topic(name="large", partition_data=partitions)])

    def call(address: str, frame: bytes) -> str:
        host, port = address.split(":")
        with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as connection:
            connection.sendall(frame)
            return "response" if connection.recv(4) else "closed"

    topics = [MetadataRequest.MetadataRequestTopic(name=f"t{number}") for number in range(99_999)]
    metadata = MetadataRequest[5](topics=topics, allow_auto_topic_creation=False)
    with small_nodes(build) as cluster:
        address = cluster.kafka_addresses[cluster.leader_ids("large")[0] - 1]
        for name, request in (("gzip", produce(1)), ("uncompressed", produce(0)), ("metadata", metadata)):
            request.with_header(client_id="large")
            at_once(cluster, name, partial(call, address, request.encode(header=True, framed=True)), {"response"})


if __name__ == "__main__":
    run_cases(__doc__, [records, idle_streams, every_method, http_api, kafka])
