"""A real Apache Kafka cluster with an authorizer. Anonymous clients are super users."""

import shutil
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from application import Application, Running, free_addresses
from credentials import SCRAM_MECHANISMS
from scripts import Scripts

SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
# These reduce the memory and the startup time.
SMALL = {
    "log.cleaner.dedupe.buffer.size": 4 << 20,
    "offsets.topic.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
}


@dataclass
class ApacheKafka:
    bootstrap: str
    scram_bootstrap: str
    brokers: list[Running]
    # The directory of the first node's metadata log.
    metadata_log: Path

    def stop(self, node: int) -> None:
        self.brokers[node - 1].process.terminate()
        self.brokers[node - 1].process.wait()


@contextmanager
def start_kafka(directory: Path, scripts: Scripts, count: int, settings: Mapping[str, object]) -> Iterator[ApacheKafka]:
    addresses = free_addresses(3 * count)
    plain, scram, controllers = addresses[::3], addresses[1::3], addresses[2::3]
    common = {
        "process.roles": "broker,controller",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(f"{node}@{address}" for node, address in enumerate(controllers, 1)),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SCRAM:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": ",".join(SCRAM_MECHANISMS),
        **{f"listener.name.scram.{name.lower()}.sasl.jaas.config": f"{SCRAM_MODULE} required;" for name in SCRAM_MECHANISMS},
        "default.replication.factor": count,
        "offsets.topic.replication.factor": count,
        "share.coordinator.state.topic.replication.factor": count,
        "share.coordinator.state.topic.min.isr": min(count, 2),
        **SMALL,
        **settings,
    }
    with ExitStack() as stack:
        brokers = []
        for index in range(count):
            home = directory / f"kafka-{index + 1}"
            (home / "data").mkdir(parents=True)
            stack.callback(shutil.rmtree, home / "data")
            listeners = f"PLAINTEXT://{plain[index]},SCRAM://{scram[index]},CONTROLLER://{controllers[index]}"
            own = {"node.id": index + 1, "listeners": listeners, "log.dirs": home / "data"}
            application = Application(home, "kafka.Kafka", common | own)
            scripts.run(f"kafka-storage format -t ZmxvdGlsbGEta2Fma2EtMQ -c {application.config}")
            brokers.append(stack.enter_context(application.run()))
        for broker in brokers:
            broker.wait_for_log("Kafka Server started")
        yield ApacheKafka(",".join(plain), ",".join(scram), brokers, directory / "kafka-1/data/__cluster_metadata-0")
