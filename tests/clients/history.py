"""Records what clients did, and runs the history checkers of tests/harness over it.

The test and the drivers append lines to one file, each with a single write, so the lines are in the order of the events.
The test writes events as JSON. A driver writes its name, which is a number, followed by one of:

assigned|revoked|lost PARTITION...
record PARTITION OFFSET VALUE      the record has been processed
committed PARTITION OFFSET         optional: a commit has been acknowledged
"""

import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rows import PARTITIONS, Row

Event = dict[str, Any]


@dataclass
class History:
    path: Path
    group: str
    # Whether the library distinguishes lost partitions. If not, any revocation after a fault may be a loss.
    reports_losses: bool

    def add(self, op: str, stage: str = "ok", process: int = 0, **fields: object) -> None:
        with self.path.open("ab", buffering=0) as file:
            file.write(json.dumps({"op": op, "stage": stage, "process": process, **fields}).encode() + b"\n")

    def send(self, row: Row, stage: str) -> None:
        value, offset = int(row.value or b""), row.offset if stage == "ok" else None
        self.add("send", stage, partition=row.partition, value=value, order=value, offset=offset)

    def scan(self, rows: list[Row], partitions: int = PARTITIONS) -> None:
        """Adds the final content of the topic."""
        for partition in range(partitions):
            records = [(row.offset, int(row.value or b"")) for row in rows if row.partition == partition]
            self.add("scan", partition=partition, start=0, end=len(records), records=records)

    def events(self, *ops: str) -> list[Event]:
        """Returns the events of these operations, or all. Their time is their position."""
        events: list[Event] = []
        may_be_lost = False
        # The last line may be incomplete.
        for line in self.path.read_text().split("\n")[:-1]:
            name, *words = line.split()
            for event in _parse(words, may_be_lost=may_be_lost) if name.isdigit() else [json.loads(line)]:
                may_be_lost |= event["op"] == "fault" and not self.reports_losses
                process = {"process": int(name)} if name.isdigit() else {}
                events.append({"at": len(events), "stage": "ok", "group": self.group, **process, **event})
        return [event for event in events if not ops or event["op"] in ops]

    def check(self) -> None:
        path = self.path.with_suffix(".jsonl")
        path.write_text("".join(json.dumps(event) + "\n" for event in self.events()))
        subprocess.check_call([os.environ["FLOTILLA_TEST_CHECK_HISTORY"], path])


def _parse(words: list[str], *, may_be_lost: bool) -> Iterator[Event]:
    match words[0], list(map(int, words[1:])):
        case "assigned", partitions:
            yield {"op": "owned", "epoch": 0, "partitions": partitions}
        case ("revoked" | "lost") as how, partitions:
            yield {"op": "released", "partitions": partitions, "lost": may_be_lost or how == "lost"}
        case "record", [partition, offset, value]:
            yield {"op": "processed", "epoch": 0, "partition": partition, "records": [(offset, value)]}
        case "committed", [partition, offset]:
            for stage in ("invoke", "ok"):
                yield {"op": "committed", "stage": stage, "partition": partition, "offset": offset}
        case _:
            raise ValueError(words)
