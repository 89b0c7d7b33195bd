"""The test of scripts/check: confluent-kafka and the gRPC client share a topic."""

from itertools import islice

from drivers.confluent import Confluent
from nodes import Nodes
from rows import CODECS, by_partition, sample


def test_each_api_reads_the_records_of_both(nodes: Nodes) -> None:
    topic, rows = nodes.create_topic(), sample(160)
    rows[0] = rows[0]._replace(headers=[("null", None)])
    unsent = iter(rows)
    for codec in CODECS:
        part = list(islice(unsent, 20))
        # The batches are small, so the idempotent producer has several in flight.
        producer = Confluent(nodes.bootstrap, topic, {"batch.num.messages": 4})
        assert producer.produce(codec, part) == [row.offset for row in part], codec
    for grpc_codec in ("none", "lz4", "zstd"):
        nodes.write(topic, list(islice(unsent, 20)), grpc_codec)

    tls = {"security.protocol": "ssl", "ssl.ca.location": nodes.variables["FLOTILLA_CAFILE"]}
    reader = Confluent(nodes.bootstrap, topic, tls)
    assert by_partition(list(reader.consume(0, len(rows)))) == by_partition(rows)
    assert reader.offset(-1) == 80

    # The gRPC API has no null header values.
    rows[0] = rows[0]._replace(headers=[("null", b"")])
    assert by_partition(nodes.read(topic, len(rows))) == by_partition(rows)
