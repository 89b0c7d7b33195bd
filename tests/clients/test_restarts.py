"""Clients and restart automation during a rolling restart."""

import uuid
from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from clients import JAVA_VERSIONS, java
from faults import NODES, stop_node
from nodes import Nodes
from wire import wait

TIMEOUT_SECONDS = 120


def test_groups_are_listed_and_transactions_commit_while_a_node_is_stopped(nodes: Nodes) -> None:
    topic, group = nodes.create_topic(), uuid.uuid4().hex
    settings = {"bootstrap.servers": nodes.bootstrap}
    with closing(Consumer({**settings, "group.id": group})) as consumer:
        membership = consumer.consumer_group_metadata()
    producer = Producer({**settings, "transactional.id": group})
    producer.init_transactions()
    tool = java(JAVA_VERSIONS[-1], "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand")

    def transact() -> None:
        producer.begin_transaction()
        producer.produce(topic, b"value")
        producer.send_offsets_to_transaction([TopicPartition(topic, 0, 0)], membership, TIMEOUT_SECONDS)
        producer.commit_transaction(TIMEOUT_SECONDS)

    def in_sync() -> set[int]:
        partitions = producer.list_topics(topic, TIMEOUT_SECONDS).topics[topic].partitions
        return {len(partition.isrs) for partition in partitions.values()}

    transact()
    for node in NODES:
        stop_node(nodes, node)
        assert set(map(str, AdminClient({**settings}).list_topics(timeout=TIMEOUT_SECONDS).brokers)) == set(NODES) - {node}
        transact()
        assert group in tool.run("--bootstrap-server", nodes.bootstrap, "--list")
        wait(lambda: in_sync() == {len(NODES) - 1})
        nodes.start()
        wait(lambda: in_sync() == {len(NODES)})
