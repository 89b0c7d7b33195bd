"""An in-process node with the topic "t", whose responses a test can script."""

import queue
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Self

import grpc
from google.rpc import error_details_pb2, status_pb2

from flotilla_client import TopicPartition, _codec
from flotilla_client._proto import (
    admin_pb2,
    changes_pb2,
    cluster_pb2,
    errors_pb2,
    groups_pb2,
    log_pb2,
    queue_pb2,
    records_pb2,
    transactions_pb2,
)

T0, T1 = TopicPartition("t", 0), TopicPartition("t", 1)
LOST = grpc.StatusCode.UNAVAILABLE


def wait_for(condition: Callable[[], object]) -> None:
    """The test's timeout bounds the wait."""
    while not condition():
        time.sleep(0.005)


def error(reason: str, action: str = "FAIL", **metadata: str) -> errors_pb2.Error:
    return errors_pb2.Error(reason=f"ERROR_REASON_{reason}", action=f"ERROR_ACTION_{action}", metadata=metadata)


def batch(offset: int, count: int, body: bytes | None = None) -> records_pb2.RecordBatch:
    result = _codec.encode([records_pb2.Record(value=b"v")] * count, 1, "none")
    result.base_offset, result.records = offset, body or result.records
    result.crc32c = _codec.checksum(result)
    return result


def _refuse(context: Any, reason: str, message: str, **metadata: str) -> None:
    status = status_pb2.Status()
    status.details.add().Pack(error_details_pb2.ErrorInfo(reason=reason, domain="flotilla.v1", metadata=metadata))
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(grpc.StatusCode.INVALID_ARGUMENT, message)


class LeaseClock:
    """Replaces the clock of a worker's maintenance, which then neither releases nor extends a lease until `is_late`."""

    is_late = False
    now = 0.0

    def monotonic(self) -> float:
        return time.monotonic() + 300 if self.is_late else self.now


class FakeStream:
    def __init__(self) -> None:
        # Fields of ReceiveResponse, or None to end the stream.
        self.pushed: queue.SimpleQueue[dict[str, Any] | None] = queue.SimpleQueue()
        self.requests: list[queue_pb2.ReceiveRequest] = []
        self.limit = self.delivered = 0

    @property
    def credit(self) -> int:
        return max(0, self.limit - self.delivered)

    def deliver(self, *ids: bytes, **fields: Any) -> None:
        self.push_deliveries(_deliveries(ids, fields))

    def push_deliveries(self, deliveries: dict[str, Any]) -> None:
        self.delivered += len(deliveries["deliveries"])
        self.pushed.put({"deliveries": deliveries})


def _deliveries(ids: tuple[bytes, ...], fields: dict[str, Any]) -> dict[str, Any]:
    return {"deliveries": [{"delivery_id": id, "record": {"value": id}, **fields} for id in ids]}


