"""The asyncio API mirrors the blocking one, and cancellation loses nothing."""

import asyncio
import inspect

import pytest
from fake import FakeNode, LeaseClock, batch, wait_for

import flotilla_client as fc
from flotilla_client import aio


def test_both_apis_have_the_same_methods_and_parameters() -> None:
    def surface(kind: type) -> dict[str, object]:
        return {
            name: [(one.name, one.kind, one.default) for one in inspect.signature(method).parameters.values()]
            for name, method in inspect.getmembers(kind)
            if not name.startswith("_")
        }

    for name in aio.__all__:
        assert surface(getattr(aio, name)) == surface(getattr(fc, name))


def test_a_full_buffer_blocks_and_a_cancelled_send_buffers_nothing(node: FakeNode) -> None:
    async def main() -> None:
        held = node.hold("Produce")
        async with aio.connect() as client, client.producer(buffer_bytes=1024) as producer:
            delivery = await producer.send("t", bytes(1024))
            for waiting in (producer.send("t", "cancelled"), delivery.result(), producer.flush()):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(waiting, 0.02)
            held.set()
            assert (await delivery).offset == 0

    asyncio.run(main())
    assert node.values() == [bytes(1024)]


def test_a_cancelled_close_fails_the_remaining_records(node: FakeNode) -> None:
    async def main() -> None:
        node.hold("Produce")
        async with aio.connect() as client:
            producer = client.producer()
            deliveries = [await producer.send_batch("t", ["v"], partition=0) for _ in range(2)]
            wait_for(lambda: node.requests["Produce"])
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(producer.close(), 0.02)
            for delivery, was_sent in zip(deliveries, (True, False), strict=True):
                with pytest.raises(fc.ClosedError) as raised:
                    await delivery
                assert raised.value.outcome_unknown is was_sent

    asyncio.run(main())


def test_a_cancelled_poll_consumes_nothing(node: FakeNode) -> None:
    async def main() -> None:
        node.assign(0)
        async with aio.connect() as client, client.consumer("t", group="g") as consumer:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(consumer.poll(), 0.02)
            node.log[0] = [batch(0, 2)]
            assert len(await asyncio.create_task(consumer.poll())) == 2
            await consumer.commit()

    asyncio.run(main())
    assert node.commits() == [2]


@pytest.mark.parametrize(("shutdown_timeout", "duration", "outcome"), [(600, 0.05, "ACK"), (0, 600, "RELEASE")])
def test_cancellation_shuts_a_worker_down(
    node: FakeNode, clock: LeaseClock, shutdown_timeout: int, duration: float, outcome: str
) -> None:
    async def main() -> None:
        async def handler(job: fc.Job) -> None:
            clock.is_late = True
            wait_for(lambda: "EXTEND" in node.outcomes(b"a"))  # Blocks the event loop.
            task.cancel()
            await asyncio.sleep(duration)

        node.enqueue(b"a")
        async with aio.connect() as client:
            task = asyncio.create_task(client.work("t", group="g", handler=handler, shutdown_timeout=shutdown_timeout))
            with pytest.raises(asyncio.CancelledError):
                await task

    asyncio.run(main())
    assert node.outcomes(b"a")[-1] == outcome


@pytest.mark.parametrize("concurrency", [1, 2, 3, 100])
@pytest.mark.usefixtures("each_node", "prefetching")
def test_a_blocked_event_loop_requests_no_jobs_until_it_continues(node: FakeNode, clock: LeaseClock, concurrency: int) -> None:
    def await_extensions() -> None:
        count = len(node.outcomes(b"blocking"))
        wait_for(lambda: len(node.outcomes(b"blocking")) > count + 2)

    async def main() -> None:
        async def handler(job: fc.Job) -> None:
            if job.value == b"later":
                worker.stop()
                return
            clock.is_late = True
            await_extensions()
            node.enqueue(b"later")
            node.pushed.put(None)  # A new stream would get new credit.
            await_extensions()
            clock.is_late = False
            if not node.jobs:
                worker.stop()
            while concurrency > 1 and not node.outcomes(b"later"):  # A free handler must resume by itself.
                await asyncio.sleep(0.005)

        node.enqueue(b"blocking", b"waiting")
        async with aio.connect() as client:
            worker = client.worker("t", group="g", handler=handler, concurrency=concurrency)
            await worker.run()

    asyncio.run(main())
    assert (node.outcomes(b"waiting"), node.outcomes(b"later")) == (["UNPROCESSED"], ["ACK"])


def test_a_topic_that_waits_leaves_room_for_another(node: FakeNode) -> None:
    async def main() -> None:
        node.topics.append("other")
        held = node.hold("Produce")
        async with aio.connect() as client, client.producer(buffer_bytes=8192) as producer:
            await producer.send("t", bytes(7200))
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(producer.send("t", "waits"), 0.02)
            delivery = await producer.send("other", "fits")
            held.set()
            assert (await delivery).topic == "other"

    asyncio.run(main())
