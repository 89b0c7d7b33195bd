"""The worker in proto/examples/go against three nodes. Its handler waits for the duration in a job's value.

FLOTILLA_TEST_GO_WORKER is the program that scripts/lib/prepare-stubs has built.
"""

import os
import re
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import flotilla_client
import pytest
from flotilla_client import JobStatus, Receipt
from programs import Program, until

from faults import NODES, kill_all_nodes, kill_node, paused, pid_of
from nodes import Nodes

# Several times longer than an election.
LEASE_SECONDS = 15
TRACE_ID = "0af7651916cd43dd8448eb211c80319c"


class Queue(ExitStack):
    """A new topic, with a group of the same name."""

    def __init__(self, nodes: Nodes, directory: Path) -> None:
        super().__init__()
        self._nodes, self._directory = nodes, directory
        self.topic = nodes.create_topic()
        self.client = self.enter_context(flotilla_client.connect(nodes.variables["FLOTILLA_ENDPOINTS"]))
        self.client.configure_queue_group(self.topic, group=self.topic)
        self._producer = self.client.producer()
        self._receipts: dict[str, Receipt] = {}

    def worker(self, *options: str) -> Program:
        endpoints = self._nodes.variables["FLOTILLA_ENDPOINTS"]
        command = [os.environ["FLOTILLA_TEST_GO_WORKER"], "-endpoints", endpoints, "-topic", self.topic, "-group", self.topic]
        return self.enter_context(Program([*command, *options], self._directory / "worker", {}))

    def send(self, key: str, value: str) -> None:
        headers = {"traceparent": f"00-{TRACE_ID}-b7ad6b7169203331-01"}
        self._receipts[key] = self._producer.send(self.topic, value, key=key, headers=headers).result()

    def job(self, key: str) -> JobStatus:
        return self.client.get_job(self.topic, self._receipts[key], group=self.topic)

    def await_state(self, key: str, state: str) -> None:
        until(f"job {key} to be {state}", lambda: self.job(key).state == state)


@pytest.fixture
def queue(nodes: Nodes, tmp_path: Path) -> Iterator[Queue]:
    nodes.start()
    with Queue(nodes, tmp_path) as queue:
        yield queue


def attempts(worker: Program, key: str) -> list[int]:
    return [int(number) for number in re.findall(rf" {key}: attempt (\d+)", worker.output)]


def test_jobs_are_acknowledged_or_rejected_in_their_trace(queue: Queue) -> None:
    worker = queue.worker()
    queue.send("good", "1ms")
    queue.send("bad", "soon")
    queue.await_state("good", "finished")
    (letter,) = until("a dead letter", lambda: queue.client.list_dead_letters(queue.topic, group=queue.topic))
    assert (letter.record.key, letter.cause) == (b"bad", "REJECTED") and "invalid duration" in letter.reason
    assert f"good: attempt 1 in trace {TRACE_ID}" in worker.output


def test_a_permanent_error_stops_the_worker(queue: Queue) -> None:
    worker = queue.worker("-lease=100h")
    assert worker.exit_code() == 1 and "InvalidArgument" in worker.output


def test_only_free_slots_are_filled(queue: Queue) -> None:
    for number in range(3):
        queue.send(f"slow-{number}", "1h")
    worker = queue.worker("-concurrency=4")
    until("three running jobs", lambda: all(attempts(worker, f"slow-{number}") for number in range(3)))
    for number in range(10):
        queue.send(f"quick-{number}", "300ms")

    def is_done() -> bool:
        # The counts of the partitions are not simultaneous, but a job that is leased twice in a row was leased in between.
        first, second = ({key for key in quick if queue.job(key).state == "running"} for _ in range(2))
        assert len(first & second) <= 1, "the worker has leased more jobs than it has slots"
        return all(queue.job(key).state == "finished" for key in quick)

    quick = [f"quick-{number}" for number in range(10)]
    until("the quick jobs to finish in the last slot", is_done)


