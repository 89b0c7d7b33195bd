"""Producers run through kills of one or all nodes. Each reported offset must be the stored one, and no error may be fatal."""

import random
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from threading import Event
from typing import Any

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from clients import CLIENTS, JAVA_VERSIONS
from drivers.confluent import Confluent
from faults import NODES, kill_all_nodes, kill_node
from nodes import END, Nodes
from rows import FIRST_TIMESTAMP, PARTITIONS, Row, by_partition

KILLS = 30
# These run beside the producers of librdkafka.
DRIVERS = ("franz-go", f"java-{JAVA_VERSIONS[-1]}")
PROGRESS_SECONDS = 120
SEND_INTERVAL_SECONDS = 0.04
ABORT_INTERVAL = 3

# The partition and the offset of each value.
Positions = dict[bytes, tuple[int, int | None]]


class Writer:
    """An idempotent producer with its own topic."""

    def __init__(self, nodes: Nodes, settings: dict[str, Any]) -> None:
        self.nodes, self.topic = nodes, nodes.create_topic()
        self.acknowledged: Positions = {}
        self._reported: Positions = {}
        self._failures: list[KafkaError] = []
        self._values = count()
        common = {"bootstrap.servers": nodes.bootstrap, "enable.idempotence": True, "reconnect.backoff.max.ms": 200}
        self._producer = Producer({**common, "log_level": 2, "error_cb": _raise_if_fatal, **settings})

    def run(self, stop: Event) -> None:
        self.acknowledged = self._reported
        while not stop.wait(SEND_INTERVAL_SECONDS):
            self.send()
        assert self._producer.flush(PROGRESS_SECONDS) == 0
        assert self._failures == []

    def send(self) -> None:
        for partition in range(PARTITIONS):
            self._producer.produce(self.topic, b"%d" % next(self._values), partition=partition, on_delivery=self._report)
        self._producer.poll(0)

    def check(self) -> None:
        rows = self.nodes.final_rows(self.topic)
        stored = {row.value: (row.partition, row.offset) for row in rows}
        assert stored == self.acknowledged
        order = [(row.partition, int(row.value or b"")) for row in rows]
        assert order == sorted(set(order)), "records are repeated or reordered"
        assert [row for row in Confluent(self.nodes.bootstrap, self.topic).scan() if row.value != END] == rows

    def _report(self, error: KafkaError | None, message: Any) -> None:
        if error:
            self._failures.append(error)
        else:
            self._reported[message.value()] = (message.partition(), message.offset())


class TransactionalWriter(Writer):
    """Only the records of committed transactions count as acknowledged."""

    def __init__(self, nodes: Nodes, name: str, settings: dict[str, Any]) -> None:
        # A transaction that times out fences its producer, as in Kafka.
        super().__init__(nodes, {"transactional.id": name, "transaction.timeout.ms": 600_000, **settings})
        _retry(self._producer.init_transactions)

    def run(self, stop: Event) -> None:
        for number in count(1):
            if stop.wait(SEND_INTERVAL_SECONDS):
                return
            self.transact(commit=number % ABORT_INTERVAL > 0)

    def transact(self, *, commit: bool) -> None:
        self._reported.clear()
        self._producer.begin_transaction()
        try:
            self.send()
            self._producer.flush(1)
            if commit:
                _retry(self._producer.commit_transaction)
                assert len(self._reported) == PARTITIONS
                self.acknowledged |= self._reported
                return
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        _retry(self._producer.abort_transaction)


@pytest.mark.timeout(1800)
def test_reported_offsets_are_stored_and_no_error_is_fatal(nodes: Nodes) -> None:
    seed = random.randrange(2**32)
    print(f"seed {seed}")
    victims = random.Random(seed)
    writers = [
        Writer(nodes, {}),
        # librdkafka pipelines the batches of a partition only while fewer than five records are in flight.
        Writer(nodes, {"linger.ms": 0, "batch.num.messages": 1}),
        TransactionalWriter(nodes, "default", {}),
        TransactionalWriter(nodes, "expiring", {"message.timeout.ms": 2000}),
    ]
    stop = Event()
    with ThreadPoolExecutor(len(writers) + len(DRIVERS)) as pool, ExitStack() as stack:
        stack.callback(stop.set)
        drivers = [pool.submit(_run_driver, nodes, name, nodes.create_topic(), stop) for name in DRIVERS]
        tasks = {writer: pool.submit(writer.run, stop) for writer in writers}
        _await_progress(tasks)
        for number in range(KILLS):
            if number % 2:
                with kill_node(nodes, victims.choice(NODES)):
                    _await_progress(tasks)
            else:
                kill_all_nodes(nodes)
                nodes.start()
            _await_progress(tasks)
    for writer, task in tasks.items():
        task.result()
        writer.check()
        print(f"compared {len(writer.acknowledged)} offsets")
    for driver in drivers:
        driver.result()


def _run_driver(nodes: Nodes, name: str, topic: str, stop: Event) -> None:
    """A driver fails on any error, and prints its offsets at the end."""
    sent: list[Row] = []
    with CLIENTS[name].start(nodes.bootstrap, topic, "produce", "none") as producer:
        while not stop.wait(SEND_INTERVAL_SECONDS):
            sent.append(Row(len(sent) % PARTITIONS, 0, FIRST_TIMESTAMP, None, b"%d" % len(sent), []))
            print(sent[-1], file=producer.stdin, flush=True)
        offsets = producer.communicate(timeout=PROGRESS_SECONDS)[0].split()
    reported = [row._replace(offset=int(offset)) for row, offset in zip(sent, offsets, strict=True)]
    assert nodes.final_rows(topic) == by_partition(reported), name
    print(f"compared {len(reported)} offsets of {name}")


def _await_progress(tasks: dict[Writer, Future[None]]) -> None:
    goals = {writer: len(writer.acknowledged) + 3 * PARTITIONS for writer in tasks}
    deadline = time.monotonic() + PROGRESS_SECONDS
    while stalled := [index for index, writer in enumerate(tasks) if len(writer.acknowledged) < goals[writer]]:
        for task in filter(Future.done, tasks.values()):
            task.result()
        assert time.monotonic() < deadline, f"writers {stalled} make no progress"
        time.sleep(0.1)


def _retry(call: Callable[[float], object]) -> None:
    deadline = time.monotonic() + PROGRESS_SECONDS
    while True:
        try:
            call(PROGRESS_SECONDS)
        except KafkaException as error:
            if not error.args[0].retriable() or time.monotonic() > deadline:
                raise
        else:
            return


def _raise_if_fatal(error: KafkaError) -> None:
    if error.fatal():
        raise KafkaException(error)
