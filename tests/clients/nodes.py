"""Three real nodes with Kafka listeners, and their topics as the gRPC API sees them."""

import csv
import uuid
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from itertools import islice, takewhile
from pathlib import Path
from typing import Literal, Self

import flotilla_client
from cluster import Cluster

from rows import FIRST_TIMESTAMP, PARTITIONS, Row, by_partition

END = b"end"


class Nodes(Cluster):
    tls_require = "none"
    auth_mode = "optional"
    count = 3

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{self.port + 300 + index}" for index in range(self.count))

    def start(self) -> None:
        self.control("up", str(self.count))
        self.cli("cluster health --exit-when-healthy --timeout 2m")

    @contextmanager
    def running(self) -> Iterator[Self]:
        try:
            self.start()
            yield self
        finally:
            self.control("down")

    def create_topic(self, options: str = "", partitions: int = PARTITIONS) -> str:
        topic = uuid.uuid4().hex
        self.cli(f"topic create {topic} --partitions {partitions} {options}")
        return topic

    def compact(self, topic: str) -> None:
        self.cli(f"topic compact {topic} --wait")

    def kill_leader(self, topic: str) -> None:
        self.control("kill", self.leader(topic))

    def leader(self, topic: str) -> str:
        partitions = csv.DictReader(self.cli("cluster partitions -o csv").splitlines())
        return next(row["leader_node_id"] for row in partitions if row["topic"] == topic)

    def transaction(self, transactional_id: str) -> dict[str, str]:
        return next(csv.DictReader(self.cli(f"txn describe {transactional_id} -o csv").splitlines()))

    def write(self, topic: str, rows: list[Row], codec: Literal["none", "lz4", "zstd"] = "lz4") -> None:
        with self._connect() as client:
            producer = client.producer(compression=codec)
            for row in rows:
                headers = [(name, value or b"") for name, value in row.headers]
                producer.send(
                    topic, row.value, key=row.key, headers=headers, partition=row.partition, timestamp_ms=row.timestamp
                )
            producer.flush()

    def read(self, topic: str, count: int) -> list[Row]:
        with closing(self.follow(topic)) as rows:
            return list(islice(rows, count))

    def follow(self, topic: str) -> Generator[Row, None, None]:
        with self._connect() as client, client.reader(topic) as reader:
            for r in reader:
                yield Row(r.partition, r.offset, r.timestamp_ms, r.key, r.value, list(r.headers))

    def mark_end(self, topic: str) -> None:
        """Appends END to each partition. A reader receives it after all earlier transactions have ended."""
        self.write(topic, [Row(partition, 0, FIRST_TIMESTAMP, None, END, []) for partition in range(PARTITIONS)])

    def final_values(self, topic: str) -> list[bytes | None]:
        return [row.value for row in self.final_rows(topic)]

    def final_rows(self, topic: str) -> list[Row]:
        """Marks the end of the topic, and returns the committed rows before it, by partition."""
        self.mark_end(topic)
        with closing(self.follow(topic)) as rows:
            found = [row for _ in range(PARTITIONS) for row in takewhile(lambda row: row.value != END, rows)]
        return by_partition(found)

    def _connect(self) -> flotilla_client.Client:
        endpoints, cafile, token = (self.variables[f"FLOTILLA_{name}"] for name in ("ENDPOINTS", "CAFILE", "TOKEN"))
        return flotilla_client.connect(endpoints, cafile=cafile, token=token)


class SingleNode(Nodes):
    """Its memory is independent of the machine's."""

    count = 1

    def __init__(self, directory: Path, memory_bytes: int) -> None:
        super().__init__(directory)
        self.variables["FLOTILLA_ENDPOINTS"] = f"127.0.0.1:{self.port}"
        self.settings = f"[limits]\nmemory_bytes = {memory_bytes}"

    def peak_resident_bytes(self) -> int:
        pid = int((self.directory / "state/node-1/pid").read_text())
        return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10


class SecuredNodes(Nodes):
    tls_require = "tls"
    auth_mode = "required"
