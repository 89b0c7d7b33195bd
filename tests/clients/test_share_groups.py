"""Share consumers of each library under faults, and Kafka's script for share groups."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import ShareConsumer

from clients import SHARE_CLIENTS, grpc_worker
from faults import NODES, kill_node
from nodes import Nodes, SingleNode
from scripts import Scripts
from share_group import ShareGroup
from waiting import waiting_for
from wire import MIB, wait


@pytest.mark.timeout(900)
@pytest.mark.parametrize("client", SHARE_CLIENTS)
def test_history_with_a_grpc_worker(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(ShareGroup(nodes, tmp_path, "--fair-by key")) as group:
        with group.producing():
            for name, driver in enumerate((SHARE_CLIENTS[client], SHARE_CLIENTS[client], grpc_worker(nodes))):
                group.join(name, driver)
            group.progress()
            # This includes the coordinator and the leader of each partition.
            for node in NODES:
                with kill_node(nodes, node):
                    group.progress()
            group.kill(0)
            group.progress()
        group.check()


@pytest.mark.parametrize("client", SHARE_CLIENTS)
def test_a_restart_that_keeps_the_leader(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(ShareGroup(nodes, tmp_path, topic_options="--replication-factor 1")) as group:
        group.join(0, SHARE_CLIENTS[client])
        with group.producing():
            group.progress()
        for node in NODES:
            nodes.control("kill", node)
            nodes.start()
        with group.producing():
            group.progress()
        group.check()


@pytest.mark.parametrize("client", SHARE_CLIENTS)
def test_order_by_key(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(ShareGroup(nodes, tmp_path, "--order key --backoff-initial 10ms", "--partitioner any")) as group:
        with group.producing():
            group.join(0, SHARE_CLIENTS[client])
            for _ in range(5):
                group.progress()
        group.check()
        for key in range(7):
            places = [one["place"] for one in group.deliveries() if one["place"][1] % 7 == key]
            assert sorted(places) == sorted(places, key=lambda place: place[0])


@pytest.mark.parametrize("client", SHARE_CLIENTS)
def test_more_partitions_than_a_native_fetch_allows(tmp_path: Path, client: str) -> None:
    with SingleNode(tmp_path, 1024 * MIB).running() as node, closing(ShareGroup(node, tmp_path, partitions=1100)) as group:
        group.write(group.partitions)
        group.join(0, SHARE_CLIENTS[client])
        group.receive_all()
        group.check()


def test_closing_after_a_leader_change_releases_the_records(nodes: Nodes, tmp_path: Path) -> None:
    # The leases outlast the test.
    with closing(ShareGroup(nodes, tmp_path, "--lease-duration 12h", partitions=1)) as group:
        group.write(10)
        config = {"bootstrap.servers": nodes.bootstrap, "group.id": group.name, "share.acknowledgement.mode": "explicit"}
        with ShareConsumer(config) as consumer:
            consumer.subscribe([group.topic])
            with waiting_for(lambda: "the first consumer's records"):
                wait(lambda: any(message.error() is None for message in consumer.poll(0.5)))
            successor = int(nodes.leader(group.topic)) % nodes.count + 1
            nodes.cli(f"cluster transfer-leader {group.topic} 0 --to {successor}")
        group.join(0, SHARE_CLIENTS["confluent-kafka"])
        group.receive_all()


def test_the_script_lists_describes_resets_and_deletes(nodes: Nodes, tmp_path: Path, scripts: Scripts) -> None:
    with closing(ShareGroup(nodes, tmp_path)) as group:

        def run(options: str) -> str:
            return scripts.run(f"kafka-share-groups --bootstrap-server {nodes.bootstrap} {options}")

        with group.producing():
            group.join(0, SHARE_CLIENTS["java"])
            group.progress()
            assert group.name in run("--list")
            assert "Stable" in run(f"--describe --group {group.name} --state")
            # A coordinator that has just moved lists a member after its next heartbeat.
            group.wait(lambda: f"{group.topic}:0,1" in run(f"--describe --group {group.name} --members"))
        group.check()
        run(f"--reset-offsets --group {group.name} --topic {group.topic} --to-earliest --execute")
        rows = [line.split() for line in run(f"--describe --group {group.name}").splitlines() if group.topic in line]
        assert [row[-2:] for row in rows] == [["0", str(len(group.sent) // 2)]] * 2
        alter = f"--alter --group {group.name} --add-config share.delivery.count.limit=3"
        scripts.run(f"kafka-configs --bootstrap-server {nodes.bootstrap} {alter}")
        assert json.loads(nodes.cli(f"queue describe -g {group.name} -o json"))["max_deliveries"] == 3
        run(f"--delete --group {group.name}")
        assert group.name not in run("--list")
