"""Ctrl-C interrupts every kind of blocking call, and the client remains usable."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial

import pytest
from proxy import Proxy
from scratch import Scratch
from signals import signalled

import flotilla_client as fc

# The default method is a signal, which a call that ignores Ctrl-C would also ignore.
pytestmark = pytest.mark.timeout(120, method="thread")

Call = Callable[[], object]


def interrupt(calls: dict[str, Call], in_main_thread: bool = True) -> None:
    for name, call in calls.items():
        print(name)
        with pytest.raises(KeyboardInterrupt), signalled(in_main_thread=in_main_thread):
            call()


@pytest.mark.parametrize("in_main_thread", [True, False], ids=["main thread", "other thread"])
def test_a_wait_for_records_or_jobs(client: fc.Client, queue: Scratch, in_main_thread: bool) -> None:
    reader, consumer = client.reader(queue.name), client.consumer(queue.name, group=queue.group)
    receiver = client.receiver(queue.name)
    calls: dict[str, Call] = {
        "Reader.poll": reader.poll,
        "Reader.__next__": partial(next, reader),
        "Consumer.poll": consumer.poll,
        "Consumer.__next__": partial(next, consumer),
        "Receiver.receive": receiver.receive,
        "Client.work": partial(client.work, queue.name, handler=print),
    }
    interrupt(calls, in_main_thread)
    queue.send("v")
    assert [next(reader).value, next(consumer).value, receiver.receive()[0].value] == [b"v"] * 3


def test_a_wait_for_a_job_to_end(client: fc.Client, queue: Scratch) -> None:
    jobs = client.queue(queue.name)
    address = jobs.send("v")
    interrupt({"Queue.wait": partial(jobs.wait, address)})
    assert jobs.job(address).state == "waiting"


def test_a_wait_for_the_node(proxy: Proxy, queue: Scratch) -> None:
    name = queue.name
    queue.send("acknowledged", "extended")
    with fc.connect(timeout=3600) as client:
        reader, consumer, receiver = client.reader(name), client.consumer(name, group=queue.group), client.receiver(name)
        [acknowledged], [extended] = receiver.receive(max_jobs=1), receiver.receive(max_jobs=1)
        consumer.poll()
        transactions = [client.transactional_producer(f"{name}-{index}").transaction() for index in range(2)]
        for transaction in transactions:
            transaction.send(name, "transactional").result()
        producer = client.producer(buffer_bytes=1024)
        producer.send(name, "stored").result()
        with proxy.paused():
            requests: dict[str, Call] = {
                "connect": partial(fc.connect, connect_timeout=3600),
                "Client.describe_topic": partial(client.describe_topic, name),
                "Client.list_jobs": lambda: list(client.list_jobs(name)),
                "Client.reader": partial(client.reader, name, start="latest"),
                "Client.consumer": partial(client.consumer, name, group=f"{name}-other"),
                "Client.receiver": partial(client.receiver, name, group=f"{name}-jobs"),
                "Client.transactional_producer": partial(client.transactional_producer, name),
                "Reader.seek": partial(reader.seek, 0, "latest"),
                "Consumer.commit": consumer.commit,
                "Receiver.ack": partial(receiver.ack, acknowledged),
                "Receiver.extend": partial(receiver.extend, extended),
                "Transaction.commit": transactions[0].commit,
                "Transaction.abort": transactions[1].abort,
                "Queue.send": partial(client.queue(name).send, 1),
                "Producer.send to a new topic": partial(producer.send, "missing", "v"),
            }
            interrupt(requests)
            delivery = producer.send(name, bytes(1024))
            sends: dict[str, Call] = {
                "Delivery.result": delivery.result,
                "Producer.flush": producer.flush,
                "Producer.send with a full buffer": partial(producer.send, name, "interrupted"),
                "Producer.send_batch with a full buffer": partial(producer.send_batch, name, ["interrupted"], partition=0),
            }
            interrupt(sends)
        assert delivery.result().topic == name
    assert b"interrupted" not in queue.values()


@pytest.mark.parametrize("target", ["producer", "client"])
def test_a_close_that_flushes(proxy: Proxy, client: fc.Client, topic: Scratch, target: str) -> None:
    producer = client.producer()
    producer.send(topic.name, "stored").result()
    with proxy.paused():
        delivery = producer.send(topic.name, "pending")
        interrupt({"close": producer.close if target == "producer" else client.close})
    with suppress(fc.ClosedError):
        delivery.result()
    with pytest.raises(fc.ClosedError):
        producer.send(topic.name, "late")
