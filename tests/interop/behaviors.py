"""Runs one row of the conformance suite with the Python package, and prints its result as a line of JSON.

Usage: behaviors.py ROW ENDPOINT TOPIC

TOPIC has one partition with the values "0" to "19", and TOPIC-out is empty. The group is also named TOPIC.
"""

import json
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from itertools import islice

from flotilla_client import Client, FlotillaError, Job, Receiver, Retry, connect
from flotilla_client.testing import DevServer

RECORDS = 20
Result = Mapping[str, object]


def number(value: bytes | None) -> int:
    assert value is not None
    return int(value)


def work(client: Client, topic: str, handler: Callable[[Job], None], handler_timeout: float | None = None) -> int:
    """Returns the number of jobs whose handler has returned and whose settlement is stored."""
    returned, settled = set(), set()

    def handle(job: Job) -> None:
        handler(job)
        returned.add((job.offset, job.attempt))

    def on_settled(job: Job, error: FlotillaError | None) -> None:
        if not error:
            settled.add((job.offset, job.attempt))

    client.work(topic, group=topic, handler=handle, handler_timeout=handler_timeout, until_empty=True, on_settled=on_settled)
    return len(returned & settled)


def batches(receiver: Receiver, count: int) -> Iterator[list[Job]]:
    while count:
        jobs = receiver.receive(max_jobs=min(count, 8))
        count -= len(jobs)
        yield jobs


def receive(receiver: Receiver, count: int) -> list[Job]:
    return [job for jobs in batches(receiver, count) for job in jobs]


def handler_timeout(client: Client, topic: str) -> Result:
    def handle(job: Job) -> None:
        if job.value == b"0":
            threading.Event().wait()

    client.configure_queue_group(topic, group=topic, max_deliveries=2, backoff=0.01)
    return {"completed": work(client, topic, handle, handler_timeout=0.5)}


def circuit_breaker(client: Client, topic: str) -> Result:
    calls = []

    def handle(job: Job) -> None:
        calls.append(time.monotonic())
        if calls[-1] < calls[0] + 2:
            raise Retry("the database is unavailable")

    # Retries can overtake fresh jobs, so one job may have all ten failures that open the breaker.
    client.configure_queue_group(topic, group=topic, max_deliveries=12, backoff=0.01, backoff_max=0.01)
    return {"completed": work(client, topic, handle)}


def policy(client: Client, topic: str) -> Result:
    client.configure_queue_group(topic, group=topic, lease=45, max_deliveries=7, order="key")
    group = client.describe_queue_group(topic)
    return {"lease_ms": round(1000 * group.lease), "max_deliveries": group.max_deliveries, "order": group.order}


def depth(client: Client, topic: str) -> Result:
    client.configure_queue_group(topic, group=topic)
    with client.receiver(topic, group=topic) as receiver:
        receiver.ack(receive(receiver, 5)[:2])
        counts = client.queue_depth(topic, group=topic)
    return {"available": counts.available, "acquired": counts.acquired}


def lag(client: Client, topic: str) -> Result:
    with client.consumer(topic, group=topic) as consumer:
        assert [number(record.value) for record in islice(consumer, 8)] == list(range(8))
        consumer.commit()
    return {"lag": sum(client.group_lag(topic).values())}


def dead_letters(client: Client, topic: str) -> Result:
    with client.receiver(topic, group=topic) as receiver:
        receiver.reject(receive(receiver, RECORDS), "bad")
        while len(letters := client.list_dead_letters(topic, group=topic)) < RECORDS:
            time.sleep(0.05)
        chosen = [letter for letter in letters if number(letter.record.value) < 5]
        replayed = client.replay_dead_letters(topic, group=topic, letters=chosen)
        receiver.ack(receive(receiver, replayed))
    [reason] = {letter.reason for letter in letters}
    purged = client.purge_dead_letters(topic, group=topic)
    return {"listed": len(letters), "reason": reason, "replayed": replayed, "purged": purged}


def batch(client: Client, topic: str) -> Result:
    with client.receiver(topic, group=topic) as receiver:
        jobs = {number(job.value): job for job in receive(receiver, RECORDS)}
        receiver.ack(jobs[value] for value in range(0, RECORDS, 2))
        receiver.reject(jobs[1], "bad")
        receiver.release(jobs[value] for value in range(3, RECORDS, 2))
    return {"received": len(jobs)}


def transaction(client: Client, topic: str) -> Result:
    copied = 0
    with client.transactional_producer(topic) as producer:
        with producer.transaction() as aborted:
            aborted.send(f"{topic}-out", "aborted").result()
            aborted.abort()
        with client.consumer(topic, group=topic, transactional=True) as consumer:
            while copied < RECORDS:
                records = consumer.poll(max_records=8)
                with producer.transaction(consumer) as copying:
                    for record in records:
                        copying.send(f"{topic}-out", record.value)
                copied += len(records)
    return {"copied": copied}


def transaction_jobs(client: Client, topic: str) -> Result:
    copied = 0
    with client.transactional_producer(topic) as producer, client.receiver(topic, group=topic) as receiver:
        for jobs in batches(receiver, RECORDS):
            with producer.transaction() as copying:
                copying.ack(jobs)
                for job in jobs:
                    copying.send(f"{topic}-out", job.value)
            copied += len(jobs)
    return {"copied": copied}


def forward(client: Client, topic: str) -> Result:
    with client.consumer(topic, group=topic) as consumer, client.producer() as producer:
        deliveries = [producer.send(f"{topic}-out", record.value) for record in islice(consumer, RECORDS)]
        consumer.commit()
    return {"consumed": len(deliveries), "worked": work(client, f"{topic}-out", lambda _: None)}


def fixture(topic: str) -> Result:
    with DevServer() as server, connect(server.endpoint) as client:
        client.create_topic(topic)
        client.producer().send(topic, "0").result()
        return {"read": len(list(client.reader(topic, until_end=True)))}


ROWS = {
    "handler-timeout": handler_timeout,
    "circuit-breaker": circuit_breaker,
    "policy": policy,
    "depth": depth,
    "lag": lag,
    "dead-letters": dead_letters,
    "batch": batch,
    "transaction": transaction,
    "transaction-jobs": transaction_jobs,
    "forward": forward,
}


def main(row: str, endpoint: str, topic: str) -> None:
    if row == "fixture":
        result = fixture(topic)
    elif row in ROWS:
        with connect(endpoint, forward=row == "forward") as client:
            result = ROWS[row](client, topic)
    else:
        sys.exit(f"unknown row {row}, expected fixture or one of {', '.join(ROWS)}")
    print(json.dumps(result, separators=(",", ":")))


if __name__ == "__main__":
    main(*sys.argv[1:])
