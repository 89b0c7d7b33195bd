"""With each built-in assignor of each library, a classic group survives a canary with `group.protocol=consumer`."""

from contextlib import closing
from pathlib import Path

import pytest

from clients import CONSUMER_PROTOCOL_CLIENTS, JAVA_VERSIONS, READERS
from group import Group
from nodes import Nodes

STANDARD = ("range", "roundrobin", "sticky", "cooperative-sticky")
ASSIGNORS = {
    "confluent-kafka": ("range", "roundrobin", "cooperative-sticky"),
    "kafka-python": STANDARD,
    "aiokafka": ("range", "roundrobin", "sticky"),
    "kafkajs": ("RoundRobinAssigner",),
    "franz-go": STANDARD,
    "sarama": STANDARD,
    "kafka-go": ("range", "roundrobin", "rack-affinity"),
    **{f"java-{version}": STANDARD for version in JAVA_VERSIONS},
}
# kafka-go's subscriptions declare version 1, but lack its list of owned partitions. All other groups are converted.
REFUSED = {("kafka-go", assignor) for assignor in ASSIGNORS["kafka-go"]}
CANARY = CONSUMER_PROTOCOL_CLIENTS["confluent-kafka-kip848"]
# Each of three members gets some.
PARTITIONS = 6


@pytest.mark.parametrize(("library", "assignor"), [(name, assignor) for name in READERS for assignor in ASSIGNORS[name]])
def test_a_canary_joins_and_leaves(nodes: Nodes, tmp_path: Path, library: str, assignor: str) -> None:
    with closing(Group(nodes, READERS[library].with_assignor(assignor), tmp_path, PARTITIONS)) as group:

        def process_with(expected: str) -> None:
            group.process()
            assert group.query("describe")[0]["assignor"] == expected

        group.spawn(group.client, 1, "member", "eager")
        group.join(2)
        process_with(f"kafka:{assignor}")
        if (library, assignor) in REFUSED:
            CANARY.expect_error("group id does not exist", nodes.bootstrap, group.topic, "member", 3, group.name, "eager")
        else:
            group.join(3, client=CANARY)
            process_with("uniform")
            # Member 1 was converted, whereas member 4 joins the converted group.
            group.leave(2)
            group.join(4)
            process_with("uniform")
            group.leave(3)
        group.balance()
        process_with(f"kafka:{assignor}")
        group.check()
        assert len(group.history.events("processed")) == len(group.sent)
