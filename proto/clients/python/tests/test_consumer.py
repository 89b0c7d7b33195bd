"""What counts as processed, and the callbacks of a rebalance."""

import sys
import time
from contextlib import suppress
from functools import partial
from typing import Any

import pytest
from apis import Api, done, each_api, entered
from programs import wait_for
from scratch import Scratch

import flotilla_client as fc


@pytest.fixture(autouse=True)
def records(topic: Scratch) -> None:
    topic.send(*"abcde")


async def take(consumer: Any) -> int:
    """Returns the offset of the next record of an iteration."""
    record = await anext(consumer) if hasattr(consumer, "__anext__") else next(consumer)
    return int(record.offset)


def recording(api: Api, events: list[tuple[str, list[int]]]) -> dict[str, Any]:
    async def record(name: str, partitions: list[fc.TopicPartition]) -> None:
        events.append((name, sorted(one.partition for one in partitions)))

    return {f"on_{name}": api.callback(partial(record, name)) for name in ("assign", "revoke", "lost")}


@each_api
@pytest.mark.parametrize(("fails", "auto_commit", "committed"), [(False, True, 1), (True, True, 1), (False, False, 0)])
def test_closing_commits_only_processed_records(
    topic: Scratch, api: Api, fails: bool, auto_commit: bool, committed: int
) -> None:
    async def body(client: Any) -> None:
        with suppress(KeyError):
            async with entered(client.consumer(topic.name, group=topic.group, auto_commit=auto_commit)) as consumer:
                assert [await take(consumer), await take(consumer)] == [0, 1]
                if fails:
                    raise KeyError

    api.run(body)
    assert topic.committed() == committed


@each_api
def test_a_commit_covers_the_returned_records_or_the_given_offsets(topic: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        consumer = client.consumer(topic.name, group=topic.group, auto_commit=False)
        assert await take(consumer) == 0
        await done(consumer.commit())
        assert topic.committed() == 1
        assert [record.offset for record in await done(consumer.poll(max_records=2))] == [1, 2]
        await done(consumer.commit())
        assert topic.committed() == 3
        [partition] = consumer.assignment()
        await done(consumer.commit({partition: 2}))
        assert (partition, topic.committed()) == (fc.TopicPartition(topic.name, 0), 2)
        await done(consumer.seek(partition, "earliest"))
        assert await take(consumer) == 0

    api.run(body)


@each_api
def test_periodic_commits_exclude_the_record_in_use(topic: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        consumer = client.consumer(topic.name, group=topic.group, auto_commit_interval=0.01)
        assert [await take(consumer), await take(consumer)] == [0, 1]
        wait_for(topic.committed)
        assert topic.committed() == 1

    api.run(body)


def test_a_commit_in_a_callback_of_close_excludes_the_last_record(client: fc.Client, topic: Scratch) -> None:
    consumer: fc.Consumer = client.consumer(
        topic.name, group=topic.group, auto_commit=False, on_revoke=lambda _: consumer.commit()
    )
    assert [next(consumer).offset, next(consumer).offset] == [0, 1]
    consumer.close()
    assert topic.committed() == 1


def test_closing_after_the_only_poll_warns(client: fc.Client, topic: Scratch, caplog: pytest.LogCaptureFixture) -> None:
    with client.consumer(topic.name, group=topic.group) as consumer:
        assert len(consumer.poll()) == 5
    assert (topic.committed(), "commit()" in caplog.text) == (0, True)


@each_api
def test_a_partition_moves_after_its_revocation_and_commit(topic: Scratch, api: Api) -> None:
    events: list[tuple[str, list[int]]] = []

    async def body(client: Any) -> None:
        consumer, count = client.consumer(topic.name, group=topic.group, auto_commit_interval=3600, **recording(api, events)), 0
        while count < 10:
            count += len(await done(consumer.poll()))
        with topic.client.consumer(topic.name, group=topic.group) as other:
            while not other.assignment():
                assert await done(consumer.poll(0.01)) == other.poll(0) == []
            [moved], [kept] = other.assignment(), consumer.assignment()
            assert topic.client.group_lag(topic.group)[moved] == 0
            await done(consumer.close())
        assert events == [("assign", [0, 1]), ("revoke", [moved.partition]), ("revoke", [kept.partition])]

    topic.client.update_topic(topic.name, partitions=2)
    with topic.client.producer() as producer:
        producer.send_batch(topic.name, list("abcde"), partition=1)
    api.run(body)


@each_api
def test_a_member_that_stops_polling_loses_its_partitions(topic: Scratch, api: Api) -> None:
    events: list[tuple[str, list[int]]] = []

    async def body(client: Any) -> None:
        consumer = client.consumer(
            topic.name, group=topic.group, auto_commit=False, max_poll_interval=1, **recording(api, events)
        )
        assert await take(consumer) == 0
        with topic.client.consumer(topic.name, group=topic.group, auto_commit=False) as other:
            assert next(other).offset == 0
        with pytest.raises(fc.FencedError):
            await done(consumer.commit())
        assert await take(consumer) == 0  # The prefetched records were dropped.
        assert events == [("assign", [0]), ("lost", [0]), ("assign", [0])]

    api.run(body)


@each_api
def test_on_assign_can_seek_and_is_repeated_after_a_failure(topic: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        async def on_assign(added: list[fc.TopicPartition]) -> None:
            await done(consumer.seek(added[0], offsets.pop()))

        offsets = [3, -1]
        consumer = client.consumer(topic.name, group=topic.group, on_assign=api.callback(on_assign))
        with pytest.raises(fc.InvalidArgumentError):
            await done(consumer.poll())
        assert await take(consumer) == 3

    api.run(body)


@pytest.mark.parametrize("kind", ["consumer", "reader"])
@pytest.mark.parametrize("read", [lambda source: source.poll(max_records=2)[0], next], ids=["poll", "next"])
def test_an_interrupted_read_skips_no_record(client: fc.Client, topic: Scratch, kind: str, read: Any) -> None:
    def interrupt(frame: Any, event: str, _function: object) -> None:
        # A signal handler can run after any call, such as one that follows the arrival of the records.
        if event == "c_return" and isinstance(frame.f_locals.get("polled"), list):
            raise KeyboardInterrupt

    with client.consumer(topic.name, group=topic.group) if kind == "consumer" else client.reader(topic.name) as source:
        sys.setprofile(interrupt)
        with pytest.raises(KeyboardInterrupt):
            read(source)
        assert read(source).offset == 0


@pytest.mark.parametrize("kind", ["consumer", "reader"])
def test_a_poll_combines_the_fetches_that_have_arrived(client: fc.Client, topic: Scratch, kind: str) -> None:
    with client.consumer(topic.name, group=topic.group) if kind == "consumer" else client.reader(topic.name) as source:
        offsets = [record.offset for record in source.poll()]

        def combines() -> bool:
            for _ in range(4):
                topic.send("one per fetch")
                time.sleep(0.02)
            polled = [record.offset for record in source.poll(max_records=3)]
            offsets.extend(polled)
            return len(polled) == 3

        wait_for(combines)
        assert offsets == list(range(len(offsets)))
