"""Commits and acknowledgements depend on the records that the application has sent."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from apis import Api, done, each_api
from programs import wait_for
from scratch import Scratch, send_refused

import flotilla_client as fc


@pytest.mark.parametrize("continues", [True, False])
def test_automatic_commits_stop_until_the_application_has_seen_a_failure_and_continued(
    client: fc.Client, topic: Scratch, caplog: pytest.LogCaptureFixture, continues: bool
) -> None:
    topic.send("a", "b")
    consumer, producer = client.consumer(topic.name, group=topic.group, auto_commit_interval=0.01), client.producer()
    next(consumer)
    wait_for(send_refused(producer, topic.name).done)
    next(consumer)
    wait_for(lambda: "commit" in caplog.text)
    with pytest.raises(fc.OffsetConflictError):
        producer.flush()
    assert topic.committed() == 0
    if continues:
        consumer.poll(0)
    client.close()
    assert topic.committed() == (2 if continues else 0)


@each_api
def test_a_commit_or_acknowledgement_waits_for_sent_records_and_raises_their_failure_once(queue: Scratch, api: Api) -> None:
    async def body(client: Any) -> None:
        consumer, receiver = client.consumer(queue.name, group=queue.group, auto_commit=False), client.receiver(queue.name)
        await done(consumer.poll())
        jobs = await done(receiver.receive())
        for call, is_applied in ((consumer.commit, queue.committed), (lambda: receiver.ack(jobs), is_finished)):
            await done(send_refused(client.producer(), queue.name))
            with pytest.raises(fc.OffsetConflictError):
                await done(call())
            assert not is_applied()
            await done(call())
            assert is_applied()

    def is_finished() -> bool:
        return queue.job().state == "finished"

    queue.send("a")
    api.run(body)


@each_api
@pytest.mark.parametrize(
    ("is_refused", "reads", "state"), [(False, False, "finished"), (True, False, "retrying"), (True, True, "finished")]
)
def test_a_job_depends_on_the_records_of_its_handler(
    queue: Scratch, api: Api, is_refused: bool, reads: bool, state: str
) -> None:
    async def body(client: Any) -> None:
        async def handler(job: fc.Job) -> None:
            worker.stop()
            producer = client.producer()
            delivery = await done(send_refused(producer, job.topic) if is_refused else producer.send(job.topic, "result"))
            if reads:
                with pytest.raises(fc.OffsetConflictError):
                    await done(delivery.result())

        worker = client.worker(queue.name, handler=api.callback(handler))
        await done(worker.run())
        assert (queue.job().state, len(queue.values())) == (state, 1 if is_refused else 2)

    queue.send("a")
    api.run(body)


def test_the_flush_of_another_thread_does_not_hide_a_handlers_failure(client: fc.Client, queue: Scratch) -> None:
    producer, flushed = client.producer(), []

    def handler(job: fc.Job) -> None:
        send_refused(producer, job.topic)
        with ThreadPoolExecutor() as threads:
            flushed.append(type(threads.submit(producer.flush).exception()))
        worker.stop()

    queue.send("a")
    worker = client.worker(queue.name, handler=handler)
    worker.run()
    assert (flushed, queue.states()) == ([fc.OffsetConflictError], ["retrying"])
