"""An operator follows the migration guide from a real Kafka, and an application changes only its address."""

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer

from apache import ApacheKafka, start_kafka
from clients import CLIENTS
from credentials import Credentials
from drivers.confluent import TIMEOUT_SECONDS, Confluent
from guide import FLOTILLA_ADDRESS, KAFKA_ADDRESS, Session, blocks, start_session
from nodes import Nodes
from rows import PARTITIONS
from scripts import Scripts, admin_properties, install_scripts

SHOP = Credentials(mechanism="SCRAM-SHA-512", user="shop", token="shop-secret")
BILLING = Credentials(mechanism="SCRAM-SHA-256", user="billing", token="billing-secret")
REPLACED = Credentials(mechanism="SCRAM-SHA-256", user="billing", token="old-secret")
REMOVED = Credentials(mechanism="SCRAM-SHA-512", user="former", token="former-secret")
LARGE = 2 << 20
INSTALLATION = [
    f"topics --create --topic orders --partitions {PARTITIONS} --config max.message.bytes=10485760",
    "configs --alter --topic orders --add-config message.timestamp.type=LogAppendTime,compression.type=lz4",
    f"topics --create --topic prices --partitions {PARTITIONS} --config cleanup.policy=compact --config segment.ms=3600000",
    *(
        f"configs --alter --user {user.user} --add-config {user.mechanism}=[password={user.token}]"
        for user in (REMOVED, REPLACED, SHOP, BILLING)
    ),
    f"configs --alter --user {REMOVED.user} --delete-config {REMOVED.mechanism}",
    "configs --alter --user shop --add-config producer_byte_rate=10485760,request_percentage=200",
    "configs --alter --user shop --client export --add-config consumer_byte_rate=1048576",
    "configs --alter --user-defaults --add-config producer_byte_rate=20971520,consumer_byte_rate=52428800",
    "acls --add --allow-principal User:shop --topic orders --topic prices --operation Write",
    "acls --add --allow-principal User:shop --cluster --operation IdempotentWrite",
    "acls --add --allow-principal User:shop --transactional-id * --operation Write",
    "acls --add --allow-principal User:billing --topic orders --operation Read --operation DescribeConfigs",
    "acls --add --allow-principal User:billing --group bill --resource-pattern-type prefixed --operation Read",
    "acls --add --deny-principal User:billing --group billing-audit --operation Read",
    "acls --add --allow-principal User:billing --group shipping --operation Read",
    "configs --alter --group shipping --add-config share.auto.offset.reset=earliest,share.record.lock.duration.ms=45000",
]
COMPARED_CONFIGS = (
    *("cleanup.policy", "compression.type", "max.message.bytes", "message.timestamp.type"),
    *("min.insync.replicas", "retention.ms", "segment.ms"),
)


class Target(Nodes):
    auth_mode = "required"


