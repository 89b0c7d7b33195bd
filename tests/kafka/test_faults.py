"""The history checkers over an idempotent producer and a group of each library, under kills and pauses."""

from contextlib import closing
from pathlib import Path

import pytest

from clients import CLIENTS
from faults import kill_node, pause_node, paused
from group import Group
from nodes import Nodes


@pytest.mark.timeout(900)
@pytest.mark.parametrize("client", CLIENTS)
def test_history(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(Group(nodes, CLIENTS[client], tmp_path)) as group:
        with group.producing():
            for name in (1, 2):
                group.join(name)
                group.progress()
            for fault in (kill_node, pause_node):
                for select in (group.coordinator, lambda: nodes.leader(group.topic)):
                    node = select()
                    group.history.add("fault", what=f"{fault.__name__} {node}")
                    with fault(nodes, node):
                        group.progress()
            group.history.add("fault", what="pause member 1 beyond its session")
            with paused(group.members[1].pid):
                group.progress()
            group.balance()
            group.history.add("fault", what="kill member 2")
            group.kill(2)
            group.join(3)
            group.progress()
        group.check()
