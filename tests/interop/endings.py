"""The Python package's driver for the table in tests/harness/conformance/endings.rs."""

import json
import multiprocessing
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache

from flotilla_client import Client, Consumer, Producer, Record, Worker, connect

TASK = json.loads(sys.argv[-1])
RECORDS = 10
# The offset of the record during which a consumer stops.
LAST = 2


@cache
def client() -> Client:
    return connect(TASK["endpoints"])


@cache
def producer() -> Producer:
    return client().producer(compression="none")


@cache
def consumer() -> Consumer:
    return client().consumer(TASK["topic"], group=TASK["name"], auto_commit_interval=3600)


def process_all(process: Callable[[Record], object]) -> None:
    left = RECORDS
    while left:
        for record in consumer().poll(max_records=2):
            process(record)
            left -= 1


def process_until(stop: Callable[[], object]) -> None:
    process_all(lambda record: record.offset == LAST and stop())


def fail() -> None:
    raise ValueError("planned failure")


def send_refused(_: object = None) -> None:
    producer().send("refused", bytes(2048))


def send(_: int) -> None:
    producer().send(TASK["name"], "v")


def close_and_exit(*_: object) -> None:
    consumer().close()
    sys.exit()


def consume(ending: str) -> None:
    match ending:
        case "exception":
            process_until(fail)
        case "caught_exception":
            with suppress(ValueError):
                process_until(fail)
        case "interrupt":
            signal.signal(signal.SIGINT, signal.default_int_handler)
            with suppress(KeyboardInterrupt):
                process_until(lambda: signal.raise_signal(signal.SIGINT))
        case "close_on_sigterm":
            signal.signal(signal.SIGTERM, close_and_exit)
            process_until(lambda: signal.raise_signal(signal.SIGTERM))
        case "killed":
            process_until(lambda: signal.raise_signal(signal.SIGTERM))
        case "commit_and_close":
            process_all(lambda _: None)
            consumer().commit()
        case "break":
            for record in consumer():
                if record.offset == LAST:
                    break
        case "poll_once":
            assert len(consumer().poll()) == RECORDS
        case "failed_result_then_close":
            process_all(send_refused)
        case "failed_result_then_commit":
            process_all(send_refused)
            consumer().commit()
        case _:
            raise NotImplementedError(ending)


def main() -> None:
    match ending := TASK["ending"]:
        case "exit_without_close":
            process_until(sys.exit)
        case "failed_send_in_handler":
            with client():
                worker: Worker = client().worker(
                    "jobs", group=TASK["name"], handler=send_refused, on_settled=lambda *_: worker.stop()
                )
                worker.run()
        case "refused_without_close":
            send_refused()
        case "sent_without_close":
            for number in range(200):
                send(number)
        case "process_pool":
            with multiprocessing.get_context("fork").Pool(2) as pool:
                pool.map(send, range(200))
        case _:
            try:
                consume(ending)
            finally:
                client().close()


if __name__ == "__main__":
    main()
