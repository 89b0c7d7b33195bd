"""The arguments and the output of the `member` command."""

import os
import select
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any


@dataclass
class Member:
    name: str
    group: str
    mode: str

    @property
    def options(self) -> dict[str, Any]:
        static = {"group_instance_id": self.name, "session_timeout_ms": 120_000}
        return {
            "group_id": self.group,
            "auto_offset_reset": "earliest",
            "auto_commit_interval_ms": 200,
            "heartbeat_interval_ms": 500,
            **(static if self.mode == "static" else {"session_timeout_ms": 10_000}),
        }

    @property
    def assignor(self) -> str | None:
        """None selects the library's default."""
        return os.environ.get("DRIVER_ASSIGNOR") or ("cooperative-sticky" if self.mode == "cooperative" else None)

    def strategy(self, *assignors: Any) -> dict[str, Any]:
        """Selects among the assignor classes of kafka-python or aiokafka."""
        by_name = {assignor.name: assignor for assignor in assignors}
        return {"partition_assignment_strategy": [by_name[self.assignor]]} if self.assignor else {}

    def is_running(self) -> bool:
        return not select.select([sys.stdin], [], [], 0)[0]

    def report(self, *words: object) -> None:
        os.write(sys.stdout.fileno(), f"{self.name} {' '.join(map(str, words))}\n".encode())

    def changed(self, event: str, partitions: Iterable[Any]) -> None:
        self.report(event, *(entry.partition for entry in partitions))

    def listener(self, base: type) -> object:
        """Implements the rebalance listener of kafka-python or aiokafka."""
        methods = {
            f"on_partitions_{event}": lambda _, partitions, event=event: self.changed(event, partitions)
            for event in ("assigned", "revoked", "lost")
        }
        return type("Listener", (base,), methods)()
