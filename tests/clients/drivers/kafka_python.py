"""The driver of kafka-python."""

from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from itertools import islice
from typing import Any

from kafka import ConsumerRebalanceListener, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from kafka.coordinator.assignors.sticky.sticky_assignor import StickyPartitionAssignor
from kafka.errors import KafkaConnectionError, UnknownBrokerIdError
from kafka.net.sasl.oauth import AbstractTokenProvider

from credentials import Credentials
from drivers import main
from drivers.member import Member
from drivers.security import python_options
from drivers.transactions import Batch, Transactions
from rows import PARTITIONS, Row

ASSIGNORS = (RangePartitionAssignor, RoundRobinPartitionAssignor, StickyPartitionAssignor, CooperativeStickyAssignor)


@dataclass
class KafkaPython:
    bootstrap: str
    topic: str
    credentials: Credentials

    def produce(self, codec: str, rows: Iterable[Row]) -> list[int]:
        options = {"enable_idempotence": True, "compression_type": None if codec == "none" else codec}
        with closing(KafkaProducer(**self._connection(), **options)) as producer:
            sent = [producer.send(self.topic, r.value, r.key, r.headers, r.partition, r.timestamp) for r in rows]
            return [future.get().offset for future in sent]

    def consume(self, offset: int, count: int) -> Iterator[Row]:
        with closing(KafkaConsumer(**self._connection(), isolation_level="read_committed")) as consumer:
            consumer.assign([TopicPartition(self.topic, partition) for partition in range(PARTITIONS)])
            for partition in consumer.assignment():
                consumer.seek(partition, offset)
            for r in islice(consumer, count):
                yield Row(r.partition, r.offset, r.timestamp, r.key, r.value, r.headers)

    def member(self, member: Member) -> None:
        with closing(KafkaConsumer(**self._connection(), **member.options, **member.strategy(*ASSIGNORS))) as consumer:
            consumer.subscribe([self.topic], listener=member.listener(ConsumerRebalanceListener))
            while member.is_running():
                for records in consumer.poll(1000).values():
                    for r in records:
                        member.report("record", r.partition, r.offset, r.value.decode())

    def offset(self, timestamp: int) -> int:
        partition = TopicPartition(self.topic, 0)
        with closing(KafkaConsumer(**self._connection())) as consumer:
            if timestamp >= 0:
                return int(consumer.offsets_for_times({partition: timestamp})[partition].offset)
            query = consumer.end_offsets if timestamp == -1 else consumer.beginning_offsets
            return int(query([partition])[partition])

    def transactions(self, topic: str, transactional_id: str, timeout_ms: int) -> Transactions:
        producer = KafkaProducer(**self._connection(), transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)
        _retry_unsent_requests(producer)
        producer.init_transactions()

        def send(records: list[tuple[int, bytes]]) -> None:
            for future in [producer.send(topic, value, partition=partition) for partition, value in records]:
                future.get()

        return Transactions(
            producer.begin_transaction,
            send,
            producer.send_offsets_to_transaction,
            producer.commit_transaction,
            producer.abort_transaction,
        )

    def batches(self, member: Member) -> Generator[Batch, None, None]:
        options = {**member.options, "enable_auto_commit": False, "isolation_level": "read_committed"}
        with closing(KafkaConsumer(self.topic, **self._connection(), **options)) as consumer:
            while True:
                polled = consumer.poll(1000)
                ends = {partition: OffsetAndMetadata(part[-1].offset + 1, "", -1) for partition, part in polled.items()}
                yield Batch([(r.partition, r.value) for part in polled.values() for r in part], ends, consumer.group_metadata())

    def _connection(self) -> dict[str, Any]:
        provider = type("Provider", (AbstractTokenProvider,), {"token": lambda _: self.credentials.token})
        return {"bootstrap_servers": self.bootstrap, **python_options(self.credentials, provider())}


def _retry_unsent_requests(producer: Any) -> None:
    """Corrects a bug in kafka-python 3.0.13 that no broker can avoid.

    If a coordinator is unreachable, `await_ready` raises an error. The sender retries its request only if the method returns
    false, and otherwise drops it, so the caller blocks forever.
    """
    client = producer._sender._client
    original = client.await_ready

    def await_ready(node: object, timeout_ms: int) -> bool:
        try:
            return bool(original(node, timeout_ms))
        except (KafkaConnectionError, UnknownBrokerIdError):
            return False

    client.await_ready = await_ready


if __name__ == "__main__":
    main(KafkaPython)
