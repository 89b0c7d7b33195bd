"""The scenario for pulls beside a frozen leader. It fails if a request fails, or a job is repeated or missing."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import product
from signal import SIGCONT, SIGSTOP

from .backlog import PULL_RECORDS, start_clusters
from .cluster import NODES
from .method import Figures, Options
from .processes import TIMEOUT_SECONDS, BenchmarkError, wait_until
from .queue_client import Queue
from .web import Request, connect

TARGET_MS = 500
# Partition n stays on the node with the index n.
SETTINGS = ["broker.balance_moves=0"]
ENTRY, HEALTHY, FROZEN = 0, (0, 1), 2
SENDS_PER_SECOND = 20
QUEUES = {"plain": (), "fair": ("--fair-by", "key")}
WAIT_SECONDS = {"long poll": 20, "short poll": 0}
EMPTY_BACKOFF_SECONDS = 0.01

Handler = Callable[[bytes], None]
# Pulls jobs with this wait, passes their values to the handler, acknowledges them, and returns their number.
Pull = Callable[[Queue, Request, int, Handler], int]


def _grpc(queue: Queue, _: Request, wait_seconds: int, handle: Handler) -> int:
    return queue.client.pull(queue.group, handle, wait_seconds * 1000)


def _http(queue: Queue, request: Request, wait_seconds: int, handle: Handler) -> int:
    path = f"/v1/queues/{queue.group}"
    jobs = request(f"{path}/pull", topic=queue.topic, limit=PULL_RECORDS, wait=f"{wait_seconds}s")["deliveries"]
    for job in jobs:
        handle(job["value"].encode())
    acks = [{"delivery_id": job["delivery_id"], "outcome": "ack"} for job in jobs]
    if acks and (response := request(f"{path}/settle", settlements=acks))["failed"]:
        raise BenchmarkError(f"an acknowledgement failed: {response}")
    return len(jobs)


def _sqs(queue: Queue, request: Request, wait_seconds: int, handle: Handler) -> int:
    url = request("GetQueueUrl", QueueName=queue.group)["QueueUrl"]
    received = request("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=PULL_RECORDS, WaitTimeSeconds=wait_seconds)
    jobs = received.get("Messages", [])
    for job in jobs:
        handle(job["Body"].encode())
    entries = [{"Id": str(number), "ReceiptHandle": job["ReceiptHandle"]} for number, job in enumerate(jobs)]
    if entries and (failed := request("DeleteMessageBatch", QueueUrl=url, Entries=entries).get("Failed")):
        raise BenchmarkError(f"a deletion failed: {failed}")
    return len(jobs)


PROTOCOLS: dict[str, Pull] = {"gRPC": _grpc, "HTTP": _http, "SQS": _sqs}


def frozen(options: Options) -> Figures:
    """the longest wait of a job of two healthy partitions, while the leader of the third is suspended"""
    seconds = options.frozen_seconds or options.size(10, quick=1)
    cases = {", ".join(case): case for case in product(PROTOCOLS, WAIT_SECONDS, QUEUES)}
    for title, build in product(options.select(cases), options.builds):
        protocol, poll, kind = cases[title]
        with options.run("disk") as run:
            (cluster,) = start_clusters(run, replace(options, builds=[build]), SETTINGS)
            queue = Queue(cluster, QUEUES[kind], len(NODES))
            _place_leaders(queue)
            before, during = _measure(queue, PROTOCOLS[protocol], WAIT_SECONDS[poll], seconds)
        yield f"{title}: longest wait without a fault in ms", build.name, before * 1000
        yield f"{title}: longest wait in ms (target: {TARGET_MS})", build.name, during * 1000


def _place_leaders(queue: Queue) -> None:
    for node in NODES:
        queue.cluster.flotilla("cluster", "transfer-leader", queue.topic, node, "--to", node + 1)
    wait_until(lambda: queue.cluster.leader_ids(queue.topic) == [node + 1 for node in NODES], "one leader on each node")
    queue.client.connect(ENTRY)


def _measure(queue: Queue, pull: Pull, wait_seconds: int, frozen_seconds: float) -> tuple[float, float]:
    """Returns the longest seconds from a send until the worker has the job, for one second and then during the fault."""
    process = queue.cluster.processes[FROZEN]
    sends = range(SENDS_PER_SECOND + max(round(frozen_seconds * SENDS_PER_SECOND), 1))
    values = [[b"%d-%d" % (number, partition) for partition in HEALTHY] for number in sends]
    sent: list[float] = []
    arrivals: dict[bytes, float] = {}

    def run_sender() -> None:
        for number in sends:
            if sent:
                time.sleep(max(0, sent[-1] + 1 / SENDS_PER_SECOND - time.monotonic()))
            if number == SENDS_PER_SECOND:
                wait_until(lambda: len(arrivals) == SENDS_PER_SECOND * len(HEALTHY), "the jobs before the fault", 0.005)
                process.send_signal(SIGSTOP)
            sent.append(time.monotonic())
            queue.send(
                queue.request({"partition": n, "key": value, "value": value} for n, value in zip(HEALTHY, values[number]))
            )

    def handle(value: bytes) -> None:
        if value in arrivals:
            raise BenchmarkError(f"the job {value!r} was delivered twice")
        arrivals[value] = time.monotonic()

    with connect(queue.cluster, ENTRY) as request, ThreadPoolExecutor(1) as pool:
        pull(queue, request, 0, handle)  # warm-up
        sender, deadline = pool.submit(run_sender), time.monotonic() + frozen_seconds + TIMEOUT_SECONDS
        while missing := len(sends) * len(HEALTHY) - len(arrivals):
            if sender.done():
                sender.result()
            if time.monotonic() > deadline:
                raise BenchmarkError(f"{missing} jobs were not delivered")
            if not pull(queue, request, wait_seconds, handle):
                time.sleep(EMPTY_BACKOFF_SECONDS)
        sender.result()
    process.send_signal(SIGCONT)
    queue.await_only("available", 0)
    waits = [max(arrivals[value] for value in each) - at for each, at in zip(values, sent, strict=True)]
    return max(waits[:SENDS_PER_SECOND]), max(waits[SENDS_PER_SECOND:])
