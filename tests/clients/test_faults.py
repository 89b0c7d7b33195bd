"""The history checkers over an idempotent producer, a group and a transactional pipeline of each library, under kills and pauses."""

from contextlib import closing
from pathlib import Path

import pytest

from clients import GROUP_CLIENTS
from faults import disrupt_nodes, paused
from group import Group
from nodes import Nodes
from pipeline import Pipeline


@pytest.mark.timeout(900)
@pytest.mark.parametrize("client", GROUP_CLIENTS)
def test_history(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(Group(nodes, GROUP_CLIENTS[client], tmp_path)) as group:
        with group.producing():
            for name in (1, 2):
                group.join(name)
                group.progress()
            disrupt_nodes(group, group.coordinator, lambda: nodes.leader(group.topic))
            group.history.add("fault", what="pause member 1 beyond its session")
            with paused(group.members[1].pid):
                group.progress()
            group.balance()
            group.history.add("fault", what="kill member 2")
            group.kill(2)
            group.join(3)
            group.progress()
        group.check()


@pytest.mark.timeout(900)
@pytest.mark.parametrize("client", GROUP_CLIENTS)
def test_consume_transform_produce(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(Pipeline(nodes, GROUP_CLIENTS[client], tmp_path)) as pipeline:
        with pipeline.producing():
            pipeline.start(1)
            pipeline.progress()
            disrupt_nodes(
                pipeline,
                lambda: nodes.transaction(f"{pipeline.output}-1")["coordinator_node_id"],
                pipeline.coordinator,
                lambda: nodes.leader(pipeline.output),
            )
            if "member-fencing" in pipeline.client.features:
                pipeline.history.add("fault", what="pause member 1 until member 2 has replaced it")
                with paused(pipeline.members[1].pid):
                    pipeline.start(2)
                    pipeline.progress()
                pipeline.progress()
            pipeline.history.add("fault", what="kill member 1")
            pipeline.kill(1)
            pipeline.start(1)
            pipeline.progress()
        pipeline.check()
