"""Installs and runs three-node clusters of the other servers on loopback."""

import http.client
import os
import secrets
import shutil
import socket
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from . import tools
from .cluster import NODES
from .processes import ROOT, WORK, BenchmarkError, Placement, Run, free_address, output_of, wait_until

KAFKA_VERSION = os.environ.get("KAFKA_VERSION", "4.3.1")
NATS_VERSION = os.environ.get("NATS_VERSION", "v2.15.2")
RABBIT_VERSION = os.environ.get("RABBIT_VERSION", "4.2.5")
# This and the other options of the JVM are those of kafka-server-start.sh.
KAFKA_HEAP = os.environ.get("KAFKA_HEAP", "-Xms1G -Xmx1G")
KAFKA_JVM = "-XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"

KAFKA_CONFIG = """\
process.roles=broker,controller
node.id={node}
listeners=PLAINTEXT://{address},CONTROLLER://{controller}
controller.listener.names=CONTROLLER
controller.quorum.voters={voters}
log.dirs={data}
default.replication.factor=3
min.insync.replicas=2
log.flush.interval.messages=1
log.segment.delete.delay.ms=0
"""
NATS_CONFIG = """\
server_name: n{node}
listen: {address}
http: {http}
jetstream {{ store_dir: "{data}", max_file_store: 30G, sync_interval: "{sync_interval}" }}
cluster {{ name: peers, listen: {route}, routes: [{routes}] }}
"""
RABBIT_CONFIG = """\
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit1@localhost
cluster_formation.classic_config.nodes.2 = rabbit2@localhost
cluster_formation.classic_config.nodes.3 = rabbit3@localhost
distribution.listener.interface = 127.0.0.1
vm_memory_high_watermark.absolute = 4GB
disk_free_limit.absolute = 1GB
"""


class Server(ABC):
    """Has the members of `Cluster` that the workloads use for any server."""

    driver: str
    version: str

    def __init__(self, run: Run, placement: Placement) -> None:
        self.run, self.placement, self.addresses = run, placement, [free_address() for _ in NODES]
        self.directory = run.directory / f"{self.driver}-{_port(self.addresses[0])}"
        self.directory.mkdir()
        self.prepare()
        self.processes = [self.start(n) for n in NODES]
        self.await_ready()

    @abstractmethod
    def prepare(self) -> None:
        """Installs the server if it is missing, and writes the settings."""

    @abstractmethod
    def start(self, n: int) -> subprocess.Popen[str]: ...

    def is_ready(self) -> bool:
        """Whether a topic can have three replicas."""
        try:
            tools.probe(self.driver, self.addresses, mode="create", topic=(topic := f"ready-{secrets.token_hex(4)}"))
        except BenchmarkError:
            return False
        tools.probe(self.driver, self.addresses, mode="drop", topic=topic)
        return True

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def restart(self, n: int) -> None:
        self.processes[n].kill()
        self.processes[n].wait()
        self.processes[n] = self.start(n)
        self.await_ready()

    def await_ready(self) -> None:
        def is_up() -> bool:
            for n, process in enumerate(self.processes):
                if process.poll() is not None:
                    raise BenchmarkError(f"node {n + 1} of {self.version} exited:\n{self.path(n, 'log').read_text()[-2000:]}")
            return all(map(is_listening, self.addresses)) and self.is_ready()

        wait_until(is_up, f"the nodes of {self.version}", interval=0.5)

    def path(self, n: int, suffix: str) -> Path:
        return self.directory / f"node-{n + 1}.{suffix}"


def maven_libraries(server: str, version: str) -> Path:
    """Installs the dependencies of the server's pom.xml in benches/peers, and returns their directory."""
    name = server.lower()
    libraries = WORK / f"{name}-{version}"
    if not (libraries / "installed").exists():
        goal = ["dependency:copy-dependencies", f"-DoutputDirectory={libraries}", f"-D{name}.version={version}"]
        libraries.mkdir(parents=True, exist_ok=True)
        pom = shutil.copy(ROOT / f"benches/peers/{name}-pom.xml", libraries / "pom.xml")
        tools.install(server, "mvn", "--batch-mode", "--quiet", "--file", pom, *goal)
        (libraries / "installed").touch()
    return libraries