class FakeNode:
    """Each entry of `script[method]` replaces one response: its fields, a status code, an error, or an event that delays it."""

    def __init__(self) -> None:
        self.script: dict[str, deque[Any]] = defaultdict(deque)
        self.requests: dict[str, list[Any]] = defaultdict(list)
        self.headers: dict[str, str] = {}
        self.token: str | None = None
        self.forwards = True
        # The header flotilla-forward of each method's last call.
        self.forwarded: dict[str, str | None] = {}
        # The methods that respond as a node of another cluster.
        self.foreign: set[str] = set()
        self.topic_id, self.partitions, self.leader_epoch = "first", 1, 1
        self.topics = ["t"]
        self.log: dict[int, list[records_pb2.RecordBatch]] = defaultdict(list)
        self.session_seconds = 600
        self.group: dict[str, Any] = {}
        # An older node ignores Open.credit_limits, and refuses late acknowledgements.
        self.is_older = False
        # The deliveries whose leases have expired, and those whose extensions report a cancellation.
        self.expired: set[bytes] = set()
        self.cancelled: set[bytes] = set()
        # The latest stream of each partition.
        self.streams: dict[int, FakeStream] = {}
        # The responses of the latest stream.
        self.pushed = FakeStream().pushed
        self.jobs: deque[dict[str, Any]] = deque()
        self._server = grpc.server(ThreadPoolExecutor(16))
        self._add("Cluster", "GetMetadata", cluster_pb2, self._metadata, "Metadata")
        self._add(
            "Transactions", "InitProducer", transactions_pb2, lambda _: {"producer_id": len(self.requests["InitProducer"])}
        )
        self._add("Transactions", "AddToTransaction", transactions_pb2, self._add_to_transaction)
        self._add("Transactions", "EndTransaction", transactions_pb2, self._end_transaction)
        self._add("Groups", "FetchOffsets", groups_pb2, lambda _: {})
        for method in ("Stats", "ListJobs", "Cancel", "Reschedule"):
            self._add("Queue", method, queue_pb2, lambda _: {})
        self._add("Changes", "Change", changes_pb2, lambda _: {})
        self._add("Admin", "CreateTopic", admin_pb2, lambda _: {}, "Topic")
        self._add("Log", "Produce", log_pb2, self._produce)
        self._add("Log", "Fetch", log_pb2, self._fetch)
        self._add("Log", "ListOffsets", log_pb2, lambda r: {"results": [{"offset": self.end(0) if r.queries[0].latest else 0}]})
        self._add("Groups", "Heartbeat", groups_pb2, lambda _: self._heartbeat())
        self._add("Groups", "CommitOffsets", groups_pb2, lambda _: {})
        self._register("Queue", "Receive", grpc.stream_stream_rpc_method_handler(self._receive))
        self.endpoint = self.leader = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"

    def __enter__(self) -> Self:
        self._server.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.stop(None).wait()

    def describe_topics(self, **config: int) -> None:
        self._add("Admin", "GetTopic", admin_pb2, lambda request: {"topic": request.topic, "config": config}, "Topic")

    def end(self, partition: int) -> int:
        return sum(stored.record_count for stored in self.log[partition])

    def values(self) -> list[bytes | None]:
        return [record.value for stored in self.log[0] for record in _codec.decode(stored, T0)]

    def hold(self, method: str) -> threading.Event:
        self.script[method].append(event := threading.Event())
        return event

    def assign(self, *partitions: int, expression: str = "", **fields: int) -> None:
        entries = [{"topic": "t", "partition": partition, "topic_id": self.topic_id, **fields} for partition in partitions]
        self.script["Heartbeat"].append(
            self._heartbeat() | {"assignment": {"entries": entries, "filter": {"expression": expression}}}
        )

    def commits(self) -> list[int]:
        return [offset.committed_offset for request in self.requests["CommitOffsets"] for offset in request.offsets]

    def enqueue(self, *ids: bytes, **fields: Any) -> None:
        """Delivers these jobs together, as soon as the worker has any credit."""
        self.jobs.append(_deliveries(ids, fields))

    def outcomes(self, delivery_id: bytes) -> list[str]:
        return [
            "UNPROCESSED" if one.unprocessed else queue_pb2.SettleRequest.Outcome.Name(one.outcome).removeprefix("OUTCOME_")
            for one in self.requests["Settle"]
            if one.delivery_id == delivery_id
        ]

    def _register(self, service: str, method: str, handler: Any) -> None:
        self._server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler(f"flotilla.v1.{service}", {method: handler})]
        )

    def _check_cluster(self, method: str, context: Any) -> None:
        if method in self.foreign:
            _refuse(context, "INVALID_ARGUMENT", "another cluster", expected_cluster_id="fake")

    def _add(self, service: str, method: str, module: Any, default: Callable[[Any], Any], response: str = "") -> None:
        def handle(message: bytes, context: Any) -> Any:
            self._check_cluster(method, context)
            self.headers = headers = dict(context.invocation_metadata())
            self.forwarded[method] = headers.get("flotilla-forward")
            if headers.get("flotilla-cluster-id") == "?" and "flotilla-forward" in headers:
                context.set_trailing_metadata([("flotilla-forward", "true")] if self.forwards else [])
                context.abort(grpc.StatusCode.INVALID_ARGUMENT, "handshake")
            if self.token and headers.get("authorization") != f"Bearer {self.token}":
                context.abort(grpc.StatusCode.UNAUTHENTICATED, "invalid token")
            step = self.script[method].popleft() if self.script[method] else None
            self.requests[method].append(request := getattr(module, f"{method}Request").FromString(message))
            while isinstance(step, threading.Event) and not step.wait(0.01):
                step = step if context.is_active() else LOST
            if isinstance(step, errors_pb2.Error):
                reason = errors_pb2.ErrorReason.Name(step.reason).removeprefix("ERROR_REASON_")
                _refuse(
                    context, reason, "scripted", action=errors_pb2.ErrorAction.Name(step.action).removeprefix("ERROR_ACTION_")
                )
            if isinstance(step, grpc.StatusCode):
                context.abort(step, "scripted")
            fields = step if isinstance(step, dict) else default(request)
            return getattr(module, response or f"{method}Response")(**fields).SerializeToString()

        self._register(service, method, grpc.unary_unary_rpc_method_handler(handle))

    def _metadata(self, _: Any) -> dict[str, Any]:
        leaders = [{"node_id": 1, "leader_epoch": self.leader_epoch}] * self.partitions
        return {
            "cluster_id": "fake",
            "controller_node_id": 1,
            "nodes": [{"node_id": 1, "endpoint": self.leader}],
            "topics": [{"topic": name, "topic_id": self.topic_id, "leaders": leaders} for name in self.topics],
        }

    def _produce(self, request: log_pb2.ProduceRequest) -> dict[str, Any]:
        if request.topic_id != self.topic_id:
            return {"error": error("UNKNOWN_TOPIC_OR_PARTITION", "REFRESH_METADATA")}
        request.batch.base_offset = self.end(request.partition)
        self.log[request.partition].append(request.batch)
        return {"base_offset": request.batch.base_offset}

    def _fetch(self, request: log_pb2.FetchRequest) -> dict[str, Any]:
        [wanted] = request.partitions
        batches = [one for one in self.log[wanted.partition] if one.base_offset + one.record_count > wanted.fetch_offset]
        time.sleep(0 if batches else 0.01)
        end = batches[-1].base_offset + batches[-1].record_count if batches else wanted.fetch_offset
        return {"partitions": [{"batches": batches, "next_offset": end, "leader_epoch": self.leader_epoch}]}

    def _add_to_transaction(self, request: transactions_pb2.AddToTransactionRequest) -> dict[str, Any]:
        return {"results": [{}] * len(request.settlements.settlements)}

    def _end_transaction(self, request: transactions_pb2.EndTransactionRequest) -> dict[str, Any]:
        return {"producer_id": request.transaction.producer_id, "producer_epoch": request.transaction.producer_epoch + 1}

    def _heartbeat(self) -> dict[str, Any]:
        return {"member_epoch": 1, "session_timeout": {"seconds": self.session_seconds}}

    def _receive(self, messages: Iterator[bytes], context: Any) -> Iterator[bytes]:
        requests = map(queue_pb2.ReceiveRequest.FromString, messages)
        if not (first := next(requests, None)):
            return
        self._check_cluster("Receive", context)
        self.forwarded["Receive"] = dict(context.invocation_metadata()).get("flotilla-forward")
        stream, has_limits = FakeStream(), first.open.credit_limits and not self.is_older
        self.streams[first.open.partitions[0].partition], self.pushed = stream, stream.pushed
        stream.pushed.put({"group": {"credit_limits": has_limits, **self.group}})
        self.requests["Open"].append(first.open)

        def read() -> None:
            with suppress(grpc.RpcError):
                for request in requests:
                    stream.requests.append(request)
                    if request.HasField("settle"):
                        stream.pushed.put(self._settle(request.settle))
                    else:
                        assert request.HasField("credit_limit" if has_limits else "credit")
                        self._apply_credit(stream, request)
            stream.pushed.put(None)

        threading.Thread(target=read, daemon=True).start()
        while fields := stream.pushed.get():
            yield queue_pb2.ReceiveResponse(**fields).SerializeToString()

    def _apply_credit(self, stream: FakeStream, request: queue_pb2.ReceiveRequest) -> None:
        is_limit = request.HasField("credit_limit")
        stream.limit = request.credit_limit.records if is_limit else stream.delivered + stream.credit + request.credit.records
        if stream.credit and self.jobs:
            stream.push_deliveries(self.jobs.popleft())
        elif stream.credit and is_limit:
            stream.pushed.put({"empty": {}})

    def _settle(self, request: queue_pb2.SettleRequest) -> dict[str, Any] | None:
        self.requests["Settle"] += request.settlements
        step = self.script["Settle"].popleft() if self.script["Settle"] and request.settlements else None
        if step is LOST:
            return None
        results = []
        for one in request.settlements:
            is_refused = one.delivery_id in self.expired and (self.is_older or one.outcome != request.OUTCOME_ACK)
            is_cancelled = one.delivery_id in self.cancelled and one.outcome == request.OUTCOME_EXTEND
            results.append({"error": error("LEASE_EXPIRED") if is_refused else step, "cancel_requested": is_cancelled})
        return {"settled": {"results": results}}
