"""Nodes with 1 GiB of memory survive 1,000 slow readers of each kind. The cases are named KIND-DATA-ROUTE."""

import json
import os
import random
import re
import resource
import shutil
import signal
import socket
import sys
import threading
import time
import urllib.request
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path
from subprocess import CalledProcessError
from typing import Any

import grpc
import pytest
import zstandard
from kafka.protocol.consumer import FetchRequest

import stalled
from nodes import Nodes
from stalled import Call, GrpcConnection, TcpConnection
from wire import MIB, wait

MEMORY_BYTES = 1024 * MIB
READERS = int(os.environ.get("FLOTILLA_TEST_READERS", "1000"))
# Longer than a stalled client may keep its memory.
STALL_SECONDS = float(os.environ.get("FLOTILLA_TEST_SECONDS", "12"))
WRITE_TIMEOUT_SECONDS = 10
TIMEOUT_SECONDS = 40
WAIT_MS = 30_000
RESPONSE_BYTES = 80 * MIB
# All cases together stay below the limit of queue groups per partition.
QUEUE_GROUPS = 100
NODES = (1, 2, 3)
HTTP, KAFKA, WEB = 200, 300, 400
SETTINGS = f"""
    [limits]
    memory_bytes = {MEMORY_BYTES}
    web_connections = 2048
    [broker]
    balance_moves = 0
    [broker.balancer]
    enabled = false
"""

# The client package has no stubs for Messaging.
sys.path.append(str(Path(__file__).resolve().parents[2] / "proto"))


def compile_proto(name: str) -> Any:
    return grpc.protos(f"flotilla/v1/{name}.proto")


errors, groups, log, messaging, queue, records = map(
    compile_proto, ("errors", "groups", "log", "messaging", "queue", "records")
)


@dataclass(frozen=True)
class Data:
    topic: str
    batches: int
    batch_records: int
    value: Callable[[int], bytes]

    def batch(self, number: int) -> Any:
        offsets = range(number * self.batch_records, (number + 1) * self.batch_records)
        # The filter excludes every tenth record, so that the node must rewrite the batch.
        body = records.Records(
            records=[{"key": b"other" if at % 10 == 9 else b"key", "value": self.value(at)} for at in offsets]
        )
        if self.batch_records == 1:
            return records.RecordBatch(record_count=1, records=body)
        compressed = zstandard.compress(body.SerializeToString())
        return records.RecordBatch(record_count=len(offsets), compression="COMPRESSION_ZSTD", compressed_records=compressed)


DATA = (
    # A batch of about 175 KiB expands to 26 MiB.
    Data("compressed", 12, 9000, lambda offset: random.Random(offset).randbytes(16).hex().encode().ljust(3000, b"x")),
    Data("large", 3, 1, lambda offset: random.Random(offset).randbytes(MIB) * 60),
)
GRPC_KINDS = ("grpc_read", "subscribe", "log_fetch", "log_consume", "filtered_fetch", "queue_pull", "queue_receive")
CASES = {
    f"{kind}-{data.topic}-{route}": (kind, data, route == "forwarded")
    for data, kind, route in product(
        DATA, (*GRPC_KINDS, "http_read", "http_pull", "console", "kafka_fetch"), ("direct", "forwarded")
    )
    # Only the leader serves a Kafka fetch.
    if (kind, route) != ("kafka_fetch", "forwarded")
}


def partition_outcome(partition: Any) -> str:
    expected = {0: stalled.WAITING, errors.ERROR_REASON_OVERLOADED: stalled.OVERLOADED}
    return expected.get(partition.error.reason, f"{errors.ErrorReason.Name(partition.error.reason)}: {partition.error.message}")


def read_outcome(message: bytes) -> str:
    return next(map(partition_outcome, messaging.ReadResponse.FromString(message).unavailable), stalled.WAITING)


def fetch_outcome(message: bytes) -> str:
    return next(map(partition_outcome, log.FetchResponse.FromString(message).partitions), stalled.WAITING)


def consume_outcome(message: bytes) -> str:
    return partition_outcome(log.ConsumeResponse.FromString(message).batch)