def java(*words: object) -> list[object]:
    """A command with Kafka's libraries."""
    libraries = maven_libraries("Kafka", KAFKA_VERSION)
    return ["java", f"-Dlog4j2.configurationFile=file:{ROOT}/benches/peers/kafka-log4j2.xml", "-cp", f"{libraries}/*", *words]


class Kafka(Server):
    """Syncs every append, unless a topic overrides that. Both configurations thus share one warm-up."""

    driver, version = "kafka", f"Kafka {KAFKA_VERSION}"

    def prepare(self) -> None:
        controllers = [free_address() for _ in NODES]
        voters = ",".join(f"{n + 1}@{controllers[n]}" for n in NODES)
        for n in NODES:
            values = {"address": self.addresses[n], "controller": controllers[n], "data": self.path(n, "data")}
            self.path(n, "properties").write_text(KAFKA_CONFIG.format(node=n + 1, voters=voters, **values))
            formatting = ["format", "--cluster-id", "AAAAAAAAQACAAAAAAAAAAQ", "--config", self.path(n, "properties")]
            output_of(java("-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", *formatting))

    def start(self, n: int) -> subprocess.Popen[str]:
        command = java(*KAFKA_HEAP.split(), *KAFKA_JVM.split(), "kafka.Kafka", self.path(n, "properties"))
        return self.run.start(command, self.placement, {}, self.path(n, "log"))


class Nats(Server):
    driver, version = "nats", f"NATS {NATS_VERSION.removeprefix('v')}"
    home = WORK / f"nats-{NATS_VERSION}"

    def __init__(self, run: Run, placement: Placement, sync_interval: str) -> None:
        self.sync_interval, self.http = sync_interval, [free_address() for _ in NODES]
        super().__init__(run, placement)

    def prepare(self) -> None:
        if not (self.home / "nats-server").exists():
            tools.install(
                "NATS", "env", f"GOBIN={self.home}", "go", "install", f"github.com/nats-io/nats-server/v2@{NATS_VERSION}"
            )
        routes = [free_address() for _ in NODES]
        shared = {"sync_interval": self.sync_interval, "routes": ", ".join(f"nats://{route}" for route in routes)}
        for n in NODES:
            values = {"address": self.addresses[n], "http": self.http[n], "route": routes[n], "data": self.path(n, "data")}
            self.path(n, "conf").write_text(NATS_CONFIG.format(node=n + 1, **shared, **values))

    def start(self, n: int) -> subprocess.Popen[str]:
        return self.run.start([self.home / "nats-server", "-c", self.path(n, "conf")], self.placement, {}, self.path(n, "log"))

    def is_ready(self) -> bool:
        def is_healthy(address: str) -> bool:
            with suppress(OSError), closing(http.client.HTTPConnection(address, timeout=60)) as connection:
                connection.request("GET", "/healthz")
                return connection.getresponse().status == 200
            return False

        return all(map(is_healthy, self.http)) and super().is_ready()


