"""The `transact` and `copy` commands, for any of the Python libraries."""

import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

COPY_TIMEOUT_MS = 10_000
ABORT_INTERVAL = 3


@dataclass
class Batch:
    # The partition and the value of each record.
    records: list[tuple[int, bytes]]
    # The positions after the records, and the group membership that read them, in the library's types.
    offsets: Any
    group: Any


@dataclass
class Transactions:
    """The methods of an initialized transactional producer. `send` returns when the records are acknowledged."""

    begin: Callable[[], object]
    send: Callable[[list[tuple[int, bytes]]], object]
    send_offsets: Callable[[Any, Any], object]
    commit: Callable[[], object]
    abort: Callable[[], object]

    def transact(self) -> None:
        for step, *arguments in map(str.split, sys.stdin):
            if step == "send":
                self.send([(int(arguments[0]), arguments[1].encode())])
            else:
                {"begin": self.begin, "commit": self.commit, "abort": self.abort}[step]()
            print("ok", flush=True)

    def copy(self, batches: Iterable[Batch]) -> None:
        for number, batch in enumerate(batch for batch in batches if batch.records):
            for end in [self.commit] if number % ABORT_INTERVAL else [self.abort, self.commit]:
                self.begin()
                self.send(batch.records)
                self.send_offsets(batch.offsets, batch.group)
                end()
