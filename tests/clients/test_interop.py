"""The test of scripts/check: confluent-kafka over SASL_SSL and the gRPC client share a topic and the offsets of a group."""

import csv
from contextlib import closing
from dataclasses import replace
from itertools import islice

from confluent_kafka import Consumer

from credentials import Credentials
from drivers.confluent import TIMEOUT_SECONDS, Confluent
from nodes import Nodes
from rows import CODECS, by_partition, sample


def test_each_api_reads_the_records_of_both(secured: Nodes) -> None:
    plain = Credentials(secured.variables["FLOTILLA_CAFILE"], mechanism="PLAIN", token=secured.variables["FLOTILLA_TOKEN"])
    topic, rows = secured.create_topic(), sample(160)
    rows[0] = rows[0]._replace(headers=[("null", None)])
    unsent = iter(rows)
    for codec in CODECS:
        part = list(islice(unsent, 20))
        # The batches are small, so the idempotent producer has several in flight.
        producer = Confluent(secured.bootstrap, topic, plain, {"batch.num.messages": 4})
        assert producer.produce(codec, part) == [row.offset for row in part], codec
    for grpc_codec in ("none", "lz4", "zstd"):
        secured.write(topic, list(islice(unsent, 20)), grpc_codec)

    reader = Confluent(secured.bootstrap, topic, replace(plain, mechanism="OAUTHBEARER"))
    assert by_partition(list(reader.consume(0, len(rows)))) == by_partition(rows)
    assert reader.offset(-1) == 80

    settings = {"group.id": "eu/billing é", "auto.offset.reset": "earliest"}
    with closing(Consumer(producer.config(settings))) as member:
        member.subscribe([topic])
        assert [message.error() for message in member.consume(len(rows), TIMEOUT_SECONDS)] == [None] * len(rows)
        member.commit(asynchronous=False)
        lags = csv.DictReader(secured.cli("group lag 'eu/billing é' -o csv").splitlines())
        assert [(row["committed_offset"], row["member_id"]) for row in lags] == [("80", member.memberid())] * 2

    # The gRPC API has no null header values.
    rows[0] = rows[0]._replace(headers=[("null", b"")])
    assert by_partition(secured.read(topic, len(rows))) == by_partition(rows)
