"""Authentication, ACLs and quotas on nodes that require TLS and credentials. Each principal is named after its topic."""

import csv
import uuid
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient

from clients import CLIENTS, READERS, Client
from credentials import SCRAM_MECHANISMS, TOKEN_MECHANISMS, Credentials
from drivers.confluent import Confluent
from drivers.security import librdkafka_settings
from group import Group
from nodes import Nodes
from rows import by_partition, sample


def create_user(nodes: Nodes, topic: str, method: str, *operations: str, group: str | None = None) -> Credentials:
    """Returns the credentials of a new principal. The method is a SASL mechanism or `certificate`."""
    ca = nodes.variables["FLOTILLA_CAFILE"]
    if method == "certificate":
        nodes.cli(f"cert client {topic} --dir .")
        identity = nodes.directory / f"{topic}.pem"
        identity.write_text("".join(identity.with_suffix(suffix).read_text() for suffix in (".key", ".crt")))
        principal, credentials = f"CN={topic}", Credentials(ca, str(identity))
    elif method in SCRAM_MECHANISMS:
        principal, credentials = topic, set_password(nodes, topic, method)
    else:
        principal, credentials = topic, Credentials(ca, mechanism=method, token=nodes.cli(f"token create {topic}").strip())
    for operation in operations:
        nodes.cli(f"access grant {principal} {operation} topic:{topic}")
    if group:
        nodes.cli(f"access grant {principal} read 'group:{group}'")
    return credentials


def set_password(nodes: Nodes, principal: str, mechanism: str) -> Credentials:
    password = uuid.uuid4().hex
    nodes.cli(f"access password set {principal}", stdin=f"{password}\n")
    return Credentials(nodes.variables["FLOTILLA_CAFILE"], mechanism=mechanism, token=password, user=principal)


def revoke_token(nodes: Nodes, principal: str) -> None:
    (token,) = csv.DictReader(nodes.cli(f"token list --principal {principal} -o csv").splitlines())
    nodes.cli(f"token revoke {token['token_id']} --yes")


def kcat(nodes: Nodes, credentials: Credentials) -> Client:
    settings = (f"-X{name}={value}" for name, value in librdkafka_settings(credentials).items())
    return Client(["kcat", "-b", nodes.bootstrap, *settings])


@pytest.mark.parametrize("method", [*TOKEN_MECHANISMS, *SCRAM_MECHANISMS, "certificate"])
@pytest.mark.parametrize("client", CLIENTS)
def test_produce_and_consume_with_minimal_acls(secured: Nodes, tmp_path: Path, client: str, method: str) -> None:
    with closing(Group(secured, CLIENTS[client], tmp_path)) as group:
        group.client = group.client.using(create_user(secured, group.topic, method, "read", "write", group=group.name))
        with group.producing():
            group.join(1)
            group.progress()
        group.check()


@pytest.mark.parametrize("mechanism", TOKEN_MECHANISMS)
@pytest.mark.parametrize("client", CLIENTS)
def test_unknown_and_revoked_tokens_are_rejected(secured: Nodes, client: str, mechanism: str) -> None:
    topic = secured.create_topic()
    revoked = create_user(secured, topic, mechanism, "read")
    revoke_token(secured, topic)
    # These libraries take the error challenge of RFC 7628 for a success, and are disconnected at their next request.
    ignores_challenge = mechanism == "OAUTHBEARER" and client in ("aiokafka", "kafkajs")
    error = "closed" if ignores_challenge else r"authentication.?(failed|error)|invalid_token"
    for credentials in (revoked, replace(revoked, token=secured.cli("token generate").strip())):
        CLIENTS[client].using(credentials).expect_error(error, secured.bootstrap, topic, "offset", -1)


@pytest.mark.parametrize("mechanism", SCRAM_MECHANISMS)
def test_kafka_go_logs_in_with_scram(secured: Nodes, mechanism: str) -> None:
    topic, rows = secured.create_topic(), sample(2)
    secured.write(topic, rows)
    reader = READERS["kafka-go"].using(create_user(secured, topic, mechanism, "read"))
    assert sorted(reader.run(secured.bootstrap, topic, "consume", 0, len(rows))) == [str(row) for row in rows]


@pytest.mark.parametrize("client", CLIENTS)
def test_wrong_passwords_and_unknown_users_are_rejected(secured: Nodes, client: str) -> None:
    topic = secured.create_topic()
    user = create_user(secured, topic, SCRAM_MECHANISMS[0], "read")
    for credentials in (replace(user, token="wrong"), replace(user, user="unknown")):
        CLIENTS[client].using(credentials).expect_error(
            r"authentication.?(failed|error)", secured.bootstrap, topic, "offset", -1
        )


