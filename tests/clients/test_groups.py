"""Runs each group scenario with each client library that has the features for it, and checks the history."""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from clients import GROUP_CLIENTS
from group import Group
from nodes import Nodes


def grow_and_shrink(group: Group) -> None:
    # The third member gets an empty assignment.
    for name in (1, 2, 3):
        group.join(name)
        group.process()
    assert len(group.query("describe --members")) == 3
    for name in (1, 2):
        group.leave(name)
        group.balance()
        group.process()


def cooperative(group: Group) -> None:
    for name in (1, 2):
        group.join(name, "cooperative")
        group.process()
    moved = group.owners()[2]
    group.leave(2)
    group.balance()
    group.process()
    assert {partition for event in group.history.events("released") for partition in event["partitions"]} == moved


def static_members(group: Group) -> None:
    for name in (1, 2):
        group.join(name, "static")
        group.process()
    before = group.owners(), group.query("describe")[0]["group_epoch"]
    for name in (2, 1):
        group.kill(name)
        group.join(name, "static")
        group.process()
        assert (group.owners(), group.query("describe")[0]["group_epoch"]) == before


def killed_coordinator(group: Group) -> None:
    for name in (1, 2):
        group.join(name)
        group.process()
    group.history.add("fault", what="kill the coordinator")
    try:
        group.nodes.control("kill", group.coordinator())
        group.process()
        group.leave(1)
        group.balance()
        group.process()
    finally:
        group.nodes.start()


SCENARIOS: list[tuple[Callable[[Group], None], set[str]]] = [
    (grow_and_shrink, set()),
    (cooperative, {"cooperative"}),
    (static_members, {"static"}),
    (killed_coordinator, set()),
]
CASES = [
    (scenario, client) for scenario, needs in SCENARIOS for client in GROUP_CLIENTS if needs <= GROUP_CLIENTS[client].features
]


@pytest.mark.parametrize(("scenario", "client"), CASES)
def test_group(nodes: Nodes, tmp_path: Path, scenario: Callable[[Group], None], client: str) -> None:
    with closing(Group(nodes, GROUP_CLIENTS[client], tmp_path)) as group:
        scenario(group)
        group.check()
        # Without a fault, members change only while all records are committed, so none is repeated.
        assert group.history.events("fault") or len(group.history.events("processed")) == len(group.sent)
