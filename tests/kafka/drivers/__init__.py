"""The command line of the Python drivers. clients.py describes the commands."""

import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Protocol

from credentials import Credentials
from drivers.member import Member
from rows import Row, parse


class Driver(Protocol):
    def produce(self, codec: str, rows: Iterable[Row]) -> list[int]: ...
    def consume(self, offset: int, count: int) -> Iterator[Row]: ...
    def member(self, member: Member) -> None: ...
    def offset(self, timestamp: int) -> int: ...


def main(create: Callable[[str, str, Credentials], Driver]) -> None:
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
        case unknown:
            sys.exit(f"unknown command {unknown}")
