"""Callbacks, other threads and signal handlers can stop, flush and close."""

import asyncio
import gc
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest
from apis import Api, collect, done, each_api
from programs import wait_for
from proxy import Proxy
from scratch import Scratch
from signals import DELAY_SECONDS, signalled

import flotilla_client as fc


@each_api
@pytest.mark.parametrize("action", ["stop", "close"])
@pytest.mark.parametrize(
    ("name", "count", "concurrency"), [("handler", 1, 3), ("handler", 2, 1), ("on_settled", 1, 1), ("on_settled", 2, 1)]
)
def test_worker_callbacks(topic: Scratch, api: Api, action: str, name: str, count: int, concurrency: int) -> None:
    # Each worker has its own group, so that it gets its share of the jobs.
    groups, results = [f"{topic.name}-{index}" for index in range(count)], Scratch(topic.client, f"{topic.name}-results")
    returned: list[fc.Job] = []

    async def body(client: Any) -> None:
        barrier: Any = (asyncio.Barrier if api.is_async else threading.Barrier)(count * concurrency)

        async def callback(job: fc.Job, *_: object) -> None:
            producer = client.producer()
            for step in (producer.flush, producer.close):
                await done(producer.send(results.name, "v"))
                await done(step())
            await done(client.producer().send(results.name, "v"))
            await done(barrier.wait())
            for worker in workers:
                await done(worker.stop() if action == "stop" else client.close())
            returned.append(job)

        options = {"handler": lambda _: None, name: api.callback(callback), "concurrency": concurrency}
        workers = [client.worker(topic.name, group=group, shutdown_timeout=3600, **options) for group in groups]
        await api.run_workers(workers)

    topic.client.create_topic(results.name, partitions=1)
    topic.send(*"v" * concurrency)
    api.run(body)
    assert [topic.client.queue_depth(topic.name, group=group).depth for group in groups] == [0] * count
    assert (len(returned), len(results.values())) == (count * concurrency, 3 * count * concurrency)


@each_api
@pytest.mark.parametrize(("raised", "state"), [(fc.Reject("bad"), "dead"), (ValueError(), "retrying")])
def test_a_handler_that_has_closed_the_client_selects_the_outcome(
    queue: Scratch, api: Api, raised: Exception, state: str
) -> None:
    async def body(client: Any) -> None:
        async def handler(job: fc.Job) -> None:
            await done(client.close())
            raise raised

        await done(client.work(queue.name, handler=api.callback(handler), shutdown_timeout=3600))

    queue.send("a")
    api.run(body)
    assert queue.states() == [state]


@each_api
@pytest.mark.parametrize("target", ["consumer", "client"])
@pytest.mark.parametrize("cause", ["assignment", "consumer", "client"])
def test_rebalance_callbacks(topic: Scratch, api: Api, target: str, cause: str) -> None:
    events = []

    async def body(client: Any) -> None:
        objects: dict[str, Any] = {}

        async def close(name: str, _: object) -> None:
            if objects:
                events.append(name)
                await done(objects[target].close())

        callbacks = {name: api.callback(partial(close, name)) for name in ("on_assign", "on_revoke", "on_lost")}
        consumer = client.consumer(topic.name, group=topic.group, auto_commit_interval=3600, **callbacks)
        assert len(await done(consumer.poll())) == 2
        await done(consumer.poll(0))
        objects.update(consumer=consumer, client=client)
        if cause in objects:
            await done(objects[cause].close())
            return
        topic.client.update_topic(topic.name, partitions=2)
        with pytest.raises(fc.ClosedError):
            await done(consumer.poll())

    topic.send("a", "b")
    api.run(body)
    assert (events, topic.committed()) == (["on_assign"] * (cause == "assignment") + ["on_revoke"], 2)


@each_api
@pytest.mark.parametrize("target", ["object", "client"])
def test_another_thread_or_task_ends_the_waits(queue: Scratch, api: Api, target: str) -> None:
    async def body(client: Any) -> None:
        readers = [client.reader(queue.name) for _ in range(2)]
        consumers = [client.consumer(queue.name, group=f"{queue.group}-{index}") for index in range(2)]
        receiver = client.receiver(queue.name)
        objects, polls = [*readers, *consumers, receiver], [readers[0].poll, consumers[0].poll, receiver.receive]
        with ThreadPoolExecutor(len(objects)) as threads:
            waits: list[Any]
            if api.is_async:
                await asyncio.gather(*objects)
                calls = [*(poll() for poll in polls), collect(readers[1]), collect(consumers[1])]
                waits = list(map(asyncio.create_task, calls))
                await asyncio.sleep(DELAY_SECONDS)
            else:
                waits = [*map(threads.submit, polls), threads.submit(list, readers[1]), threads.submit(list, consumers[1])]
                threading.Event().wait(DELAY_SECONDS)
            for one in objects if target == "object" else [client]:
                await done(one.close())
            if api.is_async:
                await asyncio.wait(waits)
        assert [type(wait.exception()) for wait in waits[:3]] == [fc.ClosedError] * 3
        assert [wait.result() for wait in waits[3:]] == [[], []]

    api.run(body)


@pytest.mark.parametrize("kind", ["reader", "consumer", "worker"])
def test_a_signal_handler_ends_a_loop_by_closing_the_client(client: fc.Client, queue: Scratch, kind: str) -> None:
    loops: dict[str, Callable[[], Callable[[], object]]] = {
        "reader": lambda: partial(list, client.reader(queue.name)),
        "consumer": lambda: partial(list, client.consumer(queue.name, group=queue.group)),
        "worker": lambda: client.worker(queue.name, handler=print).run,
    }
    loop = loops[kind]()
    with signalled(lambda *_: client.close()):
        assert not loop()
    with pytest.raises(fc.ClosedError):
        client.list_topics()


def test_a_signal_handler_closes_the_client_inside_a_blocked_send(proxy: Proxy, client: fc.Client, topic: Scratch) -> None:
    def close(*_: object) -> None:
        proxy.resume()
        client.close()

    producer = client.producer(buffer_bytes=1024)
    producer.send(topic.name, "first").result()
    with proxy.paused():
        producer.send(topic.name, bytes(1024))
        with pytest.raises(fc.ClosedError), signalled(close):
            producer.send(topic.name, "blocked")
    assert topic.values() == [b"first", bytes(1024)]


@each_api
def test_closing_a_client_closes_its_objects_once(queue: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        producer, reader, receiver = client.producer(), client.reader(queue.name), client.receiver(queue.name)
        await done(producer.send(queue.name, "flushed"))
        for one in (client, client, producer, reader, receiver):
            await done(one.close())
        for call in (partial(producer.send, queue.name, "late"), reader.poll, receiver.receive, client.list_topics):
            with pytest.raises(fc.ClosedError):
                await done(call())

    api.run(body)
    assert queue.values() == [b"flushed"]


def test_a_dropped_client_stores_its_records_and_disconnects(endpoint: str, topic: Scratch) -> None:
    client = fc.connect(endpoint)
    session, producer = client._core, client.producer()
    del client
    gc.collect()
    producer.send(topic.name, "kept open by the producer").result()
    delivery = producer.send(topic.name, "buffered")
    del producer
    gc.collect()
    wait_for(lambda: session.is_disconnected)
    assert delivery.result().topic == topic.name
