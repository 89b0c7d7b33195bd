"""The nodes that stand for the brokers of one test."""

import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from nodes import Nodes

INITIAL_DELAY = "group.initial.rebalance.delay.ms"
# Kafka's server properties, and the node settings with the same meaning. Other properties are ignored.
SETTINGS = {
    "auto.create.topics.enable": "kafka.auto_create_topics = {}",
    "auto.leader.rebalance.enable=false": "broker.balance_moves = 0",
    "default.replication.factor": "broker.default_replication = {}",
    "group.consumer.heartbeat.interval.ms": "broker.groups.heartbeat_interval = '{}ms'",
    INITIAL_DELAY: "broker.groups.initial_rebalance_delay = '{}ms'",
    "group.max.session.timeout.ms": "broker.groups.session_timeout_max = '{}ms'",
    "group.max.size": "broker.groups.members_max = {}",
    "group.min.session.timeout.ms": "broker.groups.session_timeout_min = '{}ms'",
    "group.share.max.size": "broker.groups.members_max = {}",
    "num.partitions": "broker.default_partitions = {}",
    "offsets.topic.num.partitions": "broker.groups.coordinators = {}",
    # These tests expect a partition with two replicas to be available while one of them is stopped.
    "unclean.leader.election.enable=true": "broker.round_up_replication = true",
}
KAFKA_DEFAULTS = {"auto.create.topics.enable": "true", "default.replication.factor": "1"}
# The properties that become cluster-wide topic defaults, and those that become configs of each share group.
TOPIC_DEFAULTS = ("log.retention.ms", "log.segment.bytes", "message.max.bytes")
SHARE_DEFAULTS = (
    "group.share.delivery.count.limit",
    "group.share.partition.max.record.locks",
    "group.share.record.lock.duration.ms",
)


@dataclass
class Layout:
    count: int
    settings: list[str]
    racks: list[str]
    topic_defaults: dict[str, str]
    share_defaults: dict[str, str]
    stop_signal: signal.Signals
    passwords: dict[str, str]
    admin: str

    @staticmethod
    def of(brokers: int, servers: dict[str, dict[str, str]], passwords: dict[str, str], admin: str) -> "Layout":
        """`servers` has the properties by server ID, and those of all servers under -1. A node is also a controller."""
        properties = dict(KAFKA_DEFAULTS)
        for own in servers.values():
            properties |= own
        if delay := properties.get(INITIAL_DELAY):
            # Members that start together must join the same rebalance, also on a busy machine.
            properties[INITIAL_DELAY] = str(max(int(delay), 500))
        templates = ((SETTINGS.get(name) or SETTINGS.get(f"{name}={value}"), value) for name, value in properties.items())
        racks = [own["broker.rack"] for own in servers.values() if "broker.rack" in own]
        return Layout(
            count=max(brokers, 3),
            settings=sorted(template.format(value) for template, value in templates if template),
            # Broker 0 is the last node.
            racks=racks[1:] + racks[:1],
            topic_defaults={name: properties[name] for name in TOPIC_DEFAULTS if name in properties},
            share_defaults={name.removeprefix("group."): properties[name] for name in SHARE_DEFAULTS if name in properties},
            stop_signal=signal.SIGKILL if properties.get("controlled.shutdown.enable") == "false" else signal.SIGTERM,
            passwords=passwords,
            admin=admin,
        )


class Servers(Nodes):
    def __init__(self, directory: Path, port: int, layout: Layout) -> None:
        directory.mkdir(parents=True)
        super().__init__(directory)
        self.port, self.layout = port, layout
        self.ids = range(1, layout.count + 1)
        self.kafka_ports = [port + 299 + node for node in self.ids]
        self.variables["FLOTILLA_ENDPOINTS"] = ",".join(f"127.0.0.1:{port - 1 + node}" for node in self.ids)
        self._environment["FLOTILLA_RACKS"] = ",".join(layout.racks)
        self._restarted: list[subprocess.Popen[bytes]] = []
        if layout.passwords:
            self.auth_mode = "required"
        tables: dict[str, str] = {}
        for setting in layout.settings:
            path, value = setting.split(" = ")
            table, name = path.rsplit(".", 1)
            tables[table] = f"{tables.get(table, '')}{name} = {value}\n"
        self.settings = "".join(f"[{table}]\n{lines}" for table, lines in tables.items())

    def start(self) -> None:
        self.control("up", str(self.layout.count))
        for user, password in self.layout.passwords.items():
            self.cli(f"access password set {user}", password)
        if self.layout.passwords:
            self.cli(f"access grant {self.layout.admin} admin cluster")

    def stop(self, nodes: Iterable[int], number: signal.Signals) -> None:
        pids = {node: pid for node in nodes if (pid := self._pid(node))}
        for pid in pids.values():
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        while any(map(self._pid, pids)):
            time.sleep(0.02)

    def restart(self, nodes: list[int]) -> None:
        """Waits until the whole cluster is ready, or only for the Kafka ports of a part, which may have no majority."""
        if len(nodes) == len(self.ids):
            self.control("up")
            return
        for node in nodes:
            home = self._home(node)
            with (home / "log").open("a") as log:
                process = subprocess.Popen([self.server, "--config", home / "node.toml"], stdout=log, stderr=log, env={})
            (home / "pid").write_text(str(process.pid))
            self._restarted.append(process)
            while not _is_open(self.kafka_ports[node - 1]):
                assert process.poll() is None, f"node {node} exited; see {home}/log"
                time.sleep(0.02)

    def close(self) -> None:
        """Keeps the configurations and the logs."""
        self.stop(self.ids, signal.SIGKILL)
        for process in self._restarted:
            process.wait()
        for data in self.directory.glob("state/node-*/data"):
            shutil.rmtree(data)

    def _home(self, node: int) -> Path:
        return self.directory / f"state/node-{node}"

    def _pid(self, node: int) -> int | None:
        """None if the node is not running."""
        with suppress(OSError):
            pid = int((self._home(node) / "pid").read_text())
            if str(self._home(node)) in Path(f"/proc/{pid}/cmdline").read_text():
                return pid
        return None


def _is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
