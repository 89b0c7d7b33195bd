"""A consumer group of driver processes on a new topic, with its history."""

import csv
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

from clients import CONSUMER_PROTOCOL_CLIENTS, Client
from history import History
from nodes import Nodes
from rows import FIRST_TIMESTAMP, PARTITIONS, Row
from waiting import waiting_for


class Group:
    def __init__(self, nodes: Nodes, client: Client, directory: Path, partitions: int = PARTITIONS) -> None:
        self.nodes, self.client, self.topic = nodes, client, nodes.create_topic(partitions=partitions)
        self.partitions = partitions
        self.name = f"eu/billing +{self.topic}"
        self.history = History(directory / "history.log", self.name, "lost" in client.features)
        self.members: dict[int, subprocess.Popen[bytes]] = {}
        self.sent: list[Row] = []

    def join(self, name: int, mode: str = "eager", client: Client | None = None) -> None:
        self.spawn(client or self.client, name, "member", mode)
        self.balance()

    def spawn(self, client: Client, name: int, role: str, argument: str) -> None:
        command = [*client.command, self.nodes.bootstrap, self.topic, role, str(name), self.name, argument]
        with self.history.path.open("ab") as log:
            self.members[name] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, cwd=Path(__file__).parent)

    def leave(self, name: int) -> None:
        self.members[name].communicate()
        assert self.members[name].returncode == 0
        self.kill(name)

    def kill(self, name: int) -> None:
        with self.members.pop(name) as process:
            process.kill()
        self.history.add("died", process=name)

    def close(self) -> None:
        for name in list(self.members):
            self.kill(name)

    def owners(self) -> dict[int, set[int]]:
        """Returns the partitions of each member that has received an assignment."""
        owners: dict[int, set[int]] = {}
        for event in self.history.events("owned", "released", "died"):
            if event["op"] == "owned":
                owners.setdefault(event["process"], set()).update(event["partitions"])
            elif event["op"] == "released":
                owners.get(event["process"], set()).difference_update(event["partitions"])
            else:
                owners.pop(event["process"], None)
        return owners

    def balance(self) -> None:
        def is_balanced() -> bool:
            owners = self.owners()
            sizes = [len(owners.get(name, ())) for name in self.members]
            assigned = sorted(partition for owned in owners.values() for partition in owned)
            if assigned != list(range(self.partitions)) or max(sizes) - min(sizes) > 1:
                return False
            return owners.keys() == self.members.keys() or self._is_reconciled()

        with waiting_for(lambda: f"a balanced assignment of members {list(self.members)}; they own {self.owners()}"):
            self.wait(is_balanced)

    def _is_reconciled(self) -> bool:
        """With KIP-848, librdkafka does not report an empty first assignment, so only the coordinator knows of it."""
        if self.client not in CONSUMER_PROTOCOL_CLIENTS.values():
            return False
        return [member["state"] for member in self.query("describe --members")] == ["STABLE"] * len(self.members)

    def next_row(self) -> Row:
        offset, partition = divmod(len(self.sent), self.partitions)
        row = Row(partition, offset, FIRST_TIMESTAMP, None, b"%d" % len(self.sent), [])
        self.history.send(row, "invoke")
        self.sent.append(row)
        return row

    def process(self) -> None:
        """Writes records through gRPC, and waits until the group has committed them."""
        rows = [self.next_row() for _ in range(10 * self.partitions)]
        self.nodes.write(self.topic, rows)
        for row in rows:
            self.history.send(row, "ok")
        self.catch_up(len(self.sent) // self.partitions)

    @contextmanager
    def producing(self) -> Iterator[None]:
        """Sends records during the block. All of them must be acknowledged, and then committed by the group."""
        stop = Event()
        with ThreadPoolExecutor() as pool, self.client.start(self.nodes.bootstrap, self.topic, "produce", "none") as producer:

            def feed() -> None:
                while not stop.wait(0.02):
                    print(*(self.next_row() for _ in range(self.partitions)), sep="\n", file=producer.stdin, flush=True)

            feeding = pool.submit(feed)
            try:
                yield
            finally:
                stop.set()
            feeding.result()
            for row, offset in zip(self.sent, producer.communicate()[0].split(), strict=True):
                self.history.send(row._replace(offset=int(offset)), "ok")
        self.catch_up(len(self.sent) // self.partitions)

    def progress(self) -> None:
        """Waits until the group commits records that are sent from now on."""
        self.catch_up(len(self.sent) // self.partitions + 1)

    def catch_up(self, offset: int) -> None:
        with waiting_for(lambda: f"a commit of offset {offset} in each partition; the members own {self.owners()}"):
            self.wait(lambda: min(self.committed()) >= offset)

    def committed(self) -> list[int]:
        for partition in range(self.partitions):
            self.history.add("committed", "invoke", partition=partition)
        offsets = self.fetch_offsets()
        for partition, offset in enumerate(offsets):
            self.history.add("committed", partition=partition, offset=offset)
        return offsets

    def fetch_offsets(self) -> list[int]:
        found = {int(row["partition"]): int(row["committed_offset"] or 0) for row in self.query("lag")}
        return [found.get(partition, 0) for partition in range(self.partitions)]

    def coordinator(self) -> str:
        return self.query("describe")[0]["coordinator_node_id"]

    def query(self, command: str) -> list[dict[str, str]]:
        return list(csv.DictReader(self.nodes.cli(f"group {command} '{self.name}' -o csv").splitlines()))

    def wait(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self.supervise()
            time.sleep(0.2)

    def supervise(self) -> None:
        assert all(process.poll() is None for process in self.members.values()), "a member has exited"

    def check(self) -> None:
        for name in list(self.members):
            self.leave(name)
        stored = sum(int(row["end_offset"]) for row in self.query("lag"))
        self.history.scan(self.nodes.read(self.topic, stored), self.partitions)
        self.history.check()
