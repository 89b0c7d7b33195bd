"""Idle long polls write nothing, and fit into nodes with 1 GiB of memory."""

import json
import re
import resource
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from threading import Event

import pytest

from endpoint import HTTP, WEB, Endpoint, queue_name, wait_until
from faults import NODES, pid_of
from nodes import Nodes

POLLS = 2000
MEMORY_BYTES = 1 << 30
HEADERS = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "AmazonSQS.ReceiveMessage"}
SETTINGS = f"""
    [limits]
    memory_bytes = {MEMORY_BYTES}
    web_connections = 4096
    [broker]
    balance_moves = 0
    [broker.balancer]
    enabled = false
"""


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    nodes = Nodes(tmp_path)
    nodes.settings = SETTINGS
    with nodes.running():
        yield nodes


def test_idle_long_polls_cause_no_commit(nodes: Nodes) -> None:
    """All polls go to one node, which forwards them. Each times out and starts again while the proposals are counted."""
    name, stopped = queue_name(), Event()
    endpoint = Endpoint(f"http://127.0.0.1:{nodes.port + WEB}")
    url = endpoint.create_queue(name, VisibilityTimeout=3600)
    port = nodes.port + WEB + int(nodes.leader(name)) % len(NODES)
    responses, bodies = [0] * POLLS, list[str]()

    def poll(number: int) -> None:
        with closing(HTTPConnection("127.0.0.1", port, timeout=120)) as connection:
            while not stopped.is_set():
                connection.request("POST", "/", json.dumps({"QueueUrl": url, "WaitTimeSeconds": 20}), HEADERS)
                response = connection.getresponse()
                assert response.status == 200, response.read()
                bodies.extend(message["Body"] for message in json.load(response).get("Messages", []))
                responses[number] += 1

    def have_responded(count: int) -> bool:
        for task in tasks:
            if task.done():
                task.result()
        return min(responses) >= count

    with ThreadPoolExecutor(POLLS) as pool, ExitStack() as stack:
        stack.callback(stopped.set)
        tasks = [pool.submit(poll, number) for number in range(POLLS)]
        wait_until(lambda: have_responded(1), lambda: f"the first response to {responses.count(0)} polls")
        before, goal = metric(nodes, "flotilla_raft_proposals_total"), max(responses) + 1
        wait_until(lambda: metric(nodes, "flotilla_queue_waiting") >= POLLS, lambda: "all polls to wait at the same time")
        wait_until(lambda: have_responded(goal), lambda: f"{goal} responses to each poll")
        assert metric(nodes, "flotilla_raft_proposals_total") == before
        endpoint.sqs.send_message(QueueUrl=url, MessageBody="job")
        wait_until(lambda: bodies, lambda: "a poll to receive the message")
    assert have_responded(goal)
    assert bodies == ["job"]
    peaks = [int(Path(f"/proc/{pid_of(nodes, node)}/status").read_text().split("VmHWM:")[1].split()[0]) << 10 for node in NODES]
    print(f"peak memory in MiB: {[peak >> 20 for peak in peaks]}")
    assert max(peaks) < MEMORY_BYTES


def metric(nodes: Nodes, name: str) -> float:
    """The sum over all nodes."""
    values = []
    for index in range(nodes.count):
        with closing(HTTPConnection("127.0.0.1", nodes.port + HTTP + index)) as connection:
            connection.request("GET", "/metrics")
            values += re.findall(rf"(?m)^{name}(?:{{.*}})? (\S+)", connection.getresponse().read().decode())
    assert values, f"no node reports {name}"
    return sum(map(float, values))
