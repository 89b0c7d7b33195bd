"""The scripts in the bin directory of Apache Kafka, which its Maven packages do not include."""

import base64
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from clients import java
from nodes import Nodes

TOOLS = "org.apache.kafka.tools"
MAIN_CLASSES = {
    "connect-mirror-maker": "org.apache.kafka.connect.mirror.MirrorMaker",
    "kafka-acls": f"{TOOLS}.AclCommand",
    "kafka-broker-api-versions": f"{TOOLS}.BrokerApiVersionsCommand",
    "kafka-client-metrics": f"{TOOLS}.ClientMetricsCommand",
    "kafka-cluster": f"{TOOLS}.ClusterTool",
    "kafka-configs": "kafka.admin.ConfigCommand",
    "kafka-console-consumer": f"{TOOLS}.consumer.ConsoleConsumer",
    "kafka-console-producer": f"{TOOLS}.ConsoleProducer",
    "kafka-consumer-groups": f"{TOOLS}.consumer.group.ConsumerGroupCommand",
    "kafka-delegation-tokens": f"{TOOLS}.DelegationTokenCommand",
    "kafka-delete-records": f"{TOOLS}.DeleteRecordsCommand",
    "kafka-dump-log": f"{TOOLS}.DumpLogSegments",
    "kafka-features": f"{TOOLS}.FeatureCommand",
    "kafka-get-offsets": f"{TOOLS}.GetOffsetShell",
    "kafka-groups": f"{TOOLS}.GroupsCommand",
    "kafka-leader-election": f"{TOOLS}.LeaderElectionCommand",
    "kafka-log-dirs": f"{TOOLS}.LogDirsCommand",
    "kafka-metadata-quorum": f"{TOOLS}.MetadataQuorumCommand",
    "kafka-reassign-partitions": f"{TOOLS}.reassign.ReassignPartitionsCommand",
    "kafka-share-groups": f"{TOOLS}.consumer.group.ShareGroupCommand",
    "kafka-storage": "kafka.tools.StorageTool",
    "kafka-streams-application-reset": f"{TOOLS}.StreamsResetter",
    "kafka-streams-groups": f"{TOOLS}.streams.StreamsGroupCommand",
    "kafka-topics": f"{TOOLS}.TopicCommand",
    "kafka-transactions": f"{TOOLS}.TransactionsCommand",
}
ONLY_ERRORS = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"


class Scripts:
    """Runs scripts in one JVM, because starting a JVM takes longer than most of them."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def attempt(self, command: str, stdin: str = "") -> tuple[int, str]:
        """Returns the exit status, and stdout together with stderr."""
        name, *arguments = shlex.split(command)
        assert self._process.stdin and self._process.stdout
        request = (base64.b64encode(stdin.encode()).decode(), MAIN_CLASSES[name], *arguments)
        print(*request, sep="\t", file=self._process.stdin, flush=True)
        response = self._process.stdout.readline()
        assert response, f"the JVM exited in {command}"
        status, output = response.split(" ")
        return int(status), base64.b64decode(output).decode(errors="replace")

    def run(self, command: str, stdin: str = "") -> str:
        status, output = self.attempt(command, stdin)
        assert status == 0, f"{command}: {output}"
        return output


@contextmanager
def start_scripts() -> Iterator[Scripts]:
    with java("applications", "Scripts", ONLY_ERRORS).spawn() as process:
        yield Scripts(process)


def admin_properties(nodes: Nodes, user: str = "admin", token: str | None = None) -> str:
    """Returns the file for --command-config, by default with the bootstrap token."""
    login = f'username="{user}" password="{token or nodes.variables["FLOTILLA_TOKEN"]}"'
    lines = [
        "sasl.mechanism=PLAIN",
        f"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required {login};",
    ]
    if nodes.tls_require == "none":
        lines.append("security.protocol=SASL_PLAINTEXT")
    else:
        ca = nodes.variables["FLOTILLA_CAFILE"]
        lines += ["security.protocol=SASL_SSL", "ssl.truststore.type=PEM", f"ssl.truststore.location={ca}"]
    return "".join(f"{line}\n" for line in lines)


def install_scripts(directory: Path) -> None:
    """Writes each script as an executable NAME.sh."""
    directory.mkdir()
    for name, main in MAIN_CLASSES.items():
        options = ("-Xmx512m",) if name.startswith("connect") else (ONLY_ERRORS,)
        command = java("applications", main, f"-Djava.io.tmpdir={directory}", *options).command
        (directory / f"{name}.sh").write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        (directory / f"{name}.sh").chmod(0o755)
