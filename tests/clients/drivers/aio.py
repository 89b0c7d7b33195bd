"""The driver of aiokafka."""

import asyncio
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from aiokafka.abc import AbstractTokenProvider
from aiokafka.coordinator.assignors.range import RangePartitionAssignor
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.coordinator.assignors.sticky.sticky_assignor import StickyPartitionAssignor

from credentials import Credentials
from drivers import main
from drivers.member import Member
from drivers.security import python_options
from drivers.transactions import Batch, Transactions
from rows import PARTITIONS, Row

ASSIGNORS = (RangePartitionAssignor, RoundRobinPartitionAssignor, StickyPartitionAssignor)


@dataclass
class AioKafka:
    bootstrap: str
    topic: str
    credentials: Credentials

    def produce(self, codec: str, rows: Iterable[Row]) -> list[int]:
        async def send() -> list[int]:
            options = {"enable_idempotence": True, "compression_type": None if codec == "none" else codec}
            async with AIOKafkaProducer(**self._connection(), **options) as producer:
                sent, unsent = [], iter(rows)
                # Reading stdin must not block the event loop.
                while r := await asyncio.to_thread(lambda: next(unsent, None)):
                    sent.append(await producer.send(self.topic, r.value, r.key, r.partition, r.timestamp, r.headers))
                return [(await future).offset for future in sent]

        return asyncio.run(send())

    def consume(self, offset: int, count: int) -> Iterator[Row]:
        with asyncio.Runner() as runner, self._consumer(runner, offset) as consumer:
            for _ in range(count):
                r = runner.run(consumer.getone())
                yield Row(r.partition, r.offset, r.timestamp, r.key, r.value, list(r.headers))

    def member(self, member: Member) -> None:
        async def run() -> None:
            consumer = AIOKafkaConsumer(**self._connection(), **member.options, **member.strategy(*ASSIGNORS))
            consumer.subscribe([self.topic], listener=member.listener(ConsumerRebalanceListener))
            async with consumer:
                while member.is_running():
                    for records in (await consumer.getmany(timeout_ms=100)).values():
                        for r in records:
                            member.report("record", r.partition, r.offset, r.value.decode())

        asyncio.run(run())

    def offset(self, timestamp: int) -> int:
        partition = TopicPartition(self.topic, 0)
        with asyncio.Runner() as runner, self._consumer(runner, 0) as consumer:
            if timestamp >= 0:
                return int(runner.run(consumer.offsets_for_times({partition: timestamp}))[partition].offset)
            query = consumer.end_offsets if timestamp == -1 else consumer.beginning_offsets
            return int(runner.run(query([partition]))[partition])

    def transactions(self, topic: str, transactional_id: str, timeout_ms: int) -> Transactions:
        async def start() -> Any:
            options = {"transactional_id": transactional_id, "transaction_timeout_ms": timeout_ms}
            producer = AIOKafkaProducer(**self._connection(), **options)
            await producer.start()
            return producer

        async def send(records: list[tuple[int, bytes]]) -> None:
            await asyncio.gather(*[await producer.send(topic, value, partition=partition) for partition, value in records])

        run = asyncio.Runner().run
        producer = run(start())
        return Transactions(
            lambda: run(producer.begin_transaction()),
            lambda records: run(send(records)),
            lambda offsets, group: run(producer.send_offsets_to_transaction(offsets, group)),
            lambda: run(producer.commit_transaction()),
            lambda: run(producer.abort_transaction()),
        )

    def batches(self, member: Member) -> Generator[Batch, None, None]:
        # Without member fencing, a rebalance during a transaction repeats records, so the consumer does not join.
        with asyncio.Runner() as runner, self._consumer(runner, None, **member.options, enable_auto_commit=False) as consumer:
            while True:
                polled = runner.run(consumer.getmany(timeout_ms=100))
                ends = {partition: part[-1].offset + 1 for partition, part in polled.items()}
                yield Batch([(r.partition, r.value) for part in polled.values() for r in part], ends, member.group)

    @contextmanager
    def _consumer(self, runner: asyncio.Runner, offset: int | None, **options: Any) -> Iterator[Any]:
        async def start() -> Any:
            consumer = AIOKafkaConsumer(**self._connection(), isolation_level="read_committed", **options)
            await consumer.start()
            consumer.assign([TopicPartition(self.topic, partition) for partition in range(PARTITIONS)])
            if offset is not None:
                for partition in consumer.assignment():
                    consumer.seek(partition, offset)
            return consumer

        consumer = runner.run(start())
        try:
            yield consumer
        finally:
            # aiokafka leaks this error if it stops during the backoff after a failed fetch.
            with suppress(asyncio.CancelledError):
                runner.run(consumer.stop())

    def _connection(self) -> dict[str, Any]:
        provider = type("Provider", (AbstractTokenProvider,), {"token": lambda _: asyncio.sleep(0, self.credentials.token)})
        return {"bootstrap_servers": self.bootstrap, **python_options(self.credentials, provider())}


if __name__ == "__main__":
    main(AioKafka)
