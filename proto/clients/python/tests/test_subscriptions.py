"""Queues that read topics of other names, and waiting for jobs."""

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Any, NoReturn

import pytest
from apis import Api, collect, done, each_api
from scratch import Scratch
from workers import working

import flotilla_client as fc


def reject(job: fc.Job) -> NoReturn:
    raise fc.Reject(f"no {job.data}")


@each_api
def test_the_name_of_a_subscription_is_enough(topic: Scratch, api: Api) -> None:
    name = f"{topic.name}-bill"

    async def body(client: Any) -> None:
        queue, seen = client.queue(name), []
        await done(queue.create(topics=[topic.name], filter='route("paid")'))
        with pytest.raises(fc.InvalidArgumentError, match="filter"):
            await done(queue.send("skipped", routing_key="sent"))
        address = await done(queue.send("card", routing_key="paid"))
        assert (address, await done(queue.depth())) == (f"{topic.name}/0@0", 1)
        assert (await done(client.reschedule_jobs(name, positions=[(0, 0)], delay=0))).rescheduled == 1
        await done(queue.work(reject, until_empty=True))
        assert [job.state for job in await collect(client.list_jobs(name))] == ["dead"]
        assert [letter.address for letter in await done(client.list_dead_letters(name))] == [address]
        assert ((await done(queue.job(address))).last_error, await done(queue.retry(address))) == ("no card", "dead")
        await done(client.work(name, handler=lambda job: seen.append(job.data), until_empty=True))
        assert seen == ["card"]
        cancelled = await done(queue.send("cash", routing_key="paid"))
        assert (await done(client.cancel_jobs(name, positions=[cancelled]))).cancelled == 1
        assert name not in [one.name for one in await done(client.list_topics())]

    api.run(body)


def test_a_name_covers_all_topics_of_a_queue(client: fc.Client, topic: Scratch) -> None:
    name, topics = f"{topic.name}-audit", [topic.name, client.create_topic(f"{topic.name}-more", partitions=1).name]
    queue = client.queue(name)
    queue.create(topics=topics)
    with pytest.raises(fc.InvalidArgumentError, match=topics[1]):
        queue.send("which")
    receipts = [client.producer().send(one, f'"{one}"').result() for one in topics]
    queue.work(reject, until_empty=True)
    assert [job.last_error for job in queue.wait(receipts)] == [f"no {one}" for one in topics]
    assert client.replay_dead_letters(name, letters=client.list_dead_letters(name)) == 2
    with client.receiver(name) as receiver:
        while queue.depth():
            receiver.ack(receiver.receive(0.1))
    assert [queue.job(receipt).state for receipt in receipts] == ["finished"] * 2


def test_a_new_queue_has_a_start(client: fc.Client, topic: Scratch) -> None:
    topic.send("old")
    starts: list[tuple[Any, int]] = [("oldest", 1), ("end", 0), (datetime.now(UTC) - timedelta(hours=1), 1)]
    for index, (start, count) in enumerate(starts):
        queue = client.queue(f"{topic.name}-{index}")
        assert (queue.create(topics=topic.name, start=start).existing_records, queue.depth()) == (count, count)
        assert (queue.create(topics=topic.name, start="end").existing_records, queue.depth()) == (None, count)


@each_api
def test_waiting_returns_the_final_states_or_the_current_ones(queue: Scratch, api: Api) -> None:
    jobs = queue.client.queue(queue.name)
    finished, dead, delayed = jobs.send("good"), jobs.send("bad"), jobs.send("later", delay=3600)

    async def body(client: Any) -> None:
        own = client.queue(queue.name)
        assert await done(own.wait([])) == []
        pending = await done(own.wait((0, 0), 0.05))
        assert (pending.address, pending.state, pending.is_final) == (finished, "waiting", False)
        with working(api, queue, lambda job: job.data == "good" or reject(job)):
            ended = await done(own.wait((dead, finished)))
        assert [(job.state, job.last_error, job.is_final) for job in ended] == [
            ("dead", "no bad", True),
            ("finished", None, True),
        ]
        assert [job.is_final for job in await done(own.wait([finished, delayed], 0))] == [True, False]

    api.run(body)


def test_a_wait_can_be_cancelled(queue: Scratch) -> None:
    async def body(client: fc.aio.Client) -> None:
        address = await client.queue(queue.name).send("job")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.queue(queue.name).wait(address), 0.05)

    Api(is_async=True).run(body)
    assert queue.states() == ["waiting"]
