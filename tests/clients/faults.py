"""Faults of nodes and processes. Each lasts for a block."""

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from nodes import Nodes

# tests/sqs uses this module without the Kafka clients.
if TYPE_CHECKING:
    from group import Group

NODES = ("1", "2", "3")
# Long enough for several sends, and shorter than an election timeout.
STALL_SECONDS = 0.15
# Longer than an election. Kafka clients notice a paused node only after their request timeout.
PAUSE_SECONDS = 5


@contextmanager
def paused(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def kill_node(nodes: Nodes, node: str) -> Iterator[None]:
    """The node's last entries wait in the sockets of its followers, so clients retry requests that have taken effect."""
    try:
        with ExitStack() as followers:
            for other in set(NODES) - {node}:
                followers.enter_context(paused(pid_of(nodes, other)))
            time.sleep(STALL_SECONDS)
            nodes.control("kill", node)
        yield
    finally:
        nodes.start()


def kill_all_nodes(nodes: Nodes) -> None:
    """Kills the nodes at the same time, with unread requests in their sockets."""
    for node in NODES:
        os.kill(pid_of(nodes, node), signal.SIGSTOP)
    time.sleep(STALL_SECONDS)
    for node in NODES:
        nodes.control("kill", node)


@contextmanager
def pause_node(nodes: Nodes, node: str) -> Iterator[None]:
    """The block runs when the node has resumed, and handles the requests that it received as a leader."""
    with paused(pid_of(nodes, node)):
        time.sleep(PAUSE_SECONDS)
    yield
    nodes.start()


def stop_node(nodes: Nodes, node: str) -> None:
    """Stops the node gracefully, and waits until it has exited."""
    pid = pid_of(nodes, node)
    os.kill(pid, signal.SIGTERM)
    while is_running(pid):
        time.sleep(0.05)


def is_running(pid: int) -> bool:
    with suppress(FileNotFoundError, ProcessLookupError):
        return "VmRSS" in Path(f"/proc/{pid}/status").read_text()
    return False


def disrupt_nodes(group: "Group", *selectors: Callable[[], str]) -> None:
    for fault in (kill_node, pause_node):
        for select in selectors:
            node = select()
            group.history.add("fault", what=f"{fault.__name__} {node}")
            with fault(group.nodes, node):
                group.progress()


def pid_of(nodes: Nodes, node: str) -> int:
    return int((nodes.directory / f"state/node-{node}/pid").read_text().split()[0])
