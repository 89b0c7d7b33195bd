"""How transactions end after failures and unknown outcomes."""

from typing import Any

import grpc
import pytest
from apis import Api, done, each_api, entered
from fake import LOST, FakeNode, batch, error, wait_for

import flotilla_client as fc


def endings(node: FakeNode) -> list[tuple[int, bool]]:
    return [(request.transaction.producer_epoch, request.commit) for request in node.requests["EndTransaction"]]


@each_api
def test_each_transaction_has_its_own_epoch(node: FakeNode, api: Api) -> None:
    async def body(client: Any) -> None:
        producer = client.transactional_producer("id")
        async with entered(producer.transaction()):
            with pytest.raises(RuntimeError, match="already open"):
                producer.transaction()
        with pytest.raises(KeyError):
            async with entered(producer.transaction()) as transaction:
                await done((await done(transaction.send("t", "a"))).result())
                raise KeyError
        async with entered(producer.transaction()) as transaction:
            await done(transaction.send_batch("t", ["b"], partition=0))
        with pytest.raises(fc.ClosedError):
            await done(transaction.send("t", "late"))
        await done((await done(producer.transaction().send("t", "unfinished"))).result())

    api.run(body)
    assert endings(node) == [(0, False), (1, True), (2, False)]
    sent = [(one.transactional_id, one.batch.producer_epoch, one.batch.base_sequence) for one in node.requests["Produce"]]
    assert sent == [("id", epoch, 0) for epoch in range(3)]


def test_a_failed_send_fails_the_commit_even_if_it_was_seen(node: FakeNode, client: fc.Client) -> None:
    node.script["Produce"].append({"error": error("TRANSACTION_TIMED_OUT", "REINIT_PRODUCER")})
    node.script["EndTransaction"].append(error("TRANSACTION_TIMED_OUT", "REINIT_PRODUCER"))
    producer = client.transactional_producer("id")
    transaction = producer.transaction()
    with pytest.raises(fc.FlotillaError):
        transaction.send("t", "a").result()
    transaction.send("t", "b")
    with pytest.raises(fc.FlotillaError, match="TRANSACTION_TIMED_OUT"):
        transaction.commit()
    assert (endings(node), node.values(), node.requests["InitProducer"][-1].producer_id) == ([(0, False)], [], 1)
    with producer.transaction() as transaction:
        transaction.send("t", "c")


@pytest.mark.parametrize(
    ("script", "is_unknown", "is_usable"),
    [
        ([error("TRANSACTION_ABORTABLE", "ABORT_TRANSACTION")], False, True),
        ([LOST, error("INVALID_TXN_STATE")], False, True),
        ([error("PRODUCER_FENCED")], False, False),
        ([LOST, error("PRODUCER_FENCED")], True, False),
        ([LOST, grpc.StatusCode.PERMISSION_DENIED], True, False),
    ],
)
def test_a_refused_commit(node: FakeNode, client: fc.Client, script: list[Any], is_unknown: bool, is_usable: bool) -> None:
    node.script["EndTransaction"] += script
    producer = client.transactional_producer("id")
    with pytest.raises(fc.FlotillaError) as raised, producer.transaction() as transaction:
        transaction.send("t", "a")
    assert raised.value.outcome_unknown is is_unknown
    if is_usable:
        producer.transaction()
    else:
        with pytest.raises(type(raised.value)):
            producer.transaction()
    assert endings(node)[-1] == (0, not is_usable)


def test_an_unknown_commit_is_completed_and_the_consumer_follows_the_group(node: FakeNode, client: fc.Client) -> None:
    node.log[0] = [batch(0, 3)]
    node.assign(0)
    producer, consumer = client.transactional_producer("id"), client.consumer("t", group="g", transactional=True)
    consumer.poll(max_records=2)
    node.script["FetchOffsets"] += [
        {"errors": [{"error": error("UNSTABLE_OFFSET_COMMIT", "RETRY")}]},
        {"offsets": [{"committed_offset": 2}]},
    ]
    node.hold("EndTransaction")
    transaction = producer.transaction(consumer)
    with pytest.MonkeyPatch.context() as patch, pytest.raises(fc.UnavailableError) as raised:
        patch.setattr(client._core.transport.settings, "timeout", 1)
        transaction.commit()
    assert raised.value.outcome_unknown
    with pytest.raises(fc.ClosedError):
        transaction.abort()
    producer.transaction().abort()
    assert set(endings(node)) == {(0, True)} and len(endings(node)) > 1
    assert [record.offset for record in consumer.poll()] == [2]


def test_an_abort_rewinds_and_a_lost_partition_fails_the_commit(node: FakeNode, client: fc.Client) -> None:
    node.log[0] = [batch(0, 3)]
    node.assign(0)
    producer, consumer = client.transactional_producer("id"), client.consumer("t", group="g", transactional=True)
    consumer.poll(max_records=1)
    producer.transaction(consumer).commit()
    assert node.requests["AddToTransaction"][0].offsets.offsets[0].committed_offset == 1
    consumer.poll(max_records=1)
    producer.transaction(consumer).abort()
    assert [record.offset for record in consumer.poll()] == [1, 2]
    node.assign()
    wait_for(lambda: not consumer.poll(0) and not consumer.assignment())
    with pytest.raises(fc.FencedError, match="reassigned"):
        producer.transaction(consumer).commit()
    consumer.close()
    assert not node.commits()


def test_a_handler_settles_its_job_in_a_transaction(node: FakeNode, client: fc.Client) -> None:
    def handler(job: fc.Job) -> None:
        with producer.transaction() as transaction:
            transaction.ack(job)
        worker.stop()

    node.enqueue(b"a")
    results = []
    producer = client.transactional_producer("id")
    worker = client.worker("t", group="g", handler=handler, on_settled=lambda _, failure: results.append(failure))
    worker.run()
    assert (node.outcomes(b"a"), endings(node), results) == ([], [(0, True)], [None])


@pytest.mark.parametrize(
    ("response", "outcome"),
    [({"results": [{"error": error("LEASE_EXPIRED")}]}, "RETRY"), (error("PRODUCER_FENCED"), "RELEASE")],
)
def test_a_refused_settlement_fails_the_commit(node: FakeNode, client: fc.Client, response: Any, outcome: str) -> None:
    node.enqueue(b"a")
    node.script["AddToTransaction"].append(response)
    transaction = client.transactional_producer("id").transaction()
    with pytest.raises(fc.FencedError):
        transaction.ack(client.receiver("t", group="g").receive())
    with pytest.raises(fc.FencedError):
        transaction.commit()
    wait_for(lambda: node.outcomes(b"a"))
    assert (node.outcomes(b"a"), endings(node)) == ([outcome], [(0, False)])


def test_the_consumer_must_be_transactional(node: FakeNode, client: fc.Client) -> None:
    with pytest.raises(fc.InvalidArgumentError, match="transactional is False"):
        client.transactional_producer("id").transaction(client.consumer("t", group="g"))
