"""The conformance driver of the Python package. tests/harness/conformance/README.md defines its contract."""

import json
import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from itertools import count, groupby
from pathlib import Path
from typing import Literal

from flotilla_client import Client, Consumer, Delivery, FencedError, FlotillaError, Job, Reader, Retry, TopicPartition, connect

Stage = Literal["invoke", "ok", "fail", "unknown"]

TIMEOUT = 120
OUTPUT = threading.Lock()


def emit(op: str, stage: Stage, /, **fields: object) -> None:
    with OUTPUT:
        print(json.dumps({"noted": time.monotonic_ns(), "stage": stage, "op": op, **fields}), flush=True)


def on_sigterm() -> threading.Event:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    return stopped


def number(value: bytes | None) -> int:
    return int(value or b"", 16)


def produce(client: Client, topic: str, partitions: int, first_value: int, interval_ms: int) -> None:
    def report(send: dict[str, int], delivery: Delivery) -> None:
        try:
            emit("send", "ok", **send, offset=delivery.result(0).offset)
        except FlotillaError as error:
            emit("send", "unknown" if error.outcome_unknown else "fail", **send)
            raise

    stopped = on_sigterm()
    pending: deque[tuple[dict[str, int], Delivery]] = deque()
    with client.producer(delivery_timeout=TIMEOUT) as producer:
        for order in count():
            send = {"partition": order % partitions, "value": first_value + order, "order": order}
            emit("send", "invoke", **send)
            pending.append((send, producer.send(topic, f"{send['value']:016x}", partition=send["partition"])))
            if stopped.is_set():
                break  # Closing the producer must flush this record.
            time.sleep(interval_ms / 1000)
            while pending and pending[0][1].done():
                report(*pending.popleft())
    for entry in pending:
        report(*entry)


def poll(source: Reader | Consumer, op: str, **fields: object) -> None:
    stopped = on_sigterm()
    with source:
        while not stopped.is_set():
            for partition, records in groupby(source.poll(0.1), lambda record: record.partition):
                pairs = [(record.offset, number(record.value)) for record in records]
                emit(op, "ok", partition=partition, records=pairs, **fields)
        if isinstance(source, Consumer):
            with suppress(FencedError):
                source.commit()


def read(client: Client, topic: str, partitions: int) -> None:
    poll(client.reader(topic, partitions=range(partitions)), "poll")


def consume(client: Client, topic: str, group: str) -> None:
    def callback(op: str, **fields: object) -> Callable[[list[TopicPartition]], None]:
        return lambda changed: emit(op, "ok", group=group, partitions=[entry.partition for entry in changed], **fields)

    consumer = client.consumer(
        topic,
        group=group,
        auto_commit_interval=0.1,
        on_assign=callback("owned", epoch=0),
        on_revoke=callback("released", lost=False),
        on_lost=callback("released", lost=True),
    )
    poll(consumer, "processed", group=group, epoch=0)


def work(client: Client, topic: str, group: str, concurrency: int, lease_ms: int, work_ms: int, fail_every: int) -> None:
    def handle(job: Job) -> None:
        value = number(job.value)
        fields = {"group": group, "partition": job.partition, "offset": job.offset, "value": value}
        emit("handled", "invoke", **fields)
        time.sleep(work_ms / 1000)
        if job.attempt == 1 and value % fail_every == 0:
            emit("handled", "fail", **fields)
            raise Retry("the first attempt fails")
        emit("handled", "ok", **fields)

    client.work(topic, group=group, handler=handle, concurrency=concurrency, lease=lease_ms / 1000, shutdown_timeout=TIMEOUT)


def import_records(client: Client, topic: str, file: str, compression: Literal["none", "lz4", "zstd"]) -> None:
    with client.producer(compression=compression) as producer:
        for record in json.loads(Path(file).read_bytes()):
            producer.send(
                topic,
                None if record["value"] is None else bytes(record["value"]),
                key=None if record["key"] is None else bytes(record["key"]),
                headers=[(name, bytes(value)) for name, value in record["headers"]],
                message_id=record["message_id"],
                timestamp_ms=record["timestamp"],
            )


def export_records(client: Client, topic: str, file: str, partitions: int, count: int) -> None:
    names = ("partition", "offset", "key", "value", "headers", "message_id")
    with client.reader(topic, partitions=range(partitions)) as reader:
        records = [next(reader) for _ in range(count)]
    rows = [{name: getattr(record, name) for name in names} | {"timestamp": record.timestamp_ms} for record in records]
    Path(file).write_text(json.dumps(rows, default=list))


ROLES: dict[str, Callable[..., None]] = {
    "producer": produce,
    "reader": read,
    "member": consume,
    "worker": work,
    "import": import_records,
    "export": export_records,
}


def main() -> None:
    task = json.loads(sys.argv[-1])
    role, endpoints = task.pop("role"), task.pop("endpoints")
    with connect(endpoints, connect_timeout=TIMEOUT, timeout=TIMEOUT) as client:
        ROLES[role](client, **task)


if __name__ == "__main__":
    main()
