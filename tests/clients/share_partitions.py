"""A share consumer reads 10,000 partitions of one node, which stays within its memory."""

from contextlib import closing
from pathlib import Path

import pytest

from clients import SHARE_CLIENTS
from nodes import SingleNode
from share_group import ShareGroup
from wire import MIB

PARTITIONS = 10_000
# The smallest number of GiB with which a node admits that many replicas.
MEMORY_BYTES = 5 * 1024 * MIB


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("client", ["confluent-kafka", "java"])
def test_a_share_consumer_reads_all_partitions(tmp_path: Path, client: str, capsys: pytest.CaptureFixture[str]) -> None:
    node = SingleNode(tmp_path, MEMORY_BYTES)
    with node.running(), closing(ShareGroup(node, tmp_path, partitions=PARTITIONS)) as group:
        group.write(PARTITIONS)
        before = node.peak_resident_bytes()
        group.join(0, SHARE_CLIENTS[client])
        group.receive_all()
        group.check()
        peak = node.peak_resident_bytes()
    with capsys.disabled():
        print(f"\n{client}: peak {before // MIB} MiB before reading, and {peak // MIB} MiB after", end=" ", flush=True)
    assert peak < MEMORY_BYTES