class Reader:
    """Each public method returns the request of one kind."""

    def __init__(self, case: str, data: Data, number: int) -> None:
        self.topic = data.topic
        # A small limit retains a batch for a few of its records, and a large one causes a large response.
        self.limit = (10, 10_000)[number % 2]
        # Together, the batches exceed the read budget, so a node cannot share them all between the readers.
        self.offset = number // 2 % data.batches * data.batch_records
        self.group, self.queue_group = f"{case}-{number}", f"{case}-{number % QUEUE_GROUPS}"
        self.partitions = [{"topic": self.topic, "fetch_offset": self.offset, "max_bytes": RESPONSE_BYTES}]
        self.credit = {"bytes": RESPONSE_BYTES, "records": self.limit}

    def grpc_read(self) -> Call:
        limits = {"max_records": self.limit, "max_bytes": RESPONSE_BYTES, "max_wait_ms": WAIT_MS}
        request = messaging.ReadRequest(topic=self.topic, **{"from": str(self.offset)}, **limits)
        return Call("Messaging/Read", request, classify=read_outcome)

    def subscribe(self) -> Call:
        start = {"group_id": self.group, "topics": [self.topic], "max_unacknowledged": self.limit, "max_bytes": RESPONSE_BYTES}
        return Call("Messaging/Subscribe", messaging.SubscribeRequest(open=start), is_stream=True)

    def log_fetch(self, **fields: object) -> Call:
        request = log.FetchRequest(partitions=self.partitions, max_bytes=RESPONSE_BYTES, max_wait_ms=WAIT_MS, **fields)
        return Call("Log/Fetch", request, classify=fetch_outcome)

    def filtered_fetch(self) -> Call:
        return self.log_fetch(filter={"keys": [b"key"]}, sparse=True)

    def log_consume(self) -> Call:
        request = log.ConsumeRequest(open={"partitions": self.partitions, "credit": self.credit})
        return Call("Log/Consume", request, is_stream=True, classify=consume_outcome)

    def queue_pull(self) -> Call:
        request = queue.PullRequest(
            group_id=self.queue_group, topic=self.topic, max_records=min(self.limit, 1000), max_wait_ms=WAIT_MS
        )
        return Call("Queue/Pull", request)

    def queue_receive(self) -> Call:
        start = {"group_id": self.queue_group, "member_id": str(uuid.uuid4()), "partitions": [{"topic": self.topic}]}
        return Call("Queue/Receive", queue.ReceiveRequest(open={**start, "credit": self.credit}), is_stream=True)

    def http_read(self) -> tuple[str, str]:
        return f"GET /v1/topics/{self.topic}/records?from={self.offset}&limit={self.limit}&max_bytes={RESPONSE_BYTES}", ""

    def http_pull(self) -> tuple[str, str]:
        body = {"topic": self.topic, "limit": min(self.limit, 1000), "wait": f"{WAIT_MS}ms"}
        return f"POST /v1/queues/{self.queue_group}/pull", json.dumps(body)

    def console(self) -> tuple[str, str]:
        return f"GET /console/topics/record/value?topic={self.topic}&partition=0&offset={self.offset}", ""

    def kafka_fetch(self) -> Any:
        kind = FetchRequest.FetchTopic
        partition = kind.FetchPartition(partition=0, fetch_offset=self.offset, partition_max_bytes=RESPONSE_BYTES)
        topics = [kind(topic=self.topic, partitions=[partition])]
        request = FetchRequest[11](max_wait_ms=WAIT_MS, min_bytes=1, max_bytes=RESPONSE_BYTES, topics=topics)
        request.with_header(client_id="slow")
        return request


def connect_readers(case: str, port: int) -> Iterator[GrpcConnection | TcpConnection]:
    kind, data, forward = CASES[case]
    requests = [getattr(Reader(case, data, number), kind)() for number in range(READERS)]
    if kind in GRPC_KINDS:
        for first in range(0, READERS, stalled.STREAMS_PER_CONNECTION):
            yield GrpcConnection(port, requests[first : first + stalled.STREAMS_PER_CONNECTION], forward)
    elif kind == "kafka_fetch":
        for request in requests:
            yield TcpConnection(port + KAFKA, request.encode(header=True, framed=True), partial(stalled.kafka_outcome, request))
    else:
        # The console has one status for all temporary errors.
        classify = partial(stalled.http_outcome, (b"429", b"503") if kind == "console" else (b"429",))
        for line, body in requests:
            text = f"{line} HTTP/1.1\r\nHost: 127.0.0.1:{port + WEB}\r\nContent-Length: {len(body)}\r\n\r\n{body}"
            yield TcpConnection(port + WEB, text.encode(), classify)


