"""The short path of a queue, against a real node."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

import handlers
import pytest
from apis import Api, collect, done, each_api
from programs import wait_for

import flotilla_client as fc


@each_api
def test_a_failed_job_is_found_and_retried(client: fc.Client, api: Api) -> None:
    name, value = f"emails-{api.is_async}", {"name": "Zoë", "tags": [1, None]}

    async def body(own: Any) -> None:
        queue, seen = own.queue(name), []
        await done(queue.create(partitions=1, max_deliveries=1))
        address = await done(queue.send(value))
        assert address == f"{name}/0@0"
        await done(queue.work(handlers.read_user, until_empty=True))
        job = await done(queue.job(address))
        [letter] = await done(own.list_dead_letters(name))
        assert (job.address, job.state, job.last_error) == (address, "dead", "KeyError: 'user'")
        assert (letter.address, letter.reason, letter.record.json()) == (address, "KeyError: 'user'", value)
        assert letter.stack == job.stack
        assert job.stack.startswith("tests/handlers.py:") and job.stack.endswith(" in read_user")
        wait_for(lambda: client.queue(name).overview().dead == 1)
        overview = await done(queue.overview())
        assert (overview.state, overview.topics, overview.last_error) == ("failing", [name], "KeyError: 'user'")
        assert name in [one.name for one in await done(own.list_queues())]
        assert await done(queue.retry(letter)) == "dead"
        await done(queue.work(lambda job: seen.append((job.address, job.attempt, job.json())), until_empty=True))
        assert seen == [(address, 1, value)]
        with pytest.raises(fc.InvalidArgumentError):
            await done(queue.retry(address))
        assert sorted((await done(queue.delete())).deleted_topics) == [name, f"{name}.{name}.dlq"]

    api.run(body)


@each_api
def test_pausing_purging_and_deleting_affect_one_group(client: fc.Client, api: Api) -> None:
    name = f"shared-{api.is_async}"

    async def body(own: Any) -> None:
        queue = own.queue(name)
        await done(queue.create(partitions=3, backoff=300))
        client.configure_queue_group(name, group=f"{name}-audit")
        addresses = [await done(queue.send("retrying"))]
        with client.receiver(name) as receiver:
            receiver.retry(receiver.receive())
        addresses += [await done(queue.send("delayed", delay=3600, expire_after=7200))]
        await done(queue.pause())
        addresses += [await done(queue.send("waiting", key="k"))]
        assert [(await done(queue.job(address))).state for address in addresses] == ["retrying", "delayed", "waiting"]
        wait_for(lambda: client.queue(name).overview().depth == 3)
        overview = await done(queue.overview())
        assert (overview.state, overview.paused_until.year) == ("paused", 9999)
        assert (overview.retrying, overview.delayed, overview.waiting) == (1, 1, 1)
        await done(queue.pause(timedelta(hours=1)))
        assert datetime.now(UTC) < (await done(queue.overview())).paused_until < datetime.now(UTC) + timedelta(hours=2)
        await done(queue.resume())
        assert (await done(queue.overview())).paused_until is None
        assert len(await collect(own.list_jobs(name, positions=addresses))) == await done(queue.depth()) == 3
        await done(queue.purge())
        assert (await done(queue.depth()), client.queue_depth(group=f"{name}-audit").depth) == (0, 3)
        assert name in (await done(queue.delete())).kept_topics
        assert client.queue_depth(f"{name}-audit").depth == 3
        for call in (queue.overview, queue.depth, queue.pause, queue.resume, queue.purge, queue.delete):
            with pytest.raises(fc.NotFoundError):
                await done(call())
        assert await done(queue.delete(missing_ok=True)) == fc.QueueDeletion(deleted_topics=[], kept_topics={})

    api.run(body)


@each_api
def test_a_change_that_removes_jobs_needs_a_confirmation(client: fc.Client, api: Api) -> None:
    name = f"confirmed-{api.is_async}"

    async def body(own: Any) -> None:
        queue = own.queue(name)
        await done(queue.create(partitions=1))
        for route in "abb":
            await done(queue.send(route, routing_key=route))
        narrow = partial(own.configure_queue_group, name, filter='route("a")')
        for call in (narrow, partial(own.delete_topic, name)):
            with pytest.raises(fc.InvalidArgumentError, match=r"jobs.*confirm=True"):
                await done(call())
        [effect] = (await done(narrow(dry_run=True))).effects
        assert (effect.kind, effect.name, effect.needs_confirmation) == ("jobs", name, True)
        assert effect.count == (2 if effect.exact else 3)
        assert (client.describe_queue_group(name).filter, await done(queue.depth())) == (None, 3)
        assert (await done(narrow(confirm=[effect]))).effects == [effect]
        assert client.describe_queue_group(name).filter == 'route("a")'
        await done(own.delete_topic(name, confirm=True))
        assert name not in [topic.name for topic in client.list_topics()]

    api.run(body)


def test_a_queue_adopts_a_workers_group_but_not_its_topic(client: fc.Client, caplog: pytest.LogCaptureFixture) -> None:
    client.create_topic("adopted", partitions=1)
    queue = client.queue("adopted")
    queue.work(print, until_empty=True)
    queue.create(max_deliveries=2, partitions=2)
    assert client.describe_queue_group("adopted").max_deliveries == 2
    assert "topic adopted already exists and was not changed: partitions is 1" in caplog.text
    subscription = client.configure_queue_group("adopted", group="subscription", order="key")
    caplog.clear()
    client.queue("subscription").create()
    assert caplog.messages == []
    with pytest.raises(fc.AlreadyExistsError, match="topics"):
        client.queue("subscription").create(topics=client.create_topic("unread", partitions=1).name)
    assert client.describe_queue_group("subscription") == subscription
    for name in ("subscription", "adopted"):
        assert "adopted" in client.queue(name).delete(force=True).kept_topics
    assert {"adopted", "subscription"} & {topic.name for topic in client.list_topics()} == {"adopted"}


# Each option, with a declared and a different value.
DECLARED: dict[str, tuple[Any, Any]] = {
    "partitions": (2, 3),
    "retention": (timedelta(days=1), None),
    "lease": (60, 61),
    "max_deliveries": (3, 9),
    "max_in_flight": (100, 200),
    "order": ("none", "key"),
    "backoff": (0, 2),
    "backoff_max": (20, 30),
    "backoff_multiplier": (1.5, 3),
    "backoff_jitter": (0, 0.5),
    "dead_letter_topic": (None, "dead"),
    "dead_letter_copy_value": (True, False),
    "filter": ("headers.a=='a b'", "headers.a=='ab'"),
    "max_rate": ((100, timedelta(minutes=1)), (100, 1)),
    "canary_percent": (12.5, None),
    "priority_by": ("header:priority", None),
    "fair_by": ("key", "header:tenant"),
    "max_in_flight_per_tenant": (2, 3),
    "settings": ({"max_releases": "50"}, {"max_releases": "5"}),
}


def test_creating_again_changes_nothing_and_reports_differences(client: fc.Client, caplog: pytest.LogCaptureFixture) -> None:
    queue, declared = client.queue("declared"), {option: values[0] for option, values in DECLARED.items()}
    queue.create(**declared)
    group, topic = client.describe_queue_group("declared"), client.describe_topic("declared")
    assert (group.max_rate, group.canary_percent, topic.max_batch_bytes) == (fc.Rate(100, 60), 12.5, 1 << 20)
    caplog.clear()
    queue.create(**declared)
    assert caplog.messages == []
    for option, (_, other) in DECLARED.items():
        caplog.clear()
        if option in ("retention", "order", "filter"):
            with pytest.raises(fc.AlreadyExistsError) as raised:
                queue.create(**declared | {option: other})
            message = raised.value.message
        else:
            queue.create(**declared | {option: other})
            [message] = caplog.messages
        assert f"declared already exists and was not changed: {option}" in message and message.count(" instead of ") == 1
    assert (client.describe_queue_group("declared"), client.describe_topic("declared")) == (group, topic)
    unlimited = client.configure_queue_group("declared", max_rate=None)
    assert replace(unlimited, settings=group.settings) == replace(group, max_rate=None)


def test_defaults_are_reported_as_values(client: fc.Client) -> None:
    client.queue("defaults").create()
    topic, group = client.describe_topic("defaults"), client.describe_queue_group("defaults")
    assert (topic.retention, topic.max_batch_bytes) == (7 * 86_400, 1 << 20)
    assert topic in client.list_topics()
    assert (group.lease, group.max_deliveries, group.max_in_flight) == (30, 5, 2000)
    assert (group.backoff, group.backoff_max, group.backoff_multiplier, group.backoff_jitter) == (1, 300, 2, 0.2)


def test_a_failed_creation_leaves_no_topic_and_a_consumer_group_is_not_a_queue(client: fc.Client) -> None:
    queue = client.queue("readers")
    with pytest.raises(fc.InvalidArgumentError, match="max_deliveries is 0"):
        queue.create(max_deliveries=0)
    with pytest.raises(fc.InvalidArgumentError, match="backoff"):
        queue.create(backoff=2, backoff_max=1)
    client.create_topic("read", partitions=1)
    client.producer().send("read", "v").result()
    with client.consumer("read", group="readers") as consumer:
        assert consumer.poll()
        for call in (queue.create, queue.pause, queue.resume, queue.purge):
            with pytest.raises(fc.InvalidArgumentError, match="is a consumer group"):
                call()
    with pytest.raises(fc.NotFoundError):
        client.describe_topic("readers")


@pytest.mark.parametrize("option", ["expire_after", "ttl"])
def test_both_names_of_the_expiry_apply(client: fc.Client, option: str) -> None:
    queue, expiry = client.queue(option), dict[str, Any]({option: 0.001})
    queue.create(partitions=1)
    client.producer().send(option, "single", **expiry).result()
    client.producer().send_batch(option, [fc.NewRecord("batch", **expiry)], partition=0).result()
    queue.work(lambda job: None, until_empty=True)
    assert [letter.cause for letter in client.list_dead_letters(option)] == ["EXPIRED"] * 2