class Rabbit(Server):
    driver, version = "amqp", f"RabbitMQ {RABBIT_VERSION}"
    home = WORK / f"rabbitmq-{RABBIT_VERSION}"
    scripts = home / "lib/rabbitmq/sbin"

    def prepare(self) -> None:
        if not self.scripts.exists():
            if not (conda := shutil.which("micromamba") or shutil.which("mamba") or shutil.which("conda")):
                raise BenchmarkError("RabbitMQ is installed from conda-forge, which needs micromamba, mamba or conda")
            package = ["--override-channels", "--channel", "conda-forge", f"rabbitmq-server={RABBIT_VERSION}"]
            tools.install("RabbitMQ", conda, "create", "--yes", "--quiet", "--prefix", self.home, *package)
        (self.directory / "rabbitmq.conf").write_text(RABBIT_CONFIG)
        (self.directory / "plugins").write_text("[].")
        (self.directory / ".erlang.cookie").touch(0o600)
        (self.directory / ".erlang.cookie").write_text(secrets.token_hex(16))
        # Otherwise Erlang would start a port mapper that outlives the run.
        mapper = free_address()
        command = [self.home / "bin/epmd", "-address", "127.0.0.1", "-port", _port(mapper)]
        self.run.start(command, "anywhere", {}, self.directory / "epmd.log")
        wait_until(lambda: is_listening(mapper), "Erlang's port mapper")
        self.distribution_ports = [_port(free_address()) for _ in NODES]
        self.environment = {
            "PATH": f"{self.home}/bin:{os.environ['PATH']}",
            "HOME": str(self.directory),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": _port(mapper),
            "ERL_AFLAGS": "-kernel inet_dist_use_interface {127,0,0,1}",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_CONFIG_FILE": f"{self.directory}/rabbitmq.conf",
            "RABBITMQ_CONF_ENV_FILE": f"{self.directory}/none",
            "RABBITMQ_ENABLED_PLUGINS_FILE": f"{self.directory}/plugins",
            "RABBITMQ_LOG_BASE": str(self.directory),
            "RABBITMQ_MNESIA_BASE": str(self.directory),
            # Makes the script replace itself with the server.
            "RUNNING_UNDER_SYSTEMD": "true",
        }

    def start(self, n: int) -> subprocess.Popen[str]:
        node = {
            "NODENAME": f"rabbit{n + 1}@localhost",
            "NODE_PORT": _port(self.addresses[n]),
            "DIST_PORT": self.distribution_ports[n],
        }
        environment = self.environment | {f"RABBITMQ_{name}": value for name, value in node.items()}
        return self.run.start([self.scripts / "rabbitmq-server"], self.placement, environment, self.path(n, "log"))

    def is_ready(self) -> bool:
        """RabbitMQ would also create a queue with fewer replicas."""
        variables = map("=".join, self.environment.items())
        count = ["--node", "rabbit1@localhost", "eval", "length(rabbit_nodes:list_running())."]
        return output_of(["env", *variables, self.scripts / "rabbitmqctl", *count]).strip() == str(len(NODES))


def _port(address: str) -> str:
    return address.rpartition(":")[2]


def is_listening(address: str) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", int(_port(address)))) == 0


@dataclass(frozen=True)
class Peer:
    """A configuration of another server. Peers with the same `start` share a cluster."""

    title: str
    version: str
    start: Callable[[Run, Placement], Server]
    settings: str
    topic_flags: Mapping[str, object] = field(default_factory=dict)


PEERS = {
    "kafka-fsync": Peer(
        "Kafka, fsync",
        Kafka.version,
        Kafka,
        "`acks=all`, `min.insync.replicas=2`, `log.flush.interval.messages=1`: fsync on all in-sync replicas",
    ),
    "kafka-default": Peer(
        "Kafka, no fsync", Kafka.version, Kafka, "The same brokers, with Kafka's default of no fsync", {"unsynced": True}
    ),
    "nats-always": Peer(
        "NATS, fsync", Nats.version, partial(Nats, sync_interval="always"), "JetStream, file storage, `sync_interval: always`"
    ),
    "nats-default": Peer(
        "NATS, no fsync", Nats.version, partial(Nats, sync_interval="2m"), "The same with the default fsync every two minutes"
    ),
    "rabbit": Peer("RabbitMQ", Rabbit.version, Rabbit, "Quorum queues with publisher confirms: fsync on a majority"),
}


def by_cluster(names: Sequence[str]) -> list[list[str]]:
    clusters: dict[object, list[str]] = {}
    for name in names:
        clusters.setdefault(PEERS[name].start, []).append(name)
    return list(clusters.values())
