"""Batches of jobs with explicit settlement."""

import asyncio
import pickle
from typing import Any

import pytest
from apis import Api, done, each_api, entered
from fake import FakeNode, LeaseClock, error, wait_for

import flotilla_client as fc
from flotilla_client import aio


@each_api
def test_each_job_gets_its_outcome(node: FakeNode, api: Api) -> None:
    async def body(client: Any) -> None:
        async with entered(client.receiver("t", group="g")) as receiver:
            a, b, c, d, _ = await done(receiver.receive())
            assert pickle.loads(pickle.dumps(a)) == a
            await done(receiver.extend(a, 90))
            await done(receiver.ack([a, a]))
            await done(receiver.retry(b, "later", delay=7))
            await done(receiver.reject([c], "bad"))
            await done(receiver.release(job for job in [d]))
            with pytest.raises(fc.InvalidArgumentError, match="already settled"):
                await done(receiver.ack(a))
            assert await done(receiver.receive(0)) == []

    node.enqueue(*(values := [b"a", b"b", b"c", b"d", b"e"]))
    api.run(body)
    assert [node.outcomes(value) for value in values] == [["EXTEND", "ACK"], ["RETRY"], ["REJECT"], ["RELEASE"], ["RELEASE"]]
    assert [(one.reason, one.delay.seconds) for one in node.requests["Settle"][:4]] == [
        ("", 90),
        ("", 0),
        ("later", 7),
        ("bad", 0),
    ]


def test_a_lost_lease_does_not_affect_the_other_jobs(node: FakeNode, client: fc.Client) -> None:
    node.enqueue(b"a", b"b", b"c")
    node.is_older, node.expired = True, {b"a"}
    receiver = client.receiver("t", group="g")
    a, b, c = receiver.receive()
    node.pushed.put({"lease_lost": {"delivery_ids": [b"a"]}})
    wait_for(lambda: a.lease_lost and not receiver._core._inbox.find(a))
    with pytest.raises(fc.FencedError):
        receiver.ack([a, b])
    assert node.outcomes(b"b") == ["ACK"]
    node.script["Settle"].append(error("LEASE_EXPIRED"))
    with pytest.raises(fc.FencedError):
        receiver.extend(c)


def test_only_an_acknowledgement_is_sent_after_the_lease_is_lost(node: FakeNode, client: fc.Client) -> None:
    node.enqueue(b"a")
    node.expired.add(b"a")
    receiver = client.receiver("t", group="g")
    [job] = receiver.receive()
    node.pushed.put({"lease_lost": {"delivery_ids": [b"a"]}})
    wait_for(lambda: job.lease_lost and not receiver._core._inbox.find(job))
    for refused in (receiver.retry, receiver.extend, client.receiver("t", group="other").ack):
        with pytest.raises(fc.FencedError):
            refused(job)
    receiver.ack(job)
    with pytest.raises(fc.FencedError):
        receiver.ack(job)
    assert node.outcomes(b"a") == ["ACK"]


def test_an_acknowledgement_requires_the_sent_records(node: FakeNode, client: fc.Client) -> None:
    node.enqueue(b"a")
    node.script["Produce"].append({"error": error("PERMISSION_DENIED")})
    receiver = client.receiver("t", group="g")
    jobs = receiver.receive()
    wait_for(client.producer().send("t", "result").done)
    with pytest.raises(fc.PermissionDeniedError):
        receiver.ack(jobs)
    assert not node.outcomes(b"a")


def test_leases_are_confirmed_and_extended(node: FakeNode, client: fc.Client, clock: LeaseClock) -> None:
    node.enqueue(b"expired", confirm_start=True)
    node.enqueue(b"valid", confirm_start=True)
    node.script["Settle"].append(error("LEASE_EXPIRED"))
    node.group = {"custom_policy": {"lease_duration": {"seconds": 600}}}
    assert [job.value for job in client.receiver("t", group="g").receive(max_jobs=1)] == [b"valid"]
    clock.is_late = True
    wait_for(lambda: node.outcomes(b"valid")[:2] == ["EXTEND", "EXTEND"])


def test_receive_can_be_cancelled_and_ends_on_close(node: FakeNode) -> None:
    async def main() -> None:
        async with aio.connect() as client:
            receiver = await client.receiver("t", group="g")
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(receiver.receive(), 0.02)
            waiting = asyncio.create_task(receiver.receive())
            await asyncio.sleep(0)
            await receiver.close()
            with pytest.raises(fc.ClosedError):
                await waiting

    asyncio.run(main())


@pytest.mark.parametrize(("share", "warnings"), [(None, 1), (0, 0), (5, 0)])
def test_a_canary_without_a_share_warns_once(
    node: FakeNode, client: fc.Client, clock: LeaseClock, caplog: pytest.LogCaptureFixture, share: int | None, warnings: int
) -> None:
    node.partitions, node.group = (
        2,
        {"canary": True, "canary_percent": share, "custom_policy": {"lease_duration": {"seconds": 600}}},
    )
    node.enqueue(b"a")
    client.receiver("t", group="g", canary=True).receive()
    clock.is_late = True
    wait_for(lambda: len(node.outcomes(b"a")) >= 2)
    assert caplog.text.count("no canary share") == warnings
