"""The Python client of the scenario `libraries`. For each line of input, it runs a slice and prints its seconds and CPU seconds."""

import itertools
import json
import multiprocessing
import os
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

TASK = json.loads(sys.argv[1])
ROW, ADDRESSES, TOPIC, RECORDS = TASK["row"], TASK["addresses"], TASK["topic"], TASK["records"]
VALUES = Path(TASK["values"]).read_bytes().split(b"\n")
# The default of Flotilla's worker.
PREFETCH = 500
CELERY_PROCESSES = 2

Slice = Callable[[], None]


class Timer:
    """A slice restarts it to exclude its preparation, and stops it to exclude its cleanup."""

    def start(self) -> None:
        self.started = time.perf_counter(), time.process_time()
        self.elapsed: list[float] = []

    def stop(self) -> None:
        self.elapsed = self.elapsed or [time.perf_counter() - self.started[0], time.process_time() - self.started[1]]


timer = Timer()


def values() -> Iterator[bytes]:
    return itertools.islice(itertools.cycle(VALUES), RECORDS)


def check(received_bytes: int) -> None:
    assert received_bytes == RECORDS * len(VALUES[0]), f"received {received_bytes} bytes in {RECORDS} records"


def flotilla() -> Slice:
    import flotilla_client

    client = flotilla_client.connect(ADDRESSES)
    producer = client.producer()

    def awaited() -> None:
        for value in values():
            producer.send(TOPIC, value).result()

    def buffered() -> None:
        for value in values():
            producer.send(TOPIC, value)
        producer.flush()

    def consumer() -> None:
        with client.consumer(TOPIC, group=uuid.uuid4().hex) as records:
            size = len(next(records).value)
            timer.start()
            for record in itertools.islice(records, RECORDS - 1):
                size += len(record.value)
            timer.stop()
        check(size)

    def work() -> None:
        def handle(job: Any) -> None:
            sizes.append(len(job.value))
            if len(sizes) == 1:
                timer.start()
            elif len(sizes) == RECORDS:
                worker.stop()

        buffered()
        sizes: list[int] = []
        worker = client.worker(TOPIC, handler=handle)
        worker.run()
        timer.stop()
        check(sum(sizes))

    if ROW == "python-consumer":
        buffered()
    return {"awaited": awaited, "buffered": buffered, "consumer": consumer, "work": work}[ROW.removeprefix("python-")]


def confluent() -> Slice:
    from confluent_kafka import Consumer, Producer

    servers = {"bootstrap.servers": ",".join(ADDRESSES)}
    linger = {"linger.ms": 0} if ROW == "python-awaited" else {}
    producer = Producer(servers | linger | {"acks": "all", "enable.idempotence": True, "compression.type": "lz4"})

    def awaited() -> None:
        for value in values():
            producer.produce(TOPIC, value)
            producer.flush()

    def buffered() -> None:
        for value in values():
            while True:
                try:
                    producer.produce(TOPIC, value)
                    break
                except BufferError:
                    producer.poll(0.005)
        producer.flush()

    def consumer() -> None:
        # By default, fetching stops for a second whenever the local queue is full.
        settings = {"group.id": uuid.uuid4().hex, "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 10}
        records = Consumer(servers | settings)
        records.subscribe([TOPIC])
        size = len(records.poll().value())
        timer.start()
        for _ in range(RECORDS - 1):
            size += len(records.poll().value())
        timer.stop()
        records.close()
        check(size)

    if ROW == "python-consumer":
        buffered()
    return {"awaited": awaited, "buffered": buffered, "consumer": consumer}[ROW.removeprefix("python-")]


def pika_work() -> Slice:
    import pika

    connection = pika.BlockingConnection(pika.URLParameters(f"amqp://{ADDRESSES[0]}?heartbeat=0"))
    channel = connection.channel()
    channel.queue_declare(TOPIC, durable=True, arguments={"x-queue-type": "quorum"})
    channel.basic_qos(prefetch_count=PREFETCH)

    def work() -> None:
        def handle(channel: Any, method: Any, _properties: object, body: bytes) -> None:
            sizes.append(len(body))
            if len(sizes) == 1:
                timer.start()
            channel.basic_ack(method.delivery_tag)
            if len(sizes) == RECORDS:
                channel.stop_consuming()

        for value in values():
            channel.basic_publish("", TOPIC, value, pika.BasicProperties(delivery_mode=2))
        while channel.queue_declare(TOPIC, passive=True).method.message_count < RECORDS:
            connection.sleep(0.05)
        sizes: list[int] = []
        channel.basic_consume(TOPIC, handle)
        channel.start_consuming()
        timer.stop()
        check(sum(sizes))

    return work


def celery() -> Slice:
    """In `celery-work`, this process becomes the worker, and its child returns. Tasks wait at a gate while a slice is sent."""
    from celery import Celery, platforms

    app = Celery()
    app.conf.update(task_default_queue=TOPIC, task_acks_late=True, worker_enable_remote_control=False)
    if TASK["library"] == "flotilla":
        import flotilla_client.celery  # noqa: F401

        app.conf.broker_url = f"flotilla://{','.join(ADDRESSES)}"
    else:
        app.conf.update(broker_url=f"amqp://{ADDRESSES[0]}", task_default_queue_type="quorum", broker_heartbeat=0)
        app.conf.update(broker_transport_options={"confirm_publish": True}, task_default_exchange_type="topic")
    gate, finished, left = (
        multiprocessing.Barrier(CELERY_PROCESSES + 1),
        multiprocessing.Semaphore(0),
        multiprocessing.Value("i"),
    )

    def count(_text: str) -> None:
        with left.get_lock():
            left.value -= 1
            if not left.value:
                finished.release()

    def hold() -> None:
        gate.wait()

    counting, holding = app.task(count), app.task(hold)

    def send() -> None:
        for value in values():
            counting.delay(value.decode())

    def work() -> None:
        left.value = RECORDS
        for _ in range(CELERY_PROCESSES):
            holding.delay()
        send()
        gate.wait()
        timer.start()
        finished.acquire()
        timer.stop()
        timer.elapsed[1] = 0  # The worker has other processes.

    if ROW == "celery-send":
        return send
    if os.fork():
        os.environ["C_FORCE_ROOT"] = "1"
        options = ["--without-mingle", "--without-gossip", "--without-heartbeat", "--loglevel=ERROR"]
        sys.exit(app.worker_main(["--quiet", "worker", f"--concurrency={CELERY_PROCESSES}", *options]))
    platforms.set_pdeathsig("SIGKILL")
    return work


def main() -> None:
    libraries = {"flotilla": flotilla, "confluent-kafka": confluent, "pika": pika_work}
    run = celery() if ROW.startswith("celery") else libraries[TASK["library"]]()
    for _ in sys.stdin:
        timer.start()
        run()
        timer.stop()
        print(timer.elapsed, flush=True)


if __name__ == "__main__":
    main()
