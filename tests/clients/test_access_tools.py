"""Kafka's tools manage ACLs, SCRAM users and quotas, which then apply to clients. Each principal is named after its topic."""

import csv
import re
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, AdminClient, ResourcePatternType, ResourceType

from clients import CLIENTS
from credentials import SCRAM_MECHANISMS, Credentials
from drivers.confluent import Confluent
from group import Group
from nodes import Nodes
from rows import sample
from scripts import Scripts, admin_properties

CLIENT = CLIENTS["franz-go"]
Tool = Callable[[str], str]


@pytest.fixture
def connection(secured: Nodes, tmp_path: Path) -> str:
    (tmp_path / "admin.properties").write_text(admin_properties(secured))
    return f"--bootstrap-server {secured.bootstrap} --command-config {tmp_path}/admin.properties"


@pytest.fixture
def tool(scripts: Scripts, connection: str) -> Tool:
    return lambda command: scripts.run(f"{command} {connection}")


def add_user(
    nodes: Nodes, tool: Tool, name: str, mechanism: str = SCRAM_MECHANISMS[1], password: str = "secret"
) -> Credentials:
    tool(f"kafka-configs --alter --user {name} --add-config {mechanism}=[iterations=8192,password={password}]")
    return Credentials(nodes.variables["FLOTILLA_CAFILE"], mechanism=mechanism, token=password, user=name)


def operations(tool: Tool, principal: str) -> list[str]:
    return sorted(re.findall(r"operation=(\w+)", tool(f"kafka-acls --list --principal User:{principal}")))


def test_producer_and_consumer_acls_allow_an_application(secured: Nodes, tool: Tool, tmp_path: Path) -> None:
    with closing(Group(secured, CLIENT, tmp_path)) as group:
        topic, allow = group.topic, f"--allow-principal User:{group.topic} --topic {group.topic}"
        group.client = CLIENT.using(add_user(secured, tool, topic))
        tool(f"kafka-acls --add {allow} --producer --idempotent")
        assert operations(tool, topic) == ["CREATE", "DESCRIBE", "IDEMPOTENT_WRITE", "WRITE"]
        tool(f"kafka-acls --add {allow} --consumer --group '{group.name}'")
        assert operations(tool, topic) == ["CREATE", "DESCRIBE", "IDEMPOTENT_WRITE", "READ", "READ", "WRITE"]
        assert f"topic:{topic}" in secured.cli(f"access list --principal {topic}")
        with group.producing():
            group.join(1)
            group.progress()
        group.check()

    tool(f"kafka-acls --remove --force {allow} --producer --idempotent")
    assert operations(tool, topic) == ["READ", "READ"]
    group.client.expect_error("AUTHORIZATION_FAILED", secured.bootstrap, topic, "produce", "none", stdin=f"{sample(1)[0]}\n")


@pytest.mark.parametrize(
    "options",
    [
        "--deny-principal User:{0} --deny-host 127.0.0.9 --topic {0}",
        "--allow-principal User:{0} --allow-host 127.0.0.9 --topic {0}",
        "--allow-principal User:{0} --topic {0}*",
        "--allow-principal Group:{0} --topic {0}",
        "--allow-principal User:{0}-allowed --deny-principal User:{0} --deny-host 127.0.0.9 --topic {0}",
    ],
)
def test_an_inexpressible_acl_is_refused(secured: Nodes, scripts: Scripts, connection: str, options: str) -> None:
    topic, before = secured.create_topic(), secured.cli("access list -o csv")
    status, output = scripts.attempt(f"kafka-acls --add --operation Read {options.format(topic)} {connection}")
    assert status != 0 and "InvalidRequestException" in output, output
    assert secured.cli("access list -o csv") == before


def test_a_refused_deny_entry_rejects_the_allow_entries_of_its_request(secured: Nodes) -> None:
    topic, variables = secured.create_topic(), secured.variables
    credentials = Credentials(variables["FLOTILLA_CAFILE"], mechanism="PLAIN", token=variables["FLOTILLA_TOKEN"])
    admin = AdminClient(Confluent(secured.bootstrap, topic, credentials).config({}))
    entries = [
        AclBinding(ResourceType.TOPIC, name, pattern, f"User:{topic}", host, AclOperation.READ, permission)
        for name, pattern, host, permission in (
            (topic[:4], ResourcePatternType.PREFIXED, "*", AclPermissionType.ALLOW),
            (topic, ResourcePatternType.LITERAL, "127.0.0.9", AclPermissionType.DENY),
        )
    ]
    for creation in admin.create_acls(entries).values():
        with pytest.raises(KafkaException, match="INVALID_REQUEST"):
            creation.result()
    assert topic not in secured.cli("access list -o csv")


@pytest.mark.parametrize("mechanism", SCRAM_MECHANISMS)
def test_a_credential_is_added_replaced_and_deleted(secured: Nodes, tool: Tool, mechanism: str) -> None:
    topic = secured.create_topic()
    secured.cli(f"access grant {topic} describe topic:{topic}")

    def is_rejected(credentials: Credentials) -> None:
        CLIENT.using(credentials).expect_error("SASL_AUTHENTICATION_FAILED", secured.bootstrap, topic, "offset", -1)

    old, new = (add_user(secured, tool, topic, mechanism, password) for password in ("old", "new"))
    assert f"'{topic}' are {mechanism}=iterations=8192\n" in tool(f"kafka-configs --describe --user {topic}")
    assert topic in secured.cli("access password list")
    assert CLIENT.using(new).run(secured.bootstrap, topic, "offset", -1) == ["0"]
    is_rejected(old)
    is_rejected(replace(new, mechanism=next(other for other in SCRAM_MECHANISMS if other != mechanism)))
    tool(f"kafka-configs --alter --user {topic} --delete-config {mechanism}")
    is_rejected(new)


def test_quotas_are_changed_one_rate_at_a_time(secured: Nodes, tool: Tool) -> None:
    user = secured.create_topic()

    def rates() -> list[str]:
        return sorted(re.findall(r"\w+_rate=[\d.]+", tool(f"kafka-configs --describe --user {user}")))

    tool(f"kafka-configs --alter --user {user} --add-config producer_byte_rate=1024")
    tool(f"kafka-configs --alter --user {user} --add-config consumer_byte_rate=2048")
    assert rates() == ["consumer_byte_rate=2048.0", "producer_byte_rate=1024.0"]
    assert any(user in row for row in csv.reader(secured.cli("quota list -o csv").splitlines()))
    tool(f"kafka-configs --alter --user {user} --delete-config producer_byte_rate")
    assert rates() == ["consumer_byte_rate=2048.0"]
    secured.cli(f"quota set {user} --produce 4KiB")
    assert rates() == ["consumer_byte_rate=2048.0", "producer_byte_rate=4096.0"]


@pytest.mark.parametrize(
    "command",
    [
        "kafka-acls --list",
        "kafka-acls --add --allow-principal User:{0} --operation All --cluster",
        "kafka-configs --alter --user other --add-config SCRAM-SHA-256=[password=secret]",
        "kafka-configs --alter --user {0} --add-config producer_byte_rate=1024",
    ],
)
def test_other_users_cannot_manage_access(secured: Nodes, scripts: Scripts, tmp_path: Path, command: str) -> None:
    user = secured.create_topic()
    (tmp_path / "user.properties").write_text(admin_properties(secured, user, secured.cli(f"token create {user}").strip()))
    connection = f"--bootstrap-server {secured.bootstrap} --command-config {tmp_path}/user.properties"
    status, output = scripts.attempt(f"{command.format(user)} {connection}")
    assert status != 0 and "ClusterAuthorizationException" in output, output
