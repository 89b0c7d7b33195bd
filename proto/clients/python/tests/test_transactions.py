"""How a transaction ends, with its records, offsets and jobs."""

from functools import partial
from typing import Any

import pytest
from apis import Api, done, each_api, entered
from programs import wait_for
from proxy import Proxy
from scratch import Scratch

import flotilla_client as fc


@each_api
def test_a_block_commits_unless_it_raises(topic: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        producer = client.transactional_producer(topic.name)
        async with entered(producer.transaction()):
            with pytest.raises(RuntimeError, match="already open"):
                producer.transaction()
        with pytest.raises(KeyError):
            async with entered(producer.transaction()) as transaction:
                await done((await done(transaction.send(topic.name, "aborted"))).result())
                raise KeyError
        await done(transaction.abort())
        async with entered(producer.transaction()) as transaction:
            await done(transaction.send_batch(topic.name, ["committed"], partition=0))
        with pytest.raises(fc.ClosedError):
            await done(transaction.send(topic.name, "late"))
        await done((await done(producer.transaction().send(topic.name, "unfinished"))).result())

    api.run(body)
    topic.send("after")
    wait_for(lambda: b"after" in topic.values())
    assert topic.values() == [b"committed", b"after"]


def test_a_failed_send_fails_the_commit_even_if_it_was_seen(client: fc.Client, topic: Scratch) -> None:
    producer = client.transactional_producer(topic.name)
    transaction = producer.transaction()
    transaction.send(topic.name, "aborted").result()
    with pytest.raises(fc.OffsetConflictError):
        transaction.send_batch(topic.name, ["refused"], partition=0, expected_offset=99).result()
    with pytest.raises(fc.FlotillaError) as raised:
        transaction.commit()
    assert not raised.value.outcome_unknown
    with producer.transaction() as transaction:
        transaction.send(topic.name, "committed")
    assert next(client.reader(topic.name)).value == b"committed"


def test_a_commit_with_an_unknown_outcome_can_be_repeated(proxy: Proxy, topic: Scratch) -> None:
    with fc.connect(timeout=1) as client:
        transaction = client.transactional_producer(topic.name).transaction()
        transaction.send(topic.name, "a").result()
        with proxy.paused(), pytest.raises(fc.UnavailableError) as raised:
            transaction.commit()
        assert raised.value.outcome_unknown
        with pytest.raises(fc.ClosedError):
            transaction.abort()
        transaction.commit()
    assert next(topic.client.reader(topic.name)).value == b"a"


@each_api
def test_a_commit_includes_the_returned_records_and_an_abort_rewinds(topic: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        producer = client.transactional_producer(topic.name)
        consumer = client.consumer(topic.name, group=topic.group, transactional=True)
        for ending in ("commit", "abort"):
            await done(consumer.poll(max_records=1))
            await done(getattr(producer.transaction(consumer), ending)())
        assert [record.offset for record in await done(consumer.poll())] == [1, 2]
        with pytest.raises(fc.InvalidArgumentError, match="transactional"):
            producer.transaction(client.consumer(topic.name, group=f"{topic.group}-plain"))
        with pytest.raises(TypeError, match="consumer"):
            producer.transaction(topic.group)

    topic.send(*"abc")
    api.run(body)
    wait_for(topic.committed)
    assert topic.committed() == 1


@each_api
@pytest.mark.parametrize(("ending", "state"), [("commit", "finished"), ("abort", "retrying")])
def test_a_handler_settles_its_job_in_a_transaction(queue: Scratch, api: Api, ending: str, state: str) -> None:
    async def body(client: Any) -> None:
        async def handler(job: fc.Job) -> None:
            transaction = producer.transaction()
            await done(transaction.ack(job))
            await done(getattr(transaction, ending)())
            worker.stop()

        producer = client.transactional_producer(queue.name)
        worker = client.worker(queue.name, handler=api.callback(handler))
        await done(worker.run())

    queue.send("a")
    api.run(body)
    wait_for(lambda: queue.job().state != "running")
    assert queue.states() == [state]


def test_a_refused_settlement_fails_the_commit(client: fc.Client, queue: Scratch) -> None:
    queue.send("a")
    jobs, transaction = client.receiver(queue.name).receive(), client.transactional_producer(queue.name).transaction()
    queue.client.cancel_jobs(queue.name, positions=jobs, revoke_leases=True)
    for call in (partial(transaction.ack, jobs), transaction.commit):
        with pytest.raises(fc.FencedError):
            call()
    assert queue.states() == ["cancelled"]
