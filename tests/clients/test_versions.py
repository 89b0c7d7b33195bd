"""franz-go's codec sends every version that ApiVersions advertises."""

from collections import defaultdict

from clients import INSTALLED, Client
from nodes import Nodes
from rows import sample

UNKNOWN_SERVER_ERROR, UNSUPPORTED_VERSION = "-1", "35"
# The generated requests of these APIs are valid. The others may be rejected.
VALID = {
    "Produce",
    "Fetch",
    "ListOffsets",
    "Metadata",
    "FindCoordinator",
    "ApiVersions",
    "InitProducerID",
    "OffsetForLeaderEpoch",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "EndTxn",
    "TxnOffsetCommit",
    "DescribeProducers",
    "DescribeTransactions",
    "ListTransactions",
    "ConsumerGroupHeartbeat",
    "ConsumerGroupDescribe",
}


def test_every_advertised_version_is_served(nodes: Nodes) -> None:
    topic = nodes.create_topic()
    nodes.write(topic, sample(10))
    responses = defaultdict(list)
    for api, version, *codes in map(str.split, Client([f"{INSTALLED}/versions"]).run(nodes.bootstrap, topic)):
        assert not {UNKNOWN_SERVER_ERROR, UNSUPPORTED_VERSION} & set(codes), (api, version)
        responses[api, version].append(codes)
    assert {api for api, _ in responses} >= VALID
    for (api, version), codes_by_node in responses.items():
        assert api not in VALID or [] in codes_by_node, (api, version)