@pytest.mark.parametrize("client", ["confluent-kafka", "franz-go", "java-4.3.1"])
def test_a_user_name_can_contain_the_separators_of_scram(secured: Nodes, client: str) -> None:
    topic = secured.create_topic()
    principal = f"CN={topic},O=Example"
    secured.cli(f"access grant {principal} read topic:{topic}")
    user = CLIENTS[client].using(set_password(secured, principal, SCRAM_MECHANISMS[1]))
    assert user.run(secured.bootstrap, topic, "offset", -1) == ["0"]


def test_a_deleted_password_is_rejected(secured: Nodes) -> None:
    topic = secured.create_topic()
    user = CLIENTS["franz-go"].using(create_user(secured, topic, SCRAM_MECHANISMS[1], "read"))
    secured.cli(f"access password delete {topic}")
    user.expect_error("SASL_AUTHENTICATION_FAILED", secured.bootstrap, topic, "offset", -1)


@pytest.mark.parametrize("client", CLIENTS)
def test_missing_acls_are_reported(secured: Nodes, client: str) -> None:
    topic = secured.create_topic()
    reader = CLIENTS[client].using(create_user(secured, topic, "PLAIN", "read"))
    # An idempotent producer needs `write` on some topic to get a producer id.
    secured.cli(f"access grant {topic} write topic:other")
    denied = "{0}.?authorization|not authorized to access (this )?{0}"
    reader.expect_error(denied.format("topic"), secured.bootstrap, topic, "produce", "none", stdin=f"{sample(1)[0]}\n")
    reader.expect_error(denied.format("group"), secured.bootstrap, topic, "member", 1, topic, "eager")
    assert reader.run(secured.bootstrap, topic, "offset", -1) == ["0"]


@pytest.mark.parametrize("method", ["PLAIN", *SCRAM_MECHANISMS, "certificate"])
def test_kcat(secured: Nodes, method: str) -> None:
    topic = secured.create_topic()
    tool = kcat(secured, create_user(secured, topic, method, "read", "write"))
    tool.run("-P", "-t", topic, stdin="hello\n")
    assert tool.run("-C", "-t", topic, "-e") == ["hello"]


def test_a_client_without_credentials_gets_no_metadata(secured: Nodes) -> None:
    for credentials in (Credentials(), Credentials(secured.variables["FLOTILLA_CAFILE"])):
        kcat(secured, credentials).expect_error("failed to acquire metadata", "-L")


def test_an_admin_client_is_limited_by_its_acls(secured: Nodes) -> None:
    topic, hidden = secured.create_topic(), secured.create_topic()
    admin = AdminClient(Confluent(secured.bootstrap, topic, create_user(secured, topic, "PLAIN", "describe")).config({}))
    assert list(admin.list_topics().topics) == [topic]
    for deletion in admin.delete_topics([topic, hidden]).values():
        with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
            deletion.result()


def test_revoking_a_token_disconnects_its_clients(secured: Nodes) -> None:
    topic = secured.create_topic()
    driver = Confluent(secured.bootstrap, topic, create_user(secured, topic, "PLAIN", "read", "write", group=topic))
    errors: list[KafkaError] = []
    secured.write(topic, sample(1))
    settings = {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False, "error_cb": errors.append}
    with closing(Consumer(driver.config(settings))) as member:
        member.subscribe([topic])
        assert [message.error() for message in member.consume(1)] == [None]
        revoke_token(secured, topic)
        secured.write(topic, sample(10))
        while not any(error.name() == "_AUTHENTICATION" for error in errors):
            assert member.poll(0.1) is None


@pytest.mark.parametrize("client", CLIENTS)
def test_a_throttled_client_loses_nothing(secured: Nodes, client: str) -> None:
    topic, rows = secured.create_topic(), sample(2000)
    user = CLIENTS[client].using(create_user(secured, topic, "PLAIN", "write"))
    secured.cli(f"quota set {topic} --produce 32KiB")
    offsets = user.run(secured.bootstrap, topic, "produce", "none", stdin="".join(f"{row}\n" for row in rows))
    assert offsets == [str(row.offset) for row in rows]
    assert by_partition(secured.read(topic, len(rows))) == by_partition(rows)


def test_responses_report_the_throttle_time(secured: Nodes) -> None:
    topic = secured.create_topic()
    events: list[Any] = []
    credentials = create_user(secured, topic, "PLAIN", "read", "write", group=topic)
    driver = Confluent(secured.bootstrap, topic, credentials, {"group.id": topic, "throttle_cb": events.append})
    secured.cli(f"quota set {topic} --produce 100KiB")
    producer, value = Producer(driver.config({})), bytes(300 * 1024)
    producer.produce(topic, value)
    producer.flush()
    assert any(event.throttle_time > 0 for event in events)

    events.clear()
    secured.cli(f"quota set {topic} --fetch 100KiB --produce unlimited")
    assert [row.value for row in driver.consume(0, 1)] == [value]
    assert any(event.throttle_time > 0 for event in events)
