"""Commits, acknowledgements and flushes depend on the records that the application has sent."""

import threading
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

import pytest
from apis import Api, done, each_api
from fake import FakeNode, batch, error, wait_for

import flotilla_client as fc

DENIED = {"error": error("PERMISSION_DENIED")}


def join(node: FakeNode, client: fc.Client, interval: float) -> fc.Consumer:
    """Returns a consumer that has received offset 0."""
    node.log[0] = [batch(0, 2)]
    node.assign(0)
    consumer = client.consumer("t", group="g", auto_commit_interval=interval)
    assert next(consumer).offset == 0
    return consumer


@pytest.mark.parametrize("continues", [True, False])
def test_automatic_commits_stop_until_the_application_has_seen_a_failure_and_continued(
    node: FakeNode, client: fc.Client, caplog: pytest.LogCaptureFixture, continues: bool
) -> None:
    consumer, producer = join(node, client, 0.01), client.producer()
    node.script["Produce"].append(DENIED)
    wait_for(producer.send("t", "v").done)
    next(consumer)
    wait_for(lambda: "not committing" in caplog.text)
    with pytest.raises(fc.PermissionDeniedError):
        producer.flush()
    assert node.commits() == []
    if continues:
        consumer.poll(0)
    client.close()
    assert node.commits()[-1:] == ([2] if continues else [])


def test_a_commit_waits_for_sent_records_and_raises_their_failure_once(
    node: FakeNode, client: fc.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("flotilla_client._produce.outcomes.THROTTLED_WAIT", 0.01)
    consumer, producer, held = join(node, client, 3600), client.producer(), node.hold("Produce")
    node.script["Produce"].append(DENIED)
    _, refused = (producer.send_batch("t", ["v"], partition=0) for _ in range(2))
    with ThreadPoolExecutor() as threads:
        committing = threads.submit(consumer.commit)
        wait_for(lambda: any(pending.finished.waiters for pending in client._core.outcomes.pending))
        assert not wait([committing], timeout=0.1).done
        held.set()
        assert isinstance(committing.exception(), fc.PermissionDeniedError)
    assert (refused.done(), node.commits()) == (True, [])
    consumer.commit()
    assert node.commits() == [1]


def test_a_commit_waits_only_briefly_for_a_consumed_topic_that_max_backlog_throttles(node: FakeNode, client: fc.Client) -> None:
    consumer = join(node, client, 3600)
    node.script["Produce"].extend([{"error": error("OVERLOADED", "RETRY", max_backlog="1")}] * 10_000)
    delivery = client.producer().send("t", "v")
    consumer.commit()
    assert (node.commits(), delivery.done()) == ([1], False)
    node.script["Produce"].clear()


def test_a_flush_raises_for_each_record_whose_result_was_not_read(node: FakeNode, client: fc.Client) -> None:
    producer, held = client.producer(), node.hold("Produce")
    node.script["Produce"].append(DENIED)
    producer.send_batch("t", ["in flight"], partition=0)
    read, _ = producer.send("t", "read"), producer.send("t", "ignored")
    held.set()
    for call in (read.result, producer.flush):
        with pytest.raises(fc.PermissionDeniedError):
            call()
    producer.flush()


@each_api
@pytest.mark.parametrize(
    ("script", "reads", "outcome"), [([], False, "ACK"), ([DENIED], False, "RETRY"), ([DENIED], True, "ACK")]
)
def test_a_job_depends_on_the_records_of_its_handler(node: FakeNode, api: Api, script: Any, reads: bool, outcome: str) -> None:
    async def body(client: Any) -> None:
        async def handler(job: fc.Job) -> None:
            delivery = await done(client.producer().send("t", "v"))
            if reads:
                with pytest.raises(fc.PermissionDeniedError):
                    await done(delivery.result())
            worker.stop()

        worker = client.worker("t", group="g", handler=api.callback(handler))
        await api.run_workers([worker])
        assert (node.outcomes(b"a"), len(node.requests["Produce"])) == ([outcome], 1)

    node.script["Produce"] += script
    node.enqueue(b"a")
    api.run(body)


def test_the_flush_of_another_thread_does_not_hide_a_handlers_failure(node: FakeNode, client: fc.Client) -> None:
    producer, flushed = client.producer(), []

    def flush() -> None:
        with pytest.raises(fc.PermissionDeniedError):
            producer.flush()
        flushed.append(True)

    def handler(job: fc.Job) -> None:
        producer.send("t", "v")
        (thread := threading.Thread(target=flush)).start()
        thread.join()
        worker.stop()

    node.script["Produce"].append(DENIED)
    node.enqueue(b"a")
    worker = client.worker("t", group="g", handler=handler)
    worker.run()
    assert (flushed, node.outcomes(b"a")) == ([True], ["RETRY"])


def test_closing_inside_an_interrupted_send_raises_instead_of_hanging(node: FakeNode, client: fc.Client) -> None:
    producer, held = client.producer(), node.hold("Produce")
    producer.send("t", "v")
    with producer._core._lock, pytest.raises(RuntimeError, match="signal handler"):
        client.close()
    held.set()
    client.close()
    assert node.values() == [b"v"]
