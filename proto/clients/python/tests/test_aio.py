"""The asyncio API mirrors the blocking one, and cancellation loses nothing."""

import asyncio
import inspect
from collections.abc import Awaitable
from typing import Any

import pytest
from programs import wait_for
from proxy import Proxy
from scratch import Scratch

import flotilla_client as fc
from flotilla_client import aio


async def cancel(call: Awaitable[object]) -> None:
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(call, 0.05)


def test_both_apis_have_the_same_methods_and_parameters() -> None:
    def parameters(method: Any) -> list[inspect.Parameter]:
        return list(inspect.signature(method).parameters.values())

    def surface(kind: type) -> dict[str, object]:
        return {
            name: [(one.name, one.kind, one.default) for one in parameters(method) if one.name != "self"]
            for name, method in inspect.getmembers(kind)
            if not name.startswith("_")
        }

    for name in aio.__all__:
        assert surface(getattr(aio, name)) == surface(getattr(fc, name))


def test_a_full_buffer_blocks_and_a_cancelled_send_buffers_nothing(proxy: Proxy, topic: Scratch) -> None:
    async def main() -> None:
        async with aio.connect() as client, client.producer(buffer_bytes=1024) as producer:
            await (await producer.send(topic.name, "first"))
            with proxy.paused():
                delivery = await producer.send(topic.name, bytes(1024))
                for call in (producer.send(topic.name, "cancelled"), delivery.result(), producer.flush(), client.list_topics()):
                    await cancel(call)
            assert (await delivery).offset == 1

    asyncio.run(main())
    assert topic.values() == [b"first", bytes(1024)]


def test_a_cancelled_close_fails_the_remaining_records(proxy: Proxy, topic: Scratch) -> None:
    async def main() -> None:
        async with aio.connect() as client:
            producer = client.producer()
            await (await producer.send(topic.name, "first"))
            with proxy.paused():
                delivery = await producer.send(topic.name, "in flight")
                await cancel(producer.close())
                with pytest.raises(fc.ClosedError) as raised:
                    await delivery
            assert raised.value.outcome_unknown

    asyncio.run(main())


def test_a_cancelled_wait_consumes_nothing(queue: Scratch) -> None:
    async def main() -> None:
        async with aio.connect() as client:
            reader, consumer = await client.reader(queue.name), await client.consumer(queue.name, group=queue.group)
            receiver = await client.receiver(queue.name)
            for call in (reader.poll, consumer.poll, receiver.receive, reader.__anext__, consumer.__anext__):
                await cancel(call())
            for poll in (reader.poll, consumer.poll, receiver.receive):
                task = asyncio.create_task(poll())
                await asyncio.sleep(0)
                if poll == reader.poll:
                    queue.send("a")  # Blocks the event loop, so the record can arrive before the cancellation.
                task.cancel()
                [result] = await asyncio.gather(task, return_exceptions=True)
                records = await poll() if isinstance(result, asyncio.CancelledError) else result
                assert isinstance(records, list) and [record.value for record in records] == [b"a"]

    asyncio.run(main())


@pytest.mark.parametrize(("shutdown_timeout", "duration", "state"), [(600, 0.05, "finished"), (0, 600, "waiting")])
def test_cancellation_shuts_a_worker_down(queue: Scratch, shutdown_timeout: int, duration: float, state: str) -> None:
    async def main() -> None:
        async def handler(job: fc.Job) -> None:
            task.cancel()
            await asyncio.sleep(duration)

        async with aio.connect() as client:
            task = asyncio.create_task(client.work(queue.name, handler=handler, shutdown_timeout=shutdown_timeout))
            with pytest.raises(asyncio.CancelledError):
                await task

    queue.send("a")
    asyncio.run(main())
    assert queue.states() == [state]


def test_a_blocked_event_loop_still_sends_records_and_extends_leases(topic: Scratch) -> None:
    async def main() -> None:
        async def handler(job: fc.Job) -> None:
            delivery, first = await client.producer().send(topic.name, "result"), topic.job().lease_expires
            wait_for(lambda: delivery.done() and topic.job().lease_expires != first)
            assert (topic.job().state, job.lease_lost) == ("running", False)
            worker.stop()

        async with aio.connect() as client:
            worker = client.worker(topic.name, handler=handler)
            await worker.run()

    topic.client.configure_queue_group(topic.name, lease=3)
    topic.send("a")
    asyncio.run(main())
    assert topic.states() == ["finished", "waiting"]


def test_event_loops_in_several_threads_have_their_own_clients(topic: Scratch) -> None:
    async def send() -> list[int]:
        async with aio.connect() as client, client.producer() as producer:
            deliveries = await asyncio.gather(*(producer.send(topic.name, "v") for _ in range(50)))
            return [receipt.offset for receipt in await asyncio.gather(*deliveries)]

    async def main() -> list[list[int]]:
        return await asyncio.gather(*(asyncio.to_thread(asyncio.run, send()) for _ in range(3)))

    assert sorted(offset for offsets in asyncio.run(main()) for offset in offsets) == list(range(150))
