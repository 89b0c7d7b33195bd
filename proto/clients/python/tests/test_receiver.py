"""Batches of jobs with explicit settlement."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from apis import Api, done, each_api, entered
from programs import wait_for
from scratch import Scratch

import flotilla_client as fc


async def receive(receiver: Any, count: int) -> list[fc.Job]:
    jobs: list[fc.Job] = []
    while len(jobs) < count:
        jobs += await done(receiver.receive())
    return jobs


@each_api
def test_each_job_gets_its_outcome(queue: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        async with entered(client.receiver(queue.name)) as receiver:
            a, b, c, d, _ = await receive(receiver, 5)
            await done(receiver.ack([a, a]))
            await done(receiver.retry(b, "later", delay=timedelta(days=2)))
            await done(receiver.reject([c], "bad"))
            await done(receiver.release((job for job in [d]), delay=3600))
            await done(receiver.ack([]))
            with pytest.raises(fc.InvalidArgumentError, match="already settled"):
                await done(receiver.ack(a))
            assert await done(receiver.receive(0)) == []

    queue.send(*"abcde")
    api.run(body)
    assert queue.states() == ["finished", "retrying", "dead", "delayed", "waiting"]
    retried = queue.job(1)
    assert retried.last_error == "later" and retried.due and retried.due > datetime.now(UTC) + timedelta(days=1)


@each_api
def test_receive_does_not_wait_for_a_full_batch_and_does_not_exceed_it(queue: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        receiver = client.receiver(queue.name)
        queue.send("single")
        assert [job.value for job in await done(receiver.receive(max_jobs=100))] == [b"single"]
        queue.send(*"abc")
        assert [[job.value for job in await done(receiver.receive(max_jobs=1))] for _ in range(3)] == [[b"a"], [b"b"], [b"c"]]

    api.run(body)


@each_api
def test_a_lost_lease_does_not_affect_the_other_jobs(queue: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        receiver = client.receiver(queue.name)
        lost, extended = await receive(receiver, 2)
        queue.revoke(lost.offset)
        wait_for(lambda: lost.lease_lost)
        with pytest.raises(fc.FencedError):
            await done(receiver.extend([lost, extended], timedelta(hours=10)))
        expires = queue.job(extended.offset).lease_expires
        assert expires and expires > datetime.now(UTC) + timedelta(hours=9) and not extended.lease_lost
        with pytest.raises(fc.FencedError):
            await done(receiver.retry([lost, extended]))

    queue.send("lost", "extended")
    api.run(body)
    assert queue.states() == ["delayed", "retrying"]


@each_api
def test_only_an_acknowledgement_succeeds_after_the_lease_has_expired(queue: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        receiver = client.receiver(queue.name, auto_extend=False)
        [job] = await done(receiver.receive())
        wait_for(lambda: job.lease_lost and queue.job().state == "retrying")
        with pytest.raises(fc.FencedError):
            await done(receiver.extend(job))
        await done(receiver.ack(job))

    queue.client.configure_queue_group(queue.name, lease=0.5)
    queue.send("a")
    api.run(body)
    assert queue.states() == ["finished"]


def test_a_lease_is_extended_and_a_cancellation_is_signalled(client: fc.Client, queue: Scratch) -> None:
    client.configure_queue_group(queue.name, lease=3)
    queue.send("a")
    [job] = client.receiver(queue.name).receive()
    first = queue.job().lease_expires
    wait_for(lambda: queue.job().lease_expires != first)
    assert (queue.job().state, job.cancel_requested) == ("running", False)
    client.cancel_jobs(queue.name, positions=[job])
    wait_for(lambda: job.cancel_requested)
    assert not job.lease_lost