def channel_to(port: int) -> grpc.Channel:
    options = {"grpc.max_receive_message_length": -1, "grpc.enable_http_proxy": 0, "grpc.use_local_subchannel_pool": 1}
    return grpc.insecure_channel(f"127.0.0.1:{port}", list(options.items()))


def call(channel: grpc.Channel, method: str, request: Any, timeout: float) -> bytes:
    stub: Any = channel.unary_unary(f"/flotilla.v1.{method}")
    return bytes(stub(request.SerializeToString(), timeout=timeout))


def create_groups(case: str, port: int) -> None:
    """Creating a group can time out on a busy node, and its readers would then not read anything."""
    kind, data, _ = CASES[case]

    def create(number: int) -> None:
        reader = Reader(case, data, number)
        if kind == "subscribe":
            offsets = [{"topic": data.topic, "committed_offset": reader.offset}]
            request = groups.CommitOffsetsRequest(group_id=reader.group, offsets=offsets)
            response = groups.CommitOffsetsResponse.FromString(call(channel, "Groups/CommitOffsets", request, TIMEOUT_SECONDS))
            assert not response.errors
        elif kind in ("queue_pull", "queue_receive", "http_pull") and number < QUEUE_GROUPS:
            group = {
                "group_id": reader.queue_group,
                "group_type": "GROUP_TYPE_QUEUE",
                "topics": [data.topic],
                "queue_policy": {},
            }
            request = groups.UpdateGroupRequest(group=group, update_mask={"paths": ["queue_policy"]})
            call(channel, "Groups/UpdateGroup", request, TIMEOUT_SECONDS)

    with channel_to(port) as channel, ThreadPoolExecutor(8) as pool:
        list(pool.map(create, range(READERS)))


