"""A queue for the scenarios of deep backlogs. It needs grpcio and grpcio-tools."""

import math
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from .backlog import Client, load_grpc
from .cluster import Cluster
from .processes import TIMEOUT_SECONDS, BenchmarkError, output_of, proc_field, wait_until

SETTINGS = ["limits.memory_bytes=1GiB", "broker.scrub.period=0s"]
RANKED = ("--priority-by", "header:priority", "--fair-by", "key")
BACKOFF = ("--backoff-initial", "1d", "--backoff-max", "1d")
BATCH_RECORDS = 1000
DAY_SECONDS = 86_400
STATES = ("available", "acquired", "delayed", "blocked", "archiving", "in_transaction")

Record = Mapping[str, object]


def job(value: bytes, priority: int = 5, delay_seconds: float | None = None, **fields: object) -> Record:
    if delay_seconds is not None:
        fields["deliver_at_ms"] = round((time.time() + delay_seconds) * 1000)
    return {"value": value.ljust(100), "headers": [{"key": "priority", "value": b"%d" % priority}], **fields}


class Queue:
    """A topic with one group, and a worker that pulls a batch at a time."""

    def __init__(self, cluster: Cluster, flags: Sequence[str] = (), partitions: int = 1) -> None:
        self.cluster, self.client = cluster, Client(cluster, partitions)
        self.topic = self.group = self.client.topic
        self.command("create", *BACKOFF, *flags)

    def command(self, name: str, *flags: object) -> Any:
        return self.cluster.flotilla("queue", name, self.topic, "-g", self.group, *flags)

    def disable_breaker(self) -> None:
        """Lets all jobs fail in a row. The nodes of 0.4.0 have neither the breaker nor the setting."""
        with suppress(BenchmarkError):
            self.command("update", "--set", "circuit_breaker=false")

    def request(self, records: Iterable[Record]) -> Any:
        return self.client.messaging_types.SendRequest(topic=self.topic, records=list(records))

    def send(self, request: Any, times: int = 1) -> None:
        for _ in range(times):
            self.client.messaging.Send(request, timeout=TIMEOUT_SECONDS)

    def repeat(self, pattern: Sequence[Record], count: int) -> None:
        """Sends `count` jobs that repeat a pattern. Its length divides a batch, and that divides the count."""
        self.send(self.request(list(pattern) * (BATCH_RECORDS // len(pattern))), count // BATCH_RECORDS)

    def add_tenants(self, count: int) -> None:
        request = self.request([job(b"tenant", 0)] * BATCH_RECORDS)
        for first in range(0, count, BATCH_RECORDS):
            for key, record in enumerate(request.records, first):
                record.key = b"%d" % key
            self.send(request)

    def produce(self, count: int, *flags: str, partition: int = 0) -> float:
        """Sends jobs of 60 bytes with the CLI, and returns their rate. Their keys and values are unique in the topic."""
        lines = "".join(f"{number} {number:060}\n" for number in range(partition * count, (partition + 1) * count))
        command = self.cluster.command("produce", self.topic, "--partition", partition, "--format", r"%k %v\n", *flags)
        start = time.monotonic()
        output_of(command, stdin=lines)
        return count / (time.monotonic() - start)

    def work(self, records: int = BATCH_RECORDS, error: str | None = None) -> list[bytes]:
        """Pulls jobs, acknowledges them or fails them with `error`, and returns their values."""
        stub, types = self.client.queue, self.client.queue_types
        request = types.PullRequest(group_id=self.group, topic=self.topic, max_records=records, max_wait_ms=1000)
        jobs = stub.Pull(request, timeout=TIMEOUT_SECONDS).deliveries
        outcome = types.SettleRequest.OUTCOME_ACK if error is None else types.SettleRequest.OUTCOME_RETRY
        if settlements := [{"delivery_id": each.delivery_id, "outcome": outcome, "reason": error} for each in jobs]:
            response = stub.Settle(types.SettleRequest(group_id=self.group, settlements=settlements), timeout=TIMEOUT_SECONDS)
            if refused := [result.error for result in response.results if result.HasField("error")]:
                raise BenchmarkError(f"a settlement failed: {refused[0]}")
        return [each.record.value.rstrip() for each in jobs]

    def drain(self, count: int, value: bytes, error: str | None = None) -> float:
        """Settles this many jobs, which must all have this value, and returns their rate."""
        start, left = time.monotonic(), count
        while left:
            values = self.work(min(left, BATCH_RECORDS), error)
            if others := set(values) - {value}:
                raise BenchmarkError(f"{others} overtook {left} of {count} jobs {value!r}")
            left -= len(values)
            if time.monotonic() > start + TIMEOUT_SECONDS:
                raise BenchmarkError(f"{left} of {count} jobs {value!r} were not delivered")
        return count / (time.monotonic() - start)

    def await_job(self, value: bytes) -> float:
        """Takes one job at a time until this one arrives, and returns the time."""

        def has_arrived() -> bool:
            try:
                return value in self.work(1)
            except load_grpc().RpcError:
                return False

        wait_until(has_arrived, f"the job {value!r}", interval=0.005)
        return time.time()

    def await_depth(self, delayed: int, available: int = 0) -> None:
        """Waits until the leader has examined all jobs, and checks their numbers."""
        found = self.await_scan()
        if (found["delayed"], found["available"]) != (delayed, available):
            raise BenchmarkError(f"expected {delayed} delayed and {available} available jobs: {found}")

    def await_scan(self) -> Mapping[str, Any]:
        """Waits until the leaders have examined all jobs, and returns the counts. Only a lack of progress times out."""
        lowest, deadline = math.inf, time.monotonic() + TIMEOUT_SECONDS
        while True:
            found: Mapping[str, Any] = self.command("stats")[0]
            # There is no total while a leader is unavailable.
            if found["total"] is not None and found["unscanned"] < lowest:
                lowest, deadline = found["unscanned"], time.monotonic() + TIMEOUT_SECONDS
            if not lowest:
                return found
            if time.monotonic() > deadline:
                raise BenchmarkError(f"the scan of the backlog made no progress for {TIMEOUT_SECONDS} s: {found}")
            time.sleep(0.2 + self.client.partitions / 1000)

    def await_only(self, state: str, count: int) -> None:
        """Checks that exactly this many jobs are unsettled after the scan, all in one state."""
        found = self.await_scan()
        if any(found[each] != (count if each == state else 0) for each in STATES):
            raise BenchmarkError(f"expected only {count} {state} jobs: {found}")

    def leader(self) -> int:
        return self.cluster.leader_ids(self.topic)[0] - 1

    def memory_mib(self) -> float:
        """That of the largest node."""
        return max(proc_field([pid], "status", "RssAnon") for pid in self.cluster.pids) / 1024
