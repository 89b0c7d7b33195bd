"""Three nodes on loopback for a benchmark, the load on them, and what they use."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import urllib.request
from collections.abc import Iterable
from typing import Any, Self

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
TARGET = os.path.join(os.environ.get("CARGO_TARGET_DIR") or ROOT + "/target", "release")
BINARIES = os.environ.get("FLOTILLA_BIN") or TARGET


def say(text: object) -> None:
    print(text, file=sys.stderr, flush=True)


class Nodes:
    """A cluster that `scripts/cluster` runs while this is entered. It begins empty."""

    def __init__(self, name: str, port: int, binaries: str = BINARIES, settings: str = "") -> None:
        self.binaries = binaries
        # Never a cluster of somebody else: this one is removed in the end.
        self.state = os.path.join(os.environ.get("FLOTILLA_STATE") or os.path.expanduser("~/.cache/flotilla-bench"), name)
        self.port = int(os.environ.get("FLOTILLA_PORT") or port)
        self.environment = dict(
            os.environ,
            FLOTILLA_STATE=self.state,
            FLOTILLA_PORT=str(self.port),
            FLOTILLA_BIN=binaries,
            FLOTILLA_SETTINGS=settings,
        )

    def __enter__(self) -> Self:
        self.cluster("down", "--wipe")
        self.cluster("up", "3")
        return self

    def __exit__(self, *_: object) -> None:
        self.cluster("down", "--wipe")

    def cluster(self, *words: str) -> None:
        subprocess.run([ROOT + "/scripts/cluster", *words], env=self.environment, check=True, stdout=sys.stderr)

    def flotilla(self, *words: object) -> Any:
        """What the command answers, as JSON."""
        return json.loads(self.run(*words, "--no-progress", "-o", "json"))

    def run(self, *words: object, stdin: str | None = None) -> str:
        """The output of a `flotilla` command."""
        endpoints = ",".join(f"127.0.0.1:{self.port + node}" for node in range(3))
        command = [self.binaries + "/flotilla", *map(str, words), "--endpoints", endpoints]
        return subprocess.run(command, env=self.environment, input=stdin, check=True, stdout=subprocess.PIPE, text=True).stdout

    def produce(self, topic: str, *words: object) -> dict[str, Any]:
        """The report of a load of which no record may be lost."""
        report: dict[str, Any] = self.flotilla("bench", "produce", topic, *words)
        if report["failed"] or report["unknown"]:
            sys.exit(f"records were rejected or lost: {report}")
        return report

    def pids(self) -> list[int]:
        found = []
        for node in (1, 2, 3):
            with open(f"{self.state}/node-{node}/pid") as file:
                found.append(int(file.read()))
        return found

    def memory(self, field: str = "VmRSS") -> int:
        """Resident MB of the largest node; with `VmHWM`, the most it ever had."""
        most = 0
        for pid in self.pids():
            with open(f"/proc/{pid}/status") as file:
                most = max(most, *(int(line.split()[1]) // 1024 for line in file if line.startswith(field)))
        return most

    def processor(self) -> float:
        """Seconds of processor time that all nodes have used."""
        used = 0
        for pid in self.pids():
            with open(f"/proc/{pid}/stat") as file:
                used += sum(map(int, file.read().rsplit(")", 1)[1].split()[11:13]))
        return used / os.sysconf("SC_CLK_TCK")

    def metric(self, name: str, nodes: Iterable[int] = (1, 2, 3)) -> float:
        """The sum of a metric over these nodes and all labels."""
        total = 0.0
        for node in nodes:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port + 199 + node}/metrics") as answer:
                for line in answer.read().decode().splitlines():
                    if line.split("{")[0].split(" ")[0] == name:
                        total += float(line.rsplit(" ", 1)[1])
        return total
