"""Deliveries, flushes, errors and the partitions of keys."""

import json
import pickle
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from apis import Api, done, each_api
from programs import wait_for
from proxy import Proxy
from scratch import Scratch, send_refused

import flotilla_client as fc


def test_keys_map_to_the_partitions_of_the_shared_vectors() -> None:
    for vector in json.loads((Path(__file__).parents[2] / "partitioner.json").read_text()):
        key, count = bytes.fromhex(vector["key_hex"]), vector["partitions"]
        assert fc.partition_for(key, count) == vector["murmur2"]
        assert fc.partition_for(key, count, partitioner="crc32") == vector["crc32"]


@each_api
def test_a_queue_follows_the_partitioner_of_its_topic(programs: Path, endpoint: str, topic: Scratch, api: Api) -> None:
    keys = [b"%d" % number for number in range(8)]
    expected = [fc.partition_for(key, 3, partitioner="crc32") for key in keys]
    assert expected != [fc.partition_for(key, 3) for key in keys]

    async def body(client: Any) -> None:
        addresses = [await done(client.queue(topic.name).send(1, key=key)) for key in keys]
        assert [topic.client.get_job(topic.name, address).partition for address in addresses] == expected

    topic.client.update_topic(topic.name, partitions=3)
    subprocess.check_call(
        [programs / "flotilla", "--endpoints", endpoint, "topic", "update", topic.name, "--partitioner=crc32"]
    )
    topic.client.configure_queue_group(topic.name, order="key")
    api.run(body)


@each_api
def test_records_survive_a_timed_out_wait(proxy: Proxy, topic: Scratch, api: Api) -> None:
    values = [b"%d" % number for number in range(1000)]

    async def body(client: Any) -> None:
        producer = client.producer()
        await done((await done(producer.send(topic.name, values[0]))).result())
        with proxy.paused():
            deliveries = [await done(producer.send(topic.name, value)) for value in values[1:]]
            for wait in (deliveries[0].result, producer.flush):
                with pytest.raises(TimeoutError):
                    await done(wait(0))
            assert not deliveries[0].done()
        await done(producer.flush())
        assert all(delivery.done() for delivery in deliveries)
        assert [(await done(delivery.result(0))).offset for delivery in deliveries] == list(range(1, 1000))

    api.run(body)
    assert topic.values() == values


def test_threads_share_a_producer_and_keep_their_order(client: fc.Client, topic: Scratch) -> None:
    def send(thread: int) -> None:
        for number in range(250):
            producer.send(topic.name, bytes([thread, number]))

    with client.producer(buffer_bytes=4096) as producer, ThreadPoolExecutor() as threads:
        list(threads.map(send, range(4)))
    values = [value or b"" for value in topic.values()]
    assert sorted(values, key=lambda value: value[0]) == [
        bytes([thread, number]) for thread in range(4) for number in range(250)
    ]


@each_api
def test_a_flush_raises_once_for_a_failure_that_was_not_read(topic: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        producer = client.producer()
        read: Any = await done(send_refused(producer, topic.name))
        with pytest.raises(fc.OffsetConflictError) as raised:
            await done(read.result())
        for error in (raised.value, pickle.loads(pickle.dumps(raised.value))):
            assert (error.reason, error.action, error.metadata["actual_offset"]) == ("OFFSET_CONFLICT", "FAIL", "0")
            assert (error.outcome_unknown, error.retriable, error.retry_after) == (False, False, 0)
        await done(producer.flush())
        for call in (producer.flush, client.close):
            await done(send_refused(producer, topic.name))
            with pytest.raises(fc.OffsetConflictError):
                await done(call())
            await done(call())

    api.run(body)


def test_the_outcome_of_a_record_that_times_out_in_flight_is_unknown(proxy: Proxy, client: fc.Client, topic: Scratch) -> None:
    producer = client.producer(delivery_timeout=1)
    producer.send(topic.name, "first").result()
    with proxy.paused():
        wait_for((delivery := producer.send(topic.name, "v")).done)
    with pytest.raises(fc.UnavailableError) as raised:
        delivery.result()
    assert raised.value.outcome_unknown


def test_a_record_above_the_topics_limit_fails_before_it_is_sent(client: fc.Client, topic: Scratch) -> None:
    with client.producer() as producer:
        with pytest.raises(fc.InvalidArgumentError, match="max_batch_bytes"):
            producer.send(topic.name, bytes(2 << 20))
        producer.send(topic.name, "after")
    assert topic.values() == [b"after"]
