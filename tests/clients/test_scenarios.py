"""Runs each scenario with each client library that has the features for it."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from clients import CLIENTS, Client
from nodes import Nodes
from rows import CODECS, FIRST_TIMESTAMP, PARTITIONS, Row, by_partition, parse, sample


def produce(nodes: Nodes, client: Client, topic: str, rows: list[Row], codec: str = "none") -> None:
    offsets = client.run(nodes.bootstrap, topic, "produce", codec, stdin="".join(f"{row}\n" for row in rows))
    assert offsets == [str(row.offset) for row in rows]


def assert_consumes(nodes: Nodes, client: Client, topic: str, rows: list[Row]) -> None:
    lines = client.run(nodes.bootstrap, topic, "consume", rows[0].offset, len(rows))
    assert by_partition(list(map(parse, lines))) == by_partition(rows)


def round_trip(codec: str, nodes: Nodes, client: Client, topic: str) -> None:
    rows = sample(1000)
    produce(nodes, client, topic, rows, codec)
    assert by_partition(nodes.read(topic, len(rows))) == by_partition(rows)
    if "consume" in client.features:
        assert_consumes(nodes, client, topic, rows)


def read_grpc_records(nodes: Nodes, client: Client, topic: str) -> None:
    rows = sample(300)
    nodes.write(topic, rows[:100], "none")
    nodes.write(topic, rows[100:200], "lz4")
    nodes.write(topic, rows[200:], "zstd")
    assert_consumes(nodes, client, topic, rows)


def start_within_a_batch(nodes: Nodes, client: Client, topic: str) -> None:
    rows = sample(200)
    produce(nodes, client, topic, rows[:100], "gzip")
    nodes.write(topic, rows[100:])
    for start in (34, 134):
        assert_consumes(nodes, client, topic, rows[start:])


def list_offsets(nodes: Nodes, client: Client, topic: str) -> None:
    rows = sample(200)
    # Offset 70 has the highest timestamp, out of order.
    rows[140] = rows[140]._replace(timestamp=FIRST_TIMESTAMP + 5000)
    produce(nodes, client, topic, rows[:100], "gzip")
    nodes.write(topic, rows[100:])
    for timestamp, offset in {-2: 0, -1: 100, FIRST_TIMESTAMP + 165: 17, FIRST_TIMESTAMP + 900: 70}.items():
        assert client.run(nodes.bootstrap, topic, "offset", timestamp) == [str(offset)], timestamp


def produce_through_failover(nodes: Nodes, client: Client, topic: str) -> None:
    rows = sample(6000)
    try:
        with client.start(nodes.bootstrap, topic, "produce", "none") as producer, ThreadPoolExecutor() as pool:
            assert producer.stdin
            print(*rows[:500], sep="\n", file=producer.stdin, flush=True)
            nodes.read(topic, 100)
            killed = pool.submit(nodes.kill_leader, topic)
            for row in rows[500:-500]:
                print(row, file=producer.stdin, flush=True)
                # Pacing keeps requests in flight until the leader is killed.
                if not killed.done():
                    time.sleep(0.001)
            killed.result()
            offsets, _ = producer.communicate("".join(f"{row}\n" for row in rows[-500:]))
    finally:
        nodes.start()
    assert offsets.split() == [str(row.offset) for row in rows]
    assert by_partition(nodes.read(topic, len(rows))) == by_partition(rows)
    assert client.run(nodes.bootstrap, topic, "offset", -1) == [str(len(rows) // PARTITIONS)]


def consume_through_failover(nodes: Nodes, client: Client, topic: str) -> None:
    rows = sample(400)
    nodes.write(topic, rows[:200])
    try:
        with client.start(nodes.bootstrap, topic, "consume", 0, len(rows)) as consumer:
            assert consumer.stdout
            lines = [consumer.stdout.readline() for _ in range(200)]
            nodes.kill_leader(topic)
            nodes.write(topic, rows[200:])
            lines += consumer.stdout
    finally:
        nodes.start()
    assert by_partition(list(map(parse, lines))) == by_partition(rows)


# Each scenario has the features that it requires of a client.
SCENARIOS: dict[str, tuple[Callable[[Nodes, Client, str], None], set[str]]] = {
    **{f"round_trip_{codec}": (partial(round_trip, codec), {codec}) for codec in CODECS},
    "read_grpc_records": (read_grpc_records, {"consume"}),
    "start_within_a_batch": (start_within_a_batch, {"consume", "gzip"}),
    "list_offsets": (list_offsets, {"gzip"}),
    "produce_through_failover": (produce_through_failover, set()),
    "consume_through_failover": (consume_through_failover, {"consume"}),
}
CASES = [(name, client) for name, (_, needs) in SCENARIOS.items() for client in CLIENTS if needs <= CLIENTS[client].features]


@pytest.mark.parametrize(("scenario", "client"), CASES)
def test_scenario(nodes: Nodes, scenario: str, client: str) -> None:
    run, _ = SCENARIOS[scenario]
    run(nodes, CLIENTS[client], nodes.create_topic())
