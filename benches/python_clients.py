"""The workloads of benches/python. Each runs in a new process, verifies its records and prints its result as JSON."""

import json
import os
import sys
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Any

import flotilla_client
import kafka
import pika

RECORD_BYTES = 1024
PREFETCH = 1000


class Run:
    def __init__(self, endpoints: str, topic: str, count: int) -> None:
        self.endpoints = endpoints.split(",")
        self.topic = topic
        self.count = count
        self.values = [os.urandom(RECORD_BYTES) for _ in range(count)]
        self.result: dict[str, float] = {}

    @contextmanager
    def measure(self) -> Iterator[None]:
        started, cpu = time.perf_counter(), time.process_time()
        yield
        self.result = {
            "rate": self.count / (time.perf_counter() - started),
            "cpu_us": (time.process_time() - cpu) / self.count * 1e6,
        }


def expect(what: str, actual: int, expected: int) -> None:
    if actual != expected:
        sys.exit(f"{what}: {actual}, expected {expected}")


def expect_all_handled(run: Run, handled: list[bytes | None]) -> None:
    expect("handled records", len(handled), run.count)
    expect("missing records", len(set(run.values).difference(handled)), 0)


def produce(run: Run, producer: Any) -> None:
    """Both blocking producers have these methods. The first record, which opens the connections, is not measured."""
    producer.send(run.topic, b"")
    producer.flush()
    with run.measure():
        for value in run.values:
            producer.send(run.topic, value)
        producer.flush()


def flotilla_producer(run: Run) -> None:
    with flotilla_client.connect(run.endpoints) as client:
        produce(run, client.producer())
        expect("stored records", sum(client.list_offsets(run.topic).values()), run.count + 1)


def kafka_producer(run: Run) -> None:
    producer = kafka.KafkaProducer(
        bootstrap_servers=run.endpoints,
        acks="all",
        enable_idempotence=True,
        batch_size=256 << 10,
        linger_ms=5,
        metrics_enabled=False,
    )
    with closing(producer), closing(kafka.KafkaConsumer(bootstrap_servers=run.endpoints)) as consumer:
        produce(run, producer)
        partitions = [kafka.TopicPartition(run.topic, index) for index in producer.partitions_for(run.topic)]
        expect("stored records", sum(consumer.end_offsets(partitions).values()), run.count + 1)


def flotilla_worker(run: Run) -> None:
    handled: list[bytes | None] = []

    def handle(job: flotilla_client.Job) -> None:
        handled.append(job.value)
        if len(handled) == run.count:
            worker.stop()

    with flotilla_client.connect(run.endpoints) as client:
        with client.producer() as producer:
            for value in run.values:
                producer.send(run.topic, value)
        worker = client.worker(run.topic, group=run.topic, handler=handle, prefetch=PREFETCH)
        with run.measure():
            worker.run()  # Returns after the cluster has confirmed the last acknowledgement.
    expect_all_handled(run, handled)


def pika_worker(run: Run, ack_every: int) -> None:
    handled: list[bytes | None] = []
    queue = f"{run.topic}-0"

    def handle(channel: Any, method: Any, _properties: object, body: bytes) -> None:
        handled.append(body)
        is_last = len(handled) == run.count
        if is_last or len(handled) % ack_every == 0:
            channel.basic_ack(method.delivery_tag, multiple=ack_every > 1)
        if is_last:
            channel.stop_consuming()

    warnings.filterwarnings("ignore", "BlockingConnection is deprecated")
    # The first node leads the queue.
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{run.endpoints[0]}")) as connection:
        control = connection.channel()
        persistent = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
        for value in run.values:
            control.basic_publish("", queue, value, persistent)
        while control.queue_declare(queue, passive=True).method.message_count < run.count:
            connection.sleep(0.1)
        with connection.channel() as channel:
            channel.basic_qos(prefetch_count=PREFETCH)
            with run.measure():
                channel.basic_consume(queue, handle)
                channel.start_consuming()
        # Closing the channel has requeued any unacknowledged record.
        expect("remaining records", control.queue_declare(queue, passive=True).method.message_count, 0)
    expect_all_handled(run, handled)


WORKLOADS: dict[str, Callable[[Run], None]] = {
    "flotilla-producer": flotilla_producer,
    "kafka-producer": kafka_producer,
    "flotilla-worker": flotilla_worker,
    "pika-worker": partial(pika_worker, ack_every=1),
    "pika-worker-batched": partial(pika_worker, ack_every=100),
}


def main(workload: str, endpoints: str, topic: str, count: str) -> None:
    run = Run(endpoints, topic, int(count))
    WORKLOADS[workload](run)
    print(json.dumps(run.result))


if __name__ == "__main__":
    main(*sys.argv[1:])
