"""The history checkers over an idempotent producer and a group of each library, under kills and pauses."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event

import pytest

from clients import CLIENTS
from faults import kill_node, pause_node, paused
from group import Group
from nodes import Nodes
from rows import PARTITIONS


@contextmanager
def producing(group: Group) -> Iterator[None]:
    """Sends records during the block. All of them must be acknowledged."""
    stop = Event()
    with ThreadPoolExecutor() as pool, group.client.start(group.nodes.bootstrap, group.topic, "produce", "none") as producer:

        def feed() -> None:
            while not stop.wait(0.02):
                print(*(group.next_row() for _ in range(PARTITIONS)), sep="\n", file=producer.stdin, flush=True)

        feeding = pool.submit(feed)
        try:
            yield
        finally:
            stop.set()
        feeding.result()
        for row, offset in zip(group.sent, producer.communicate()[0].split(), strict=True):
            group.history.send(row._replace(offset=int(offset)), "ok")


def progress(group: Group) -> None:
    """Waits until the group commits records that are sent from now on."""
    group.catch_up(len(group.sent) // PARTITIONS + 1)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("client", CLIENTS)
def test_history(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(Group(nodes, CLIENTS[client], tmp_path)) as group:
        with producing(group):
            for name in (1, 2):
                group.join(name)
                progress(group)
            for fault in (kill_node, pause_node):
                for select in (group.coordinator, lambda: nodes.leader(group.topic)):
                    node = select()
                    group.history.add("fault", what=f"{fault.__name__} {node}")
                    with fault(nodes, node):
                        progress(group)
            group.history.add("fault", what="pause member 1 beyond its session")
            with paused(group.members[1].pid):
                progress(group)
            group.balance()
            group.history.add("fault", what="kill member 2")
            group.kill(2)
            group.join(3)
            progress(group)
        group.catch_up(len(group.sent) // PARTITIONS)
        group.check()
