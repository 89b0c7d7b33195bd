"""The driver of confluent-kafka."""

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from credentials import Credentials
from drivers import main
from drivers.member import Member
from drivers.security import librdkafka_settings
from rows import PARTITIONS, Row

TIMEOUT_SECONDS = 120


@dataclass
class Confluent:
    bootstrap: str
    topic: str
    credentials: Credentials
    settings: dict[str, Any] = field(default_factory=dict)

    def produce(self, codec: str, rows: Iterable[Row]) -> list[int]:
        offsets: dict[int, int] = {}

        def delivered(number: int, error: object, message: Any) -> None:
            assert error is None, error
            offsets[number] = message.offset()

        producer = Producer(self.config({"enable.idempotence": True, "compression.type": codec}))
        # Without a connection, librdkafka delays its request for a producer id.
        producer.list_topics(self.topic, TIMEOUT_SECONDS)
        for number, row in enumerate(rows):
            producer.produce(
                self.topic,
                row.value,
                row.key,
                row.partition,
                on_delivery=partial(delivered, number),
                timestamp=row.timestamp,
                headers=list(row.headers),
            )
        assert producer.flush(TIMEOUT_SECONDS) == 0, "timed out"
        return [offsets[number] for number in sorted(offsets)]

    def consume(self, offset: int, count: int) -> Iterator[Row]:
        with closing(self._consumer()) as consumer:
            consumer.assign([TopicPartition(self.topic, partition, offset) for partition in range(PARTITIONS)])
            for _ in range(count):
                m: Any = consumer.poll(TIMEOUT_SECONDS)
                assert m is not None, "timed out"
                assert m.error() is None, m.error()
                yield Row(m.partition(), m.offset(), m.timestamp()[1], m.key(), m.value(), m.headers() or [])

    def member(self, member: Member) -> None:
        settings = {name.replace("_", "."): value for name, value in member.options.items()}
        settings["partition.assignment.strategy"] = "cooperative-sticky" if member.mode == "cooperative" else "range"
        with closing(Consumer(self.config({**settings, "enable.auto.offset.store": False}))) as consumer:
            consumer.subscribe(
                [self.topic],
                on_assign=lambda _, partitions: member.changed("assigned", partitions),
                on_revoke=lambda _, partitions: member.changed("revoked", partitions),
                on_lost=lambda _, partitions: member.changed("lost", partitions),
            )
            while member.is_running():
                m: Any = consumer.poll(0.1)
                if m is not None:
                    assert m.error() is None, m.error()
                    member.report("record", m.partition(), m.offset(), m.value().decode())
                    # This fails if the partition has just been lost.
                    with suppress(KafkaException):
                        consumer.store_offsets(m)

    def offset(self, timestamp: int) -> int:
        with closing(self._consumer()) as consumer:
            return consumer.offsets_for_times([TopicPartition(self.topic, 0, timestamp)], TIMEOUT_SECONDS)[0].offset

    def _consumer(self) -> Consumer:
        # The library requires a group id even if the consumer never joins.
        return Consumer(self.config({"group.id": "unused", "enable.auto.commit": False, "check.crcs": True}))

    def config(self, settings: dict[str, Any]) -> dict[str, Any]:
        return {"bootstrap.servers": self.bootstrap, **librdkafka_settings(self.credentials), **settings, **self.settings}


if __name__ == "__main__":
    main(Confluent)