class Run:
    """One case. The first failure ends it."""

    def __init__(self, nodes: Nodes, case: str) -> None:
        self.nodes, self.case = nodes, case
        _, self.data, forward = CASES[case]
        self.leader = int(nodes.leader(self.data.topic))
        self.port = nodes.port + (self.leader % len(NODES) if forward else self.leader - 1)
        self.ended = threading.Event()
        self.failures: list[str] = []
        self.peaks = dict.fromkeys(NODES, 0)
        self.write_seconds: list[float] = []
        self.outcomes: Counter[str] = Counter()

    def guard(self, task: Callable[[], None]) -> None:
        try:
            task()
        except (AssertionError, OSError, grpc.RpcError) as error:
            self.failures.append(f"{task.__name__}: {error}")
        finally:
            self.ended.set()

    def watch_memory(self) -> None:
        pids = {node: int((self.nodes.directory / f"state/node-{node}/pid").read_text()) for node in NODES}
        while not self.ended.wait(0.01):
            for node, pid in pids.items():
                found = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
                assert found, f"node {node} exited"
                self.peaks[node] = max(self.peaks[node], int(found[1]) << 10)
                if self.peaks[node] >= MEMORY_BYTES:
                    os.kill(pid, signal.SIGKILL)
                    raise AssertionError(f"node {node} exceeded its memory, and was killed")

    def produce(self) -> None:
        """Writes to a partition on each node, through the readers' node, without retries."""
        request = messaging.SendRequest(topic="writes", records=[{"partition": n - 1, "value": bytes(1024)} for n in NODES])
        with channel_to(self.port) as channel:
            while not self.ended.wait(0.1):
                start = time.monotonic()
                call(channel, "Messaging/Send", request, WRITE_TIMEOUT_SECONDS)
                self.write_seconds.append(time.monotonic() - start)

    def read(self) -> None:
        create_groups(self.case, self.port)
        with ExitStack() as stack:
            connections: list[GrpcConnection | TcpConnection] = []

            def has_responses() -> bool:
                # If all were refused, they retry.
                if self.outcomes.keys() <= {stalled.OVERLOADED}:
                    stack.close()
                    connections.clear()
                    for connection in connect_readers(self.case, self.port):
                        stack.enter_context(connection.socket)
                        connections.append(connection)
                self.outcomes = Counter(outcome for connection in connections for outcome in connection.poll())
                return bool(self.outcomes.keys() - {stalled.WAITING, stalled.OVERLOADED})

            self._wait(has_responses, "a reader to get records")
            end, writes = time.monotonic() + STALL_SECONDS, len(self.write_seconds)
            while time.monotonic() < end or len(self.write_seconds) < writes + 2:
                has_responses()
                if self.ended.wait(0.1):
                    return
        unexpected = self.outcomes.keys() - stalled.OUTCOMES
        assert not unexpected, sorted(unexpected)[:5]
        self._wait(self._reads_correctly, "an ordinary read")
        self._wait(lambda: not any(map(self._response_bytes, NODES)), "the release of the responses' memory")

    def summary(self) -> str:
        peaks = "/".join(str(peak // MIB) for peak in self.peaks.values())
        counts = Counter(outcome.split(":")[0] for outcome in self.outcomes.elements())
        outcomes = ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common())
        writes = f"{len(self.write_seconds)} writes, slowest {max(self.write_seconds, default=0):.1f} s"
        return f"{self.case:36} peak {peaks} MiB (leader {self.leader}); {outcomes}; {writes}"

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not self.ended.wait(0.1) and not condition():
            assert time.monotonic() < deadline, f"timed out while waiting for {what}"

    def _reads_correctly(self) -> bool:
        """Returns False while the node is still overloaded."""
        reader = Reader(self.case, self.data, 2 * list(CASES).index(self.case))
        try:
            with channel_to(self.port) as channel:
                response = call(channel, "Messaging/Read", reader.grpc_read().request, TIMEOUT_SECONDS)
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED:
                return False
            raise
        found = messaging.ReadResponse.FromString(response).records
        for offset, record in enumerate(found, reader.offset):
            # An assert statement would print both values.
            if (record.offset, record.value) != (offset, self.data.value(offset)):
                raise AssertionError(f"wrong record at offset {offset}")
        return bool(found)

    def _response_bytes(self, node: int) -> float:
        with urllib.request.urlopen(
            f"http://127.0.0.1:{self.nodes.port + HTTP + node - 1}/metrics", timeout=TIMEOUT_SECONDS
        ) as page:
            found = re.search(r'(?m)^flotilla_read_memory_bytes\{.*stage="response".*\} (\S+)', page.read().decode())
        assert found, f"node {node} does not report flotilla_read_memory_bytes"
        return float(found[1])


def kill_nodes(nodes: Nodes) -> None:
    for node in NODES:
        # It may have exited already.
        with suppress(CalledProcessError):
            nodes.control("kill", str(node))
    # A killed node frees its memory before its ports. Its successor would select another Kafka port.
    wait(lambda: not any(is_listening(nodes.port + KAFKA + node - 1) for node in NODES))


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def small_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    nodes = Nodes(tmp_path_factory.mktemp("readers"))
    nodes.settings = SETTINGS
    try:
        nodes.start()
        nodes.cli(f"topic create writes -p {len(NODES)}")
        for data in DATA:
            nodes.cli(f"topic create {data.topic} -p 1" + (" --max-batch-bytes 64MiB" if data.batch_records == 1 else ""))
            nodes.cli("cluster health --exit-when-healthy --timeout 2m")
            with channel_to(nodes.port + int(nodes.leader(data.topic)) - 1) as channel:
                for number in range(data.batches):
                    request = log.ProduceRequest(topic=data.topic, batch=data.batch(number))
                    response = log.ProduceResponse.FromString(call(channel, "Log/Produce", request, TIMEOUT_SECONDS))
                    assert not response.HasField("error"), response
        yield nodes
    finally:
        kill_nodes(nodes)
        for directory in nodes.directory.glob("state/node-*/data"):
            shutil.rmtree(directory)


@pytest.mark.parametrize("case", [case for case in CASES if re.search(os.environ.get("FLOTILLA_TEST_CASES", ""), case)])
def test_nodes_survive_slow_readers(small_nodes: Nodes, case: str, capsys: pytest.CaptureFixture[str]) -> None:
    run = Run(small_nodes, case)
    tasks = (run.watch_memory, run.produce, run.read)
    with ThreadPoolExecutor(len(tasks)) as pool:
        results = pool.map(run.guard, tasks)
        run.ended.wait()
        failures = list(run.failures)
        if failures:
            # Their memory is no longer watched.
            kill_nodes(small_nodes)
        list(results)
    with capsys.disabled():
        print(f"\n{run.summary()}", end=" ", flush=True)
    if run.failures:
        small_nodes.start()
        pytest.fail("\n".join(failures or run.failures), pytrace=False)
