"""The table of Kafka client libraries. Each has a driver, a program with the arguments `BOOTSTRAP TOPIC COMMAND...`:

admin RETENTION_MS     creates and alters the topic, prints its partition count and configs, and deletes it (KafkaJS, sarama)
produce CODEC          sends the rows on stdin idempotently as they arrive, and prints their offsets in input order
consume OFFSET COUNT   prints COUNT committed rows, reading both partitions from OFFSET without a group (KafkaJS: in a new group)
offset TIMESTAMP       prints the offset of a time in partition 0; -2 is the start and -1 the end
member NAME GROUP MODE consumes in a group and commits until stdin ends. MODE is eager, cooperative, or static with the
                       instance id NAME. history.py describes the output. The session lasts 10 s, or 2 min if static
transact ID TIMEOUT_MS runs the steps on stdin and prints `ok` after each: begin, send PARTITION VALUE, commit, abort
copy NAME GROUP OUTPUT copies values to the same partition of OUTPUT in transactions with their offsets, until an error.
                       Every third batch is aborted and repeated. The transactional id is OUTPUT-NAME

With DRIVER_GROUP_PROTOCOL=consumer, members use KIP-848 and the server's session timeout. MODE can then also be regex, which
subscribes to all topics that start with TOPIC. With DRIVER_ASSIGNOR, a classic member offers only the assignor of that name.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from credentials import Credentials
from nodes import Nodes
from rows import CODECS

INSTALLED = Path(os.environ["FLOTILLA_TEST_KAFKA_CLIENTS"])
JAVA_VERSIONS = ("3.9.1", "4.3.1")
JAVA_OPTIONS = ("-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
# With "lost", a library distinguishes lost partitions from revoked ones.
# With "member-fencing", it sends the group member with the offsets of a transaction (KIP-447).
FEATURES = frozenset({*CODECS, "consume", "cooperative", "static", "lost", "member-fencing"})


@dataclass(frozen=True)
class Client:
    command: list[str]
    features: frozenset[str] = FEATURES

    def using(self, credentials: Credentials) -> "Client":
        return replace(self, command=["env", *credentials.variables, *self.command])

    def with_assignor(self, name: str) -> "Client":
        return replace(self, command=["env", f"DRIVER_ASSIGNOR={name}", *self.command])

    @contextmanager
    def start(self, *arguments: object) -> Iterator[subprocess.Popen[str]]:
        """Runs the driver, which must exit successfully after the block."""
        with self.spawn(*arguments) as process:
            yield process
            assert process.wait() == 0, process.args

    def run(self, *arguments: object, stdin: str = "") -> list[str]:
        with self.start(*arguments) as process:
            return process.communicate(stdin)[0].splitlines()

    def expect_error(self, pattern: str, *arguments: object, stdin: str | None = None) -> None:
        """Runs the driver until it reports a matching error. Some libraries then exit, and others retry forever."""
        with self.spawn(*arguments, stderr=subprocess.PIPE) as process:
            assert process.stdin and process.stderr
            if stdin is not None:
                process.stdin.write(stdin)
                process.stdin.close()
            for line in process.stderr:
                sys.stderr.write(line)
                if re.search(pattern, line, re.IGNORECASE):
                    return
        raise AssertionError(f"the driver exited without an error that matches {pattern}")

    @contextmanager
    def spawn(self, *arguments: object, stderr: int | None = None) -> Iterator[subprocess.Popen[str]]:
        """Runs the driver, and kills it after the block."""
        command = [*self.command, *map(str, arguments)]
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, text=True, cwd=Path(__file__).parent
        ) as process:
            try:
                yield process
            finally:
                process.kill()


def java(version: str, main: str, *options: str) -> Client:
    directory = INSTALLED / f"java-{version}"
    return Client(["java", *JAVA_OPTIONS, *options, "-cp", f"{directory}:{directory}/*", main])


def _python(module: str, features: frozenset[str] = FEATURES) -> Client:
    return Client([sys.executable, "-B", "-m", f"drivers.{module}"], features)


CLIENTS = {
    "confluent-kafka": _python("confluent"),
    "kafka-python": _python("kafka_python"),
    "aiokafka": _python("aio", FEATURES - {"cooperative", "lost", "member-fencing"}),
    # KafkaJS includes only gzip, and consumes only in a group.
    "kafkajs": Client(
        ["env", f"NODE_PATH={INSTALLED}/node_modules", "node", "drivers/node/driver.cjs"], frozenset({"none", "gzip"})
    ),
    "franz-go": Client([f"{INSTALLED}/go-driver", "franz-go"]),
    "sarama": Client([f"{INSTALLED}/go-driver", "sarama"], FEATURES - {"lost"}),
    **{f"java-{version}": java(version, "Driver") for version in JAVA_VERSIONS},
}
# Unlike a classic static member, one of these cannot replace a killed instance before its session ends.
CONSUMER_PROTOCOL_CLIENTS = {
    f"{name}-kip848": Client(["env", "DRIVER_GROUP_PROTOCOL=consumer", *CLIENTS[name].command], FEATURES - {"static"})
    for name in ("confluent-kafka", "franz-go", f"java-{JAVA_VERSIONS[-1]}")
}
# kafka-go has no idempotent producer, and only the commands consume and member.
READERS = CLIENTS | {"kafka-go": Client([f"{INSTALLED}/go-driver", "kafka-go"], frozenset({"consume"}))}
GROUP_CLIENTS = CLIENTS | CONSUMER_PROTOCOL_CLIENTS
SHARE_CLIENTS = {"confluent-kafka": _python("share"), "franz-go": CLIENTS["franz-go"], "java": java("applications", "Share")}


def grpc_member(nodes: Nodes) -> Client:
    return Client(["env", f"FLOTILLA_ENDPOINTS={nodes.variables['FLOTILLA_ENDPOINTS']}", *_python("grpc_member").command])


def grpc_worker(nodes: Nodes) -> Client:
    endpoints = f"FLOTILLA_ENDPOINTS={nodes.variables['FLOTILLA_ENDPOINTS']}"
    return Client(["env", endpoints, "DRIVER_API=grpc", *_python("share").command])
