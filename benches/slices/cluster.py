"""Three nodes of one build, with an emulated network and disk."""

import http.client
import itertools
import json
import shutil
import subprocess
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from signal import SIGKILL, SIGTERM
from typing import Any

from . import tools
from .processes import BenchmarkError, Placement, Run, free_address, output_of, wait_until

NODES = range(3)
CONFIG = """\
node_id = {node_id}
cluster_id = "{cluster_id}"
data_dir = "{data}"
initial_nodes = [{initial_nodes}]
listen = {{ client = "{client}", peer = "{peer}", http = "{http}", kafka = "{kafka}", web = "{web}" }}
kafka.advertise = "{advertised_kafka}"
broker.disk = {{ soft_free_percent = 0, soft_free_bytes = 0, hard_free_percent = 0, hard_free_bytes = 0 }}
store.ballast_max_bytes = 0
"""


@dataclass(frozen=True)
class Build:
    name: str
    directory: Path
    settings: list[str] = field(default_factory=list)
    environment: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Conditions:
    """Network delays are round-trip times. A delay of 0 has the proxy and its CPU cost, and None has no proxy."""

    client_delay_ms: float | None = None
    peer_delay_ms: float | None = None
    fsync_delay_ms: float | None = None
    # Per node.
    idle_connections: int | None = None
    # The peer delay varies by up to this much in both directions.
    peer_jitter_ms: float | None = None


