"""A share group of driver processes on a new topic, and the queue checker of tests/harness over its deliveries.

The command `share NAME GROUP -` consumes until stdin ends, and settles as `drivers.share.verdict` does. All drivers append
lines to one file, so the position of a line is its time. A line has the driver's name, followed by one of:

poll                                  the driver asks its library for records
record PARTITION OFFSET VALUE COUNT   it has received a record with this delivery count
settled PARTITION                     the acknowledgements since the last poll have succeeded. Otherwise, their outcome is unknown
"""

import json
import os
import re
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event
from typing import Any

from clients import Client
from drivers.share import verdict
from nodes import Nodes
from rows import FIRST_TIMESTAMP, PARTITIONS, Row
from waiting import waiting_for

MAX_DELIVERIES = 20
OUTCOMES = {"ACCEPT": "Acknowledge", "RELEASE": "Retry", "REJECT": "Reject"}

Delivery = dict[str, Any]


class ShareGroup:
    def __init__(
        self, nodes: Nodes, directory: Path, options: str = "", topic_options: str = "", partitions: int = PARTITIONS
    ) -> None:
        self.nodes, self.topic, self.log = nodes, nodes.create_topic(topic_options, partitions), directory / "share.log"
        self.partitions = partitions
        self.name = f"share-{self.topic}"
        self.members: dict[int, subprocess.Popen[bytes]] = {}
        self.sent: list[Row] = []
        self.log.touch()
        nodes.cli(f"queue create {self.topic} -g {self.name} --max-deliveries {MAX_DELIVERIES} --backoff-max 1s {options}")

    def join(self, name: int, client: Client) -> None:
        command = [*client.command, self.nodes.bootstrap, self.topic, "share", str(name), self.name, "-"]
        with self.log.open("ab") as log:
            self.members[name] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, cwd=Path(__file__).parent)

    def kill(self, name: int) -> None:
        with self.members.pop(name) as process:
            process.kill()

    def close(self) -> None:
        for name in list(self.members):
            self.kill(name)

    def write(self, count: int) -> None:
        """Writes to the partitions in turn."""
        places = map(divmod, range(len(self.sent), len(self.sent) + count), [self.partitions] * count)
        rows = [Row(p, at, FIRST_TIMESTAMP, b"%d" % (at % 7), b"%d" % (at * self.partitions + p), []) for at, p in places]
        self.nodes.write(self.topic, rows)
        self.sent += rows

    @contextmanager
    def producing(self) -> Iterator[None]:
        stop = Event()

        def feed() -> None:
            while not stop.wait(0.05):
                self.write(20)

        with ThreadPoolExecutor() as pool:
            feeding = pool.submit(feed)
            try:
                yield
            finally:
                stop.set()
            feeding.result()

    def progress(self) -> None:
        """Waits until each member has settled another record."""
        start = self.log.stat().st_size
        self.wait(lambda: all(f"\n{name} settled " in self.log.read_text()[start:] for name in self.members))

    def receive_all(self) -> None:
        """Waits until the members have received each record."""

        def received() -> int:
            return len(set(re.findall(r"record (\d+ \d+) ", self.log.read_text())))

        with waiting_for(lambda: f"{len(self.sent)} records; the members have received {received()}"):
            self.wait(lambda: received() == len(self.sent))

    def wait(self, condition: Callable[[], bool]) -> None:
        while not condition():
            assert all(process.poll() is None for process in self.members.values()), "a member has exited"
            time.sleep(0.2)

    def check(self) -> None:
        def is_drained() -> bool:
            return all(row["total"] == 0 for row in json.loads(self.nodes.cli(f"queue stats -g {self.name} -o json")))

        self.wait(is_drained)
        for process in self.members.values():
            process.communicate()
            assert process.returncode == 0
        letters = json.loads(self.nodes.cli(f"dead-letter list {self.topic} -g {self.name} -n {len(self.sent)} -o json"))
        facts = {
            "records": [[[row.partition, row.offset], int(row.value or b"")] for row in self.sent],
            "max_deliveries": MAX_DELIVERIES,
            "deliveries": self.deliveries(),
            "dead_letters": [
                {
                    "place": [one["partition"], one["offset"]],
                    "value": int(one["record"]["value"]),
                    "cause": one["cause"],
                    "attempts": one["delivery_count"],
                }
                for one in letters
            ],
        }
        path = self.log.with_suffix(".queue.json")
        path.write_text(json.dumps(facts))
        subprocess.check_call([os.environ["FLOTILLA_TEST_CHECK_HISTORY"], path])

    def deliveries(self) -> list[Delivery]:
        deliveries: list[Delivery] = []
        polled: dict[str, int] = {}
        batches: dict[str, list[Delivery]] = defaultdict(list)
        # Libraries prefetch, so a record may have been requested during the poll that returned its partition's previous one.
        asked: dict[tuple[str, int], int] = defaultdict(int)
        for at, (name, event, *numbers) in enumerate(map(str.split, self.log.read_text().splitlines())):
            match event, list(map(int, numbers)):
                case "poll", []:
                    asked.update({(name, one["place"][0]): polled[name] for one in batches.pop(name, [])})
                    polled[name] = at
                case "record", [partition, offset, value, count]:
                    times = {"asked": asked[name, partition], "received": at}
                    deliveries.append(
                        {"place": [partition, offset], "value": value, "delivery_count": count, "settlements": [], **times}
                    )
                    batches[name].append(deliveries[-1])
                    # A library may send the acknowledgement at any time from now on.
                    outcome = OUTCOMES[verdict(value, count)]
                    deliveries[-1]["settlements"].append({"outcome": outcome, "asked": at, "answered": at, "answer": "Unknown"})
                case "settled", [partition]:
                    for one in batches[name]:
                        if one["place"][0] == partition:
                            one["settlements"][0].update(answered=at, answer="Accepted")
        return deliveries
