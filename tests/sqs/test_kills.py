"""No acknowledged job is lost, and FIFO queues keep their order, while nodes and workers are killed."""

import os
import signal
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Event, Lock

import pytest

from deployment import Deployment
from endpoint import Endpoint, queue_name, wait_until
from faults import kill_all_nodes, kill_node
from frameworks import Application
from nodes import Nodes

TASKS = [f"task-{number}" for number in range(10_000)]
WORKERS = 2
GROUPS = [f"group-{number}" for number in range(12)]
RECEIVERS = 4
KILLS = 5


def kill_nodes(nodes: Nodes, queue: str, await_progress: Callable[[], None]) -> None:
    """Kills the queue's leader several times, and then all nodes."""
    await_progress()
    for _ in range(KILLS):
        with kill_node(nodes, nodes.leader(queue)):
            await_progress()
        await_progress()
    kill_all_nodes(nodes)
    nodes.start()
    await_progress()


@pytest.mark.timeout(1200)
def test_every_celery_task_runs(
    deployment: Deployment, owner: Endpoint, sender: Endpoint, receiver: Endpoint, tmp_path: Path
) -> None:
    application = Application("celery", queue_name(), tmp_path / "journal")
    url = owner.create_queue(application.queue, VisibilityTimeout=10)

    def finished() -> int:
        return len(application.counts("finished"))

    def await_tasks(goal: int) -> None:
        def is_reached() -> bool:
            assert not sending.poll(), "a send has failed"
            assert all(worker.poll() is None for worker in workers), "a worker has exited by itself"
            return finished() >= goal

        wait_until(is_reached, lambda: f"{goal} tasks, of which {finished()} have run")

    def replace_worker() -> None:
        await_tasks(min(finished() + 400, len(TASKS)))
        os.killpg(workers.pop(0).pid, signal.SIGKILL)
        workers.append(stack.enter_context(application.working(receiver)))

    with ExitStack() as stack, application.sending(sender, TASKS) as sending:
        workers = [stack.enter_context(application.working(receiver)) for _ in range(WORKERS)]
        kill_nodes(deployment.nodes, application.queue, replace_worker)
        print(f"{finished()} tasks had run at the end of the kills")
        await_tasks(len(TASKS))
        assert sending.wait() == 0
        owner.await_empty(url)
    runs = application.counts("finished")
    assert runs.keys() == set(TASKS)
    print(f"{runs.total() - len(TASKS)} runs were repetitions")


class Fifo:
    """The clients' own record of a FIFO queue. A message is its group and its number within the group."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.sent, self.drained = Event(), Event()
        # The number of messages in each group that have reached each stage.
        self.acknowledged: Counter[str] = Counter()
        self.received: Counter[str] = Counter()
        self.processed: Counter[str] = Counter()
        self.retries = 0
        self._lock = Lock()

    def send(self, endpoint: Endpoint, group: str) -> None:
        """In addition to the SDK's retries, it repeats some messages after their successor."""
        ids: list[str] = []

        def send_one(number: int) -> str:
            body = f"{group} {number}"
            fields = {"MessageBody": body, "MessageGroupId": group, "MessageDeduplicationId": f"{group}-{number}"}
            response = endpoint.sqs.send_message(QueueUrl=self.url, **fields)
            with self._lock:
                self.retries += response["ResponseMetadata"]["RetryAttempts"]
            return str(response["MessageId"])

        while not self.sent.wait(0.1):
            ids.append(send_one(len(ids)))
            with self._lock:
                self.acknowledged[group] += 1
            if len(ids) % 10 == 0:
                assert send_one(len(ids) - 2) == ids[-2], "a repeated send has another MessageId"

    def receive(self, endpoint: Endpoint) -> None:
        """Abandons the first delivery of some messages, as a killed worker would."""
        while not self.drained.is_set():
            with self._lock:
                before = self.received.copy()
            response = endpoint.sqs.receive_message(QueueUrl=self.url, MaxNumberOfMessages=10, WaitTimeSeconds=1)
            for message in response.get("Messages", []):
                group, number = message["Body"].split()[0], int(message["Body"].split()[1])
                with self._lock:
                    assert number <= self.processed[group], f"{message['Body']} has overtaken its predecessor"
                    assert number + 1 >= before[group], f"{message['Body']} was delivered after its successor"
                    is_first = number == self.received[group]
                    self.received[group] += is_first
                    if is_first and number % 50 == 49:
                        continue
                    self.processed[group] = max(self.processed[group], number + 1)
                endpoint.sqs.delete_message(QueueUrl=self.url, ReceiptHandle=message["ReceiptHandle"])


@pytest.mark.timeout(900)
def test_a_fifo_queue_keeps_its_order_and_stores_retried_sends_once(
    deployment: Deployment, owner: Endpoint, sender: Endpoint, receiver: Endpoint
) -> None:
    name = queue_name(".fifo")
    fifo = Fifo(owner.create_queue(name, FifoQueue=True, VisibilityTimeout=2))

    def await_processed(goal: Counter[str]) -> None:
        def is_reached() -> bool:
            for task in senders + receivers:
                if task.done():
                    task.result()
            return fifo.processed >= goal

        wait_until(is_reached, lambda: f"these numbers of further messages: {goal - fifo.processed}")

    with ThreadPoolExecutor(len(GROUPS) + RECEIVERS) as pool, ExitStack() as stack:
        stack.callback(fifo.drained.set)
        stack.callback(fifo.sent.set)
        senders = [pool.submit(fifo.send, sender, group) for group in GROUPS]
        receivers = [pool.submit(fifo.receive, receiver) for _ in range(RECEIVERS)]
        kill_nodes(deployment.nodes, name, lambda: await_processed(fifo.processed + Counter(GROUPS * 10)))
        fifo.sent.set()
        for task in senders:
            task.result()
        await_processed(fifo.acknowledged)
        owner.await_empty(fifo.url)
    for task in receivers:
        task.result()
    assert fifo.processed == fifo.acknowledged
    assert fifo.retries > 0, "no kill has interrupted a send"
    log = deployment.nodes.cli(f"consume {name} --until-end").splitlines()
    for group, count in fifo.acknowledged.items():
        assert [body for body in log if body.split()[0] == group] == [f"{group} {n}" for n in range(count)]
    print(f"{len(log)} messages, {fifo.retries} retries of sends")