@pytest.mark.timeout(600)
def test_jobs_outlast_their_lease_and_the_kill_of_each_node(nodes: Nodes, queue: Queue) -> None:
    worker = queue.worker(f"-lease={LEASE_SECONDS}s")
    for node in NODES:
        keys = [f"long-{node}-{number}" for number in range(6)]
        for key in keys:
            queue.send(key, f"{LEASE_SECONDS + 5}s")
        for key in keys:
            worker.expect(f"{key}: attempt")
        with kill_node(nodes, node):
            queue.send(f"new-{node}", "1ms")
            for key in [*keys, f"new-{node}"]:
                queue.await_state(key, "finished")
        assert [attempts(worker, key) for key in keys] == [[1]] * len(keys)
    assert "trying the next node" in worker.output and "lease was lost" not in worker.output


def test_a_node_that_hangs_is_left(nodes: Nodes, queue: Queue) -> None:
    worker = queue.worker(f"-lease={LEASE_SECONDS}s")
    queue.send("long", f"{LEASE_SECONDS + 5}s")
    worker.expect("long: attempt")
    with paused(pid_of(nodes, NODES[0])):
        worker.expect("trying the next node.*DeadlineExceeded")
        queue.await_state("long", "finished")
    assert attempts(worker, "long") == [1] and "lease was lost" not in worker.output


def test_an_acknowledgement_is_retried_through_an_outage(nodes: Nodes, queue: Queue) -> None:
    # With its only slot taken and no extension due, the worker's next call is the acknowledgement.
    worker = queue.worker("-lease=1h", "-concurrency=1")
    queue.send("job", "5s")
    worker.expect("job: attempt")
    kill_all_nodes(nodes)
    worker.expect("trying the next node")
    nodes.start()
    queue.await_state("job", "finished")
    assert attempts(worker, "job") == [1]


def test_a_cancellation_interrupts_the_handler(queue: Queue) -> None:
    worker = queue.worker(f"-lease={LEASE_SECONDS}s")
    queue.send("job", "1h")
    worker.expect("job: attempt")
    assert queue.client.cancel_jobs(queue.topic, group=queue.topic, key="job").leased == 1
    worker.expect("job: the job was cancelled")
    queue.await_state("job", "cancelled")
    assert attempts(worker, "job") == [1]


def test_a_refused_extension_interrupts_the_handler(nodes: Nodes, queue: Queue) -> None:
    worker = queue.worker(f"-lease={LEASE_SECONDS}s")
    queue.send("job", "1h")
    worker.expect("job: attempt")
    nodes.cli(f"group seek {queue.topic} --to end --yes")
    worker.expect("job: the lease was lost: ERROR_REASON_")


def test_a_lease_that_expires_in_an_outage_interrupts_the_handler(nodes: Nodes, queue: Queue) -> None:
    worker = queue.worker("-lease=3s")
    queue.send("job", "1h")
    worker.expect("job: attempt")
    kill_all_nodes(nodes)
    worker.expect("job: the lease was lost: context deadline exceeded")
    nodes.start()
    until("another delivery", lambda: len(attempts(worker, "job")) > 1)


def test_a_shutdown_finishes_running_jobs_and_takes_no_others(queue: Queue) -> None:
    worker = queue.worker("-concurrency=1", "-grace=1h")
    queue.send("running", "5s")
    worker.expect("running: attempt")
    worker.process.send_signal(signal.SIGTERM)
    worker.expect("stopping")
    queue.send("later", "1ms")
    assert worker.exit_code() == 0
    assert (queue.job("running").state, queue.job("later").state) == ("finished", "waiting")


def test_a_shutdown_releases_jobs_after_the_grace_period(queue: Queue) -> None:
    # The only slot is taken, so no pull is in flight that could receive the job again.
    worker = queue.worker("-concurrency=1", "-grace=1s")
    queue.send("job", "1h")
    worker.expect("job: attempt")
    worker.process.send_signal(signal.SIGTERM)
    assert worker.exit_code() == 0
    assert (queue.job("job").state, queue.job("job").attempts) == ("waiting", 0)