class Cluster:
    def __init__(
        self,
        run: Run,
        build: Build,
        conditions: Conditions,
        placement: Placement,
        launchers: Mapping[int, Sequence[str]] | None = None,
        racks: Sequence[str] = (),
    ) -> None:
        """A node's launcher is a command that executes its arguments."""
        self.launchers = launchers or {}
        self.run, self.build, self.placement = run, build, placement
        cluster_id = uuid.uuid4()
        self.directory = run.directory / str(cluster_id)
        self.directory.mkdir()
        self.topic_numbers = itertools.count()
        client, peer, kafka, self.http, self.web = ([free_address() for _ in NODES] for _ in range(5))
        proxied = tools.delayed(run, client + kafka, conditions.client_delay_ms)
        self.addresses, self.kafka_addresses = proxied[: len(NODES)], proxied[len(NODES) :]
        self.peers = tools.delayed(run, peer, conditions.peer_delay_ms, conditions.peer_jitter_ms)
        initial_nodes = ", ".join(
            f'{{ node_id = {n + 1}, peer = "{self.peers[n]}", client = "{self.addresses[n]}" }}' for n in NODES
        )
        for n in NODES:
            config = CONFIG.format(
                node_id=n + 1,
                cluster_id=cluster_id,
                data=self.path(n, "data"),
                initial_nodes=initial_nodes,
                client=client[n],
                peer=peer[n],
                http=self.http[n],
                web=self.web[n],
                kafka=kafka[n],
                advertised_kafka=self.kafka_addresses[n],
            )
            self.path(n, "toml").write_text(config + (f'rack = "{racks[n]}"\n' if racks else ""))

        self.environment = dict(build.environment)
        if conditions.fsync_delay_ms:
            preloaded = f"{tools.slow_fsync_library()} {self.environment.get('LD_PRELOAD', '')}"
            self.environment |= {"LD_PRELOAD": preloaded, "SLOW_FSYNC_US": str(round(conditions.fsync_delay_ms * 1000))}
        self.processes = [self._start(n, "--init=all") for n in NODES]
        self.await_ready()
        if conditions.fsync_delay_ms and tools.slow_fsync_library().name not in Path(f"/proc/{self.pids[0]}/maps").read_text():
            raise BenchmarkError(f"cannot delay the fsyncs of {build.name}, which is linked statically")
        if conditions.idle_connections:
            flags = tools.event_loop(dict(enumerate(client)), conditions.idle_connections * len(NODES))
            tools.Load(run, "flotilla", client, "anywhere", **flags | {"mode": "idle"})

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def flotilla(self, *words: object, placement: Placement = "anywhere") -> Any:
        """The JSON output of a command of this build's CLI."""
        return json.loads(output_of(self.command(*words, "-o", "json"), placement))

    def bench(self, *words: object, placement: Placement = "anywhere", rate: int = 0) -> Mapping[str, Any]:
        """The report of `flotilla bench`, by default at its maximum rate."""
        report: dict[str, Any] = self.flotilla("bench", *words, "--rate", rate, placement=placement)
        if report["failed"] or report["unknown"]:
            raise BenchmarkError(f"{self.build.name} rejected or lost records: {report}")
        return report

    def verify(self, topic: str, records: int) -> None:
        """Reads a topic that `flotilla bench` has written. The command fails if a record is corrupt or out of order."""
        if (found := self.flotilla("bench", "consume", topic)["records"]) < records:
            raise BenchmarkError(f"{self.build.name} acknowledged {records} records, but has {found}")

    def create_topic(self, partitions: int) -> str:
        topic = f"load-{next(self.topic_numbers)}"
        self.flotilla("topic", "create", topic, "--partitions", partitions, "--replication-factor", len(NODES))
        wait_until(lambda: all(self.leader_ids(topic)), f"the leaders of {topic}")
        return topic

    @contextmanager
    def temporary_topic(self, partitions: int) -> Iterator[str]:
        """Limits the disk usage of batched workloads."""
        topic = self.create_topic(partitions)
        yield topic
        output_of(self.command("topic", "delete", topic, "--yes"))

    def leader_ids(self, topic: str) -> list[int]:
        return [state["leader_node_id"] for state in self.flotilla("topic", "describe", topic, "--partitions")]

    def load(self, topic: str, producers: int, placement: Placement, only_node_id: int | None = None) -> tools.Load:
        """Unbatched producers for an empty topic."""
        ids = self.leader_ids(topic)
        leaders = {partition: self.addresses[each - 1] for partition, each in enumerate(ids) if only_node_id in (None, each)}
        flags = tools.event_loop(leaders, producers)
        return tools.Load(self.run, "flotilla", self.addresses, placement, topic=topic, parts=len(ids), **flags)

    def metric(self, name: str, label: str = "", nodes: Iterable[int] = NODES) -> float:
        """The sum over the nodes of the series that have `label`; 0 if the build lacks the metric."""
        lines = (line for n in nodes for line in self.get(n, "/metrics")[1].splitlines())
        return sum(float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{")) and label in line)

    def await_ready(self) -> None:
        wait_until(self._is_ready, f"the nodes of {self.build.name}")

    def kill(self, n: int) -> None:
        self.processes[n].kill()
        self.processes[n].wait()

    def start(self, n: int, *flags: str) -> None:
        """Starts a stopped node, without waiting for it."""
        self.processes[n] = self._start(n, *flags)

    def restart(self, n: int, graceful: bool = False) -> None:
        self.processes[n].send_signal(SIGTERM if graceful else SIGKILL)
        self.processes[n].wait()
        self.start(n)
        wait_until(self._is_ready, f"a node of {self.build.name} to restart")

    def replace_disk(self, n: int) -> None:
        """Restarts a node without its data, and waits until it has healed."""
        self.kill(n)
        shutil.rmtree(self.path(n, "data"))
        self.start(n)
        wait_until(self._is_ready, f"a node of {self.build.name} to heal")

    def command(self, *words: object) -> list[object]:
        return [self.build.directory / "flotilla", "--endpoints", ",".join(self.addresses), "--no-progress", *words]

    def path(self, n: int, suffix: str) -> Path:
        return self.directory / f"node-{n + 1}.{suffix}"

    def _start(self, n: int, *flags: str) -> subprocess.Popen[str]:
        settings = (word for setting in self.build.settings for word in ("--set", setting))
        command = [self.build.directory / "flotilla-server", "--config", self.path(n, "toml"), *settings, *flags]
        return self.run.start([*self.launchers.get(n, ()), *command], self.placement, self.environment, self.path(n, "log"))

    def _is_ready(self) -> bool:
        for n, process in enumerate(self.processes):
            if process.poll() is not None:
                raise BenchmarkError(f"node {n + 1} of {self.build.name} exited:\n{self.path(n, 'log').read_text()[-2000:]}")
        try:
            return all(self.get(n, "/readyz")[0] == 200 for n in NODES)
        except OSError:
            return False

    def get(self, n: int, path: str) -> tuple[int, str]:
        with closing(http.client.HTTPConnection(self.http[n], timeout=60)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
