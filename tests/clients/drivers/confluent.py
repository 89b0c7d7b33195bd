"""The driver of confluent-kafka."""

import os
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from credentials import Credentials
from drivers import main
from drivers.member import Member
from drivers.security import librdkafka_settings
from drivers.transactions import Batch, Transactions
from rows import PARTITIONS, Row, by_partition

TIMEOUT_SECONDS = 120
BATCH_RECORDS = 500


@dataclass
class Confluent:
    bootstrap: str
    topic: str
    credentials: Credentials = field(default_factory=Credentials)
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
                yield _row(m)

    def scan(self, partitions: int = PARTITIONS) -> list[Row]:
        """Returns the committed rows by partition. The consumer must reach the end of each partition."""
        rows, unfinished = [], set(range(partitions))
        with closing(self._consumer({"enable.partition.eof": True, "fetch.wait.max.ms": 10})) as consumer:
            consumer.assign([TopicPartition(self.topic, partition, OFFSET_BEGINNING) for partition in unfinished])
            while unfinished:
                m: Any = consumer.poll(TIMEOUT_SECONDS)
                assert m is not None, f"did not reach the end of partitions {unfinished}"
                if m.error() and m.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(m.partition())
                else:
                    rows.append(_row(m))
        return by_partition(rows)

    def has_open_transaction(self) -> bool:
        """Whether partition 0 has records beyond its last stable offset."""
        ends = []
        for isolation in ("read_uncommitted", "read_committed"):
            with closing(self._consumer({"isolation.level": isolation})) as consumer:
                ends.append(consumer.get_watermark_offsets(TopicPartition(self.topic, 0), TIMEOUT_SECONDS)[1])
        return ends[0] > ends[1]

    def member(self, member: Member) -> None:
        with closing(self._member(member, {"enable.auto.offset.store": False})) as consumer:
            consumer.subscribe(
                [f"^{self.topic}.*" if member.mode == "regex" else self.topic],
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

    def transactions(self, topic: str, transactional_id: str, timeout_ms: int) -> Transactions:
        producer = Producer(self.config({"transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms}))
        producer.init_transactions()

        def send(records: list[tuple[int, bytes]]) -> None:
            errors: list[object] = []
            for partition, value in records:
                producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
            producer.flush()
            assert not any(errors), errors

        return Transactions(
            producer.begin_transaction,
            send,
            producer.send_offsets_to_transaction,
            producer.commit_transaction,
            producer.abort_transaction,
        )

    def batches(self, member: Member) -> Generator[Batch, None, None]:
        messages: list[Any] = []

        def discard(_: Consumer, revoked: list[TopicPartition]) -> None:
            messages[:] = [m for m in messages if all(m.partition() != entry.partition for entry in revoked)]

        with closing(self._member(member, {"enable.auto.commit": False})) as consumer:
            consumer.subscribe([self.topic], on_revoke=discard)
            while True:
                while len(messages) < BATCH_RECORDS and (message := consumer.poll(0 if messages else 0.1)) is not None:
                    assert message.error() is None, message.error()
                    messages.append(message)
                ends = {m.partition(): TopicPartition(self.topic, m.partition(), m.offset() + 1) for m in messages}
                yield Batch(
                    [(m.partition(), m.value()) for m in messages], [*ends.values()], consumer.consumer_group_metadata()
                )
                messages.clear()

    def _member(self, member: Member, overrides: dict[str, Any]) -> Consumer:
        settings = {name.replace("_", "."): value for name, value in member.options.items()}
        if os.environ.get("DRIVER_GROUP_PROTOCOL") == "consumer":
            settings["group.protocol"] = "consumer"
            del settings["session.timeout.ms"], settings["heartbeat.interval.ms"]
        else:
            settings["partition.assignment.strategy"] = member.assignor or "range"
        return Consumer(self.config(settings | overrides))

    def _consumer(self, overrides: dict[str, Any] | None = None) -> Consumer:
        # The library requires a group id even if the consumer never joins.
        return Consumer(
            self.config({"group.id": "unused", "enable.auto.commit": False, "check.crcs": True, **(overrides or {})})
        )

    def config(self, settings: dict[str, Any]) -> dict[str, Any]:
        return {"bootstrap.servers": self.bootstrap, **librdkafka_settings(self.credentials), **settings, **self.settings}


def _row(m: Any) -> Row:
    assert m.error() is None, m.error()
    return Row(m.partition(), m.offset(), m.timestamp()[1], m.key(), m.value(), m.headers() or [])


if __name__ == "__main__":
    main(Confluent)
