"""The command line of the Python drivers. clients.py describes the commands."""

import logging
import sys
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing
from typing import Protocol

from credentials import Credentials
from drivers.member import Member
from drivers.transactions import COPY_TIMEOUT_MS, Batch, Transactions
from rows import Row, parse


class Driver(Protocol):
    def produce(self, codec: str, rows: Iterable[Row]) -> list[int]: ...
    def consume(self, offset: int, count: int) -> Iterator[Row]: ...
    def member(self, member: Member) -> None: ...
    def offset(self, timestamp: int) -> int: ...
    def transactions(self, topic: str, transactional_id: str, timeout_ms: int) -> Transactions: ...
    def batches(self, member: Member) -> Generator[Batch, None, None]: ...


def main(create: Callable[[str, str, Credentials], Driver]) -> None:
    logging.basicConfig()
    driver = create(sys.argv[1], sys.argv[2], Credentials.from_environment())
    match sys.argv[3:]:
        case ["produce", codec]:
            print(*driver.produce(codec, map(parse, sys.stdin)), sep="\n")
        case ["consume", offset, count]:
            for row in driver.consume(int(offset), int(count)):
                print(row, flush=True)
        case ["member", name, group, mode]:
            driver.member(Member(name, group, mode))
        case ["offset", timestamp]:
            print(driver.offset(int(timestamp)))
        case ["transact", transactional_id, timeout_ms]:
            driver.transactions(sys.argv[2], transactional_id, int(timeout_ms)).transact()
        case ["copy", name, group, output]:
            transactions = driver.transactions(output, f"{output}-{name}", COPY_TIMEOUT_MS)
            with closing(driver.batches(Member(name, group, "eager"))) as batches:
                transactions.copy(batches)
        case unknown:
            sys.exit(f"unknown command {unknown}")
