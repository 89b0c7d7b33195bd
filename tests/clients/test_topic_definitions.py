"""The topics of a real product: the definitions in the PyPI package sentry-kafka-schemas."""

from contextlib import closing

import yaml

from clients import INSTALLED
from nodes import Nodes
from wire import OK, Wire, error, wait

DEFINITIONS = INSTALLED / "definitions/sentry_kafka_schemas/topics"


def test_all_definitions_are_accepted_and_reported_back(nodes: Nodes) -> None:
    definitions = {file.stem: yaml.safe_load(file.read_text()) for file in DEFINITIONS.glob("*.yaml")}
    assert len(definitions) == 76
    with closing(Wire(nodes.bootstrap)) as wire:
        rejected = {}
        for topic, definition in definitions.items():
            partitions = definition.get("enforced_partition_count", 1)
            created = wire.create(topic, definition["topic_creation_config"], partitions=partitions, factor=3)
            if error(created) != OK:
                rejected[topic] = created.error_message
        assert not rejected, f"{len(rejected)} were rejected: {rejected}"
        wait(lambda: all(wire.configs(topic) for topic in definitions))
        for topic, definition in definitions.items():
            wanted, found = definition["topic_creation_config"], wire.configs(topic)
            assert {name: found[name].value for name in wanted} == wanted, topic
