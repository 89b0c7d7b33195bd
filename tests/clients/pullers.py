"""Workers without a library, over gRPC and HTTP. Like a load balancer, they send each request to the next node."""

import http.client
import itertools
import json
import time
from abc import ABC, abstractmethod
from contextlib import closing
from typing import Any, NamedTuple

import grpc

from nodes import Nodes
from stubs import compile_proto

PULL_RECORDS = 10
TIMEOUT_SECONDS = 60
BACKOFF_SECONDS = 0.05
WEB = 400

errors_pb2, queue_pb2 = map(compile_proto, ("errors", "queue"))


class Pulled(NamedTuple):
    key: str
    number: int
    delivery_id: Any


class Unavailable(Exception):
    pass


class Puller(ABC):
    def __init__(self, nodes: Nodes, topic: str, group: str) -> None:
        self.topic, self.group = topic, group
        self.ports = itertools.cycle(range(nodes.port, nodes.port + 3))
        self.failures: list[str] = []

    def pull(self) -> list[Pulled]:
        try:
            return self._pull()
        except Unavailable as failure:
            self.failures.append(str(failure))
            time.sleep(BACKOFF_SECONDS)
            return []

    def acknowledge(self, jobs: list[Pulled]) -> None:
        """Retries until all are accepted. Only a retry may find its job settled."""
        accepted = {""}
        while jobs:
            try:
                reasons = self._acknowledge(jobs)
            except Unavailable:
                reasons = ["UNAVAILABLE"] * len(jobs)
            failed = {job: reason for job, reason in zip(jobs, reasons, strict=True) if reason not in accepted}
            assert not {"LEASE_EXPIRED", "INVALID_RECORD_STATE"} & set(failed.values()), f"{self.group}: {failed}"
            accepted.add("INVALID_RECORD_STATE")
            if jobs := list(failed):
                time.sleep(BACKOFF_SECONDS)

    @abstractmethod
    def _pull(self) -> list[Pulled]: ...

    @abstractmethod
    def _acknowledge(self, jobs: list[Pulled]) -> list[str]:
        """Returns the reason of each job's error, which is empty on success."""


class GrpcPuller(Puller):
    def _pull(self) -> list[Pulled]:
        request = queue_pb2.PullRequest(group_id=self.group, topic=self.topic, max_records=PULL_RECORDS, max_wait_ms=1000)
        response = queue_pb2.PullResponse.FromString(self._call("Pull", request.SerializeToString()))
        return [Pulled(job.record.key.decode(), int(job.record.value), job.delivery_id) for job in response.deliveries]

    def _acknowledge(self, jobs: list[Pulled]) -> list[str]:
        request = queue_pb2.SettleRequest(group_id=self.group)
        for job in jobs:
            request.settlements.add(delivery_id=job.delivery_id, outcome=request.OUTCOME_ACK)
        results = queue_pb2.SettleResponse.FromString(self._call("Settle", request.SerializeToString())).results
        return [
            errors_pb2.ErrorReason.Name(one.error.reason).removeprefix("ERROR_REASON_") if one.HasField("error") else ""
            for one in results
        ]

    def _call(self, method: str, request: bytes) -> bytes:
        options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
        with grpc.insecure_channel(f"127.0.0.1:{next(self.ports)}", options) as channel:
            call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(f"/flotilla.v1.Queue/{method}")
            try:
                return call(request, TIMEOUT_SECONDS)
            except grpc.RpcError as error:
                raise Unavailable(f"{error.code().name}: {error.details()}") from error


class HttpPuller(Puller):
    def _pull(self) -> list[Pulled]:
        response = self._post("pull", {"topic": self.topic, "limit": PULL_RECORDS, "wait": "1s"})
        return [Pulled(job["key"], int(job["value"]), job["delivery_id"]) for job in response["deliveries"]]

    def _acknowledge(self, jobs: list[Pulled]) -> list[str]:
        response = self._post("settle", {"settlements": [{"delivery_id": job.delivery_id, "outcome": "ack"} for job in jobs]})
        return [result["error"]["reason"] if result["error"] else "" for result in response["results"]]

    def _post(self, action: str, request: object) -> Any:
        with closing(http.client.HTTPConnection("127.0.0.1", next(self.ports) + WEB, TIMEOUT_SECONDS)) as connection:
            try:
                connection.request("POST", f"/v1/queues/{self.group}/{action}", json.dumps(request))
                response = connection.getresponse()
                body = json.load(response)
            except (OSError, http.client.HTTPException) as error:
                raise Unavailable(error) from error
        if response.status >= 500:
            raise Unavailable(body)
        assert response.status == 200, body
        return body