class Shop:
    """An application that sends numbered orders, bills them in a group, and ships them in a share group."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.sent = 0
        self.billed: list[int] = []
        self.shipped: list[int] = []

    def order(self, count: int, size: int = 100, topic: str = "orders") -> None:
        errors: list[object] = []
        settings = {"enable.idempotence": True, "message.max.bytes": 2 * LARGE}
        producer = Producer(Confluent(self.bootstrap, topic, SHOP).config(settings))
        for number in range(self.sent, self.sent + count):
            key, partition = b"%d" % number, number % PARTITIONS
            producer.produce(topic, os.urandom(size), key, partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(TIMEOUT_SECONDS)
        assert errors == [None] * count
        self.sent += count if topic == "orders" else 0

    def bill(self) -> None:
        """Consumes until the last order. Only the first run may start without committed offsets."""
        reset = "error" if self.billed else "earliest"
        settings = {"group.id": "billing", "auto.offset.reset": reset, "enable.auto.commit": False}
        with closing(Consumer(Confluent(self.bootstrap, "orders", BILLING).config(settings))) as consumer:
            consumer.subscribe(["orders"])
            while len(set(self.billed)) < self.sent:
                message = consumer.poll(TIMEOUT_SECONDS)
                assert message is not None, f"missed {set(range(self.sent)) - set(self.billed)}"
                if message.error():
                    raise KafkaException(message.error())
                self.billed.append(int(message.key() or b""))
            consumer.commit(asynchronous=False)

    def ship(self) -> None:
        with ShareConsumer(Confluent(self.bootstrap, "orders", BILLING).config({"group.id": "shipping"})) as consumer:
            consumer.subscribe(["orders"])
            while len(set(self.shipped)) < self.sent:
                self.shipped += [int(message.key() or b"") for message in consumer.poll(1)]
            assert not any(consumer.commit_sync().values())


@pytest.fixture
def kafka(tmp_path: Path, scripts: Scripts) -> Iterator[ApacheKafka]:
    settings = {
        "log.retention.hours": 720,
        "metadata.log.max.snapshot.interval.ms": 2000,
        "group.initial.rebalance.delay.ms": 0,
    }
    with start_kafka(tmp_path, scripts, 1, settings) as started:
        for command in INSTALLATION:
            scripts.run(f"kafka-{command} --bootstrap-server {started.bootstrap}")
        # The guide reads both a snapshot and the log.
        started.brokers[0].wait(lambda: list(started.metadata_log.glob("*.checkpoint")))
        yield started


@pytest.fixture
def target(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    nodes = Target(tmp_path_factory.mktemp("flotilla"))
    try:
        nodes.start()
        yield nodes
    finally:
        nodes.control("down")


@pytest.fixture
def operator(tmp_path: Path, kafka: ApacheKafka, target: Nodes) -> Iterator[Session]:
    own = {
        KAFKA_ADDRESS: kafka.bootstrap,
        FLOTILLA_ADDRESS: target.bootstrap,
        "/var/lib/kafka/__cluster_metadata-0": str(kafka.metadata_log),
    }
    (mirror,) = blocks("properties", own)
    (tmp_path / "mirror.properties").write_text(mirror)
    (tmp_path / "kafka.properties").write_text("security.protocol=PLAINTEXT\n")
    (tmp_path / "flotilla.properties").write_text(admin_properties(target))
    install_scripts(tmp_path / "bin")
    path = f"{tmp_path / 'bin'}:{target.server.parent}:{os.environ['PATH']}"
    with start_session(tmp_path, {"PATH": path, "HOME": str(tmp_path), **target.variables}, blocks("sh", own)) as session:
        yield session


def test_a_deny_for_one_host_is_copied_for_all_hosts(tmp_path: Path) -> None:
    lines = ["ResourcePattern(resourceType=TOPIC, name=orders, patternType=LITERAL)"]
    lines += [f"(principal=User:a, host=192.0.2.1, operation=READ, permissionType={kind})" for kind in ("ALLOW", "DENY")]
    (tmp_path / "acls.txt").write_text("".join(f"{line}\n" for line in lines))
    (loop,) = [block for block in blocks("sh", {}) if "kafka-acls.sh --add" in block]
    script = f'on_flotilla() {{ echo "${{@: -2}}"; }}\n{loop}'
    output = subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True, capture_output=True, text=True).stdout
    assert output.splitlines() == ["--allow-host 192.0.2.1", "--deny-host *"]


@pytest.mark.timeout(1200)
def test_an_application_continues_after_the_migration(
    kafka: ApacheKafka, target: Nodes, operator: Session, scripts: Scripts, tmp_path: Path
) -> None:
    shop = Shop(kafka.scram_bootstrap)
    shop.order(10, topic="prices")
    shop.order(40)
    shop.bill()
    shop.ship()
    # After this, the offsets differ between the clusters.
    (tmp_path / "trim.json").write_text('{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 7}]}')
    scripts.run(f"kafka-delete-records --bootstrap-server {kafka.bootstrap} --offset-json-file {tmp_path}/trim.json")

    operator.run("on_kafka()")
    assert "billing" in operator.run("password import")
    assert operator.run("host=[^*]") == ""
    operator.run("kafka-acls.sh --add")
    operator.run("_byte_rate")
    assert "log.retention.hours=720 " in operator.run("STATIC")
    operator.run("--entity-default")
    operator.run("connect-mirror-maker.sh")
    shop.order(1, LARGE)
    shop.order(39)
    shop.bill()
    shop.ship()

    operator.repeat("on_kafka kafka-consumer-groups.sh", has_no_lag)
    operator.repeat("diff", lambda output: output == "")
    operator.repeat("on_flotilla kafka-consumer-groups.sh", has_no_lag)
    operator.run("kill")
    assert "LAG" in operator.run("on_kafka kafka-share-groups.sh")
    operator.run("--reset-offsets")
    assert operator.remaining == []

    def installation(bootstrap: str, cluster: str) -> list[str]:
        def run(command: str) -> str:
            return scripts.run(
                f"kafka-{command} --bootstrap-server {bootstrap} --command-config {tmp_path}/{cluster}.properties"
            )

        found = re.findall(r"\w+_byte_rate=[\d.E]+|SCRAM-SHA-\S+", run("configs --describe --entity-type users"))
        found += run("configs --describe --user shop --client export").splitlines()
        found += re.findall(r"(?m)^ +(share\.\S+)", run("configs --describe --group shipping"))
        for section in run("acls --list").strip().split("\n\n"):
            resource, *entries = section.splitlines()
            found += [resource + entry for entry in entries]
        for topic in ("orders", "prices"):
            configs = run(f"configs --describe --all --topic {topic}").split()
            found += [f"{topic} {config}" for config in configs if config.split("=")[0] in COMPARED_CONFIGS]
            found.append(f"{topic} has {len(run(f'get-offsets --topic {topic}').split())} partitions")
        return sorted(found)

    # Kafka's default includes 12 bytes of framing, which is a listed difference.
    defaults = {"prices max.message.bytes=1048588": "prices max.message.bytes=1048576"}
    expected = [defaults.get(line, line) for line in installation(kafka.bootstrap, "kafka")]
    assert installation(target.bootstrap, "flotilla") == expected
    kafka.stop(1)

    shop.bootstrap = target.bootstrap
    shop.order(1, LARGE)
    shop.order(39)
    shop.bill()
    shop.ship()
    assert sorted(shop.billed) == sorted(shop.shipped) == list(range(shop.sent))
    assert {row.key for row in target.read("prices", 10)} == {b"%d" % number for number in range(10)}
    client = CLIENTS["franz-go"]
    for credentials in (REPLACED, REMOVED):
        client.using(credentials).expect_error("SASL_AUTHENTICATION_FAILED", target.bootstrap, "orders", "offset", -1)


def has_no_lag(description: str) -> bool:
    rows = [line.split() for line in description.splitlines()]
    return [row[5] for row in rows if row[:2] == ["billing", "orders"]] == ["0"] * PARTITIONS
