"""What is specific to `group.protocol=consumer` (KIP-848). test_groups.py and test_faults.py also run these clients."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from clients import CLIENTS, CONSUMER_PROTOCOL_CLIENTS, JAVA_VERSIONS, grpc_member
from faults import disrupt_nodes
from group import Group
from nodes import Nodes


@pytest.fixture(params=CONSUMER_PROTOCOL_CLIENTS)
def group(nodes: Nodes, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Group]:
    with closing(Group(nodes, CONSUMER_PROTOCOL_CLIENTS[request.param], tmp_path)) as group:
        yield group


def test_partitions_move_between_kafka_and_grpc_members(nodes: Nodes, group: Group) -> None:
    group.join(1)
    for name, client in ((2, grpc_member(nodes)), (3, group.client)):
        group.process()
        group.join(name, client=client)
        group.process()
        group.leave(name - 1)
        group.balance()
    group.process()
    group.check()
    assert len(group.history.events("processed")) == len(group.sent)


@pytest.mark.timeout(900)
def test_a_shared_group_under_faults(nodes: Nodes, group: Group) -> None:
    with group.producing():
        group.join(1)
        group.join(2, client=grpc_member(nodes))
        disrupt_nodes(group, group.coordinator)
        group.kill(2)
        group.progress()
    group.check()


def test_a_static_member_keeps_its_partitions_across_a_restart(nodes: Nodes, group: Group) -> None:
    for name in (1, 2):
        group.join(name, "static")
    group.process()
    group.client.expect_error("unreleased|still.* use", nodes.bootstrap, group.topic, "member", 2, group.name, "static")
    owners, start = group.owners(), len(group.history.events())
    group.leave(2)
    group.join(2, "static")
    group.process()
    assert group.owners() == owners
    assert {event["process"] for event in group.history.events()[start:] if event.get("partitions")} == {2}
    group.check()


def test_a_pattern_includes_new_topics(nodes: Nodes, group: Group) -> None:
    group.join(1, "regex")
    group.process()
    matching = f"{group.topic}-new"
    for topic in (f"not-{group.topic}", matching):
        nodes.cli(f"topic create {topic} --partitions 1")
        nodes.cli(f"produce {topic}", "0\n")
    group.wait(lambda: any((row["topic"], row["committed_offset"]) == (matching, "1") for row in group.query("lag")))
    assert {row["topic"] for row in group.query("lag")} == {group.topic, matching}


@pytest.mark.timeout(900)
@pytest.mark.parametrize("mode", ["eager", "cooperative", "static"])
def test_a_rolling_change_of_the_protocol_and_back(group: Group, mode: str) -> None:
    library = next(name for name, client in CONSUMER_PROTOCOL_CLIENTS.items() if client is group.client)
    classic = CLIENTS[library.removesuffix("-kip848")]
    for name in (1, 2):
        group.join(name, mode, classic)
    for client, assignors in ((group.client, ["uniform", "uniform"]), (classic, ["uniform", "kafka"])):
        for name, assignor in enumerate(assignors, 1):
            group.process()
            group.leave(name)
            group.join(name, mode, client)
            assert group.query("describe")[0]["assignor"].split(":")[0] == assignor
    group.process()
    # Checked first, because Java also reports a loss when it closes during the final rebalance.
    assert not [event for event in group.history.events("released") if event["lost"] and event["partitions"]]
    group.check()
    assert len(group.history.events("processed")) == len(group.sent)


@pytest.mark.timeout(900)
def test_a_group_with_both_protocols_under_faults(group: Group) -> None:
    with group.producing():
        group.join(1, "cooperative", CLIENTS[f"java-{JAVA_VERSIONS[0]}"])
        group.join(2)
        disrupt_nodes(group, group.coordinator)
        group.leave(2)
        group.progress()
    group.check()
