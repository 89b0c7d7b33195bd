"""Each administrative change is one request with only the given fields."""

from functools import partial
from typing import Any

import pytest
from apis import Api, done, each_api
from fake import LOST, FakeNode, error

import flotilla_client as fc
from flotilla_client._proto.changes_pb2 import QueueChange


def test_only_the_given_fields_are_sent(node: FakeNode, client: fc.Client) -> None:
    client.configure_queue_group("t", backoff_jitter=0, dead_letter_topic=None, filter=None, max_rate=(5, 1.5))
    fields, settings = ["backoff.jitter", "dead_letter_topic"], {"filter": "", "max_rate": "5/1500ms"}
    [request] = node.requests["Change"]
    assert request.update_queue == QueueChange(
        group_id="t", topics=["t"], policy={"backoff": {}}, policy_fields=fields, settings=settings
    )


def test_a_group_that_is_created_concurrently_is_updated(node: FakeNode, client: fc.Client) -> None:
    node.script["Change"] += [error("NOT_FOUND"), error("ALREADY_EXISTS")]
    client.configure_queue_group("t", lease=5)
    first, creation, last = node.requests["Change"]
    assert first.update_queue == creation.create_queue.queue == last.update_queue != QueueChange()


@each_api
def test_each_change_returns_and_confirms_effects(node: FakeNode, api: Api) -> None:
    wire = [
        {"id": "a", "kind": "KIND_DEAD_LETTERS", "name": "d", "count": 3, "precision": "PRECISION_UP_TO"},
        {"id": "b", "kind": 99, "precision": "PRECISION_UNKNOWN"},
    ]

    async def body(client: Any) -> None:
        queue = client.queue("t")
        calls = [queue.create, queue.purge, queue.delete, lambda **how: client.update_topic("t", retention=1, **how)]
        calls += [partial(call, "t") for call in (client.configure_queue_group, client.delete_topic, client.delete_schedule)]
        for call in calls:
            node.script["Change"].append({"effects": wire})
            effects = (await done(call(dry_run=True, confirm=True))).effects
            found = [(effect.kind, effect.name, effect.count, effect.exact) for effect in effects]
            assert found == [("dead_letters", "d", 3, False), ("unspecified", None, None, False)]
            for confirm in (False, True, effects[:0], effects):
                await done(call(confirm=confirm))
            requests = node.requests.pop("Change")
            expected = ["validate_only", None, "confirm_all", "confirm_effects", "confirm_effects"]
            assert [request.WhichOneof("confirm") for request in requests] == expected
            assert requests[-1].confirm_effects.ids == ["a", "b"]

    api.run(body)


def test_only_the_dry_run_of_a_deletion_is_repeated(node: FakeNode, client: fc.Client) -> None:
    node.script["Change"] += [LOST, {}, LOST]
    client.delete_topic("t", dry_run=True)
    with pytest.raises(fc.UnavailableError, match="outcome is unknown"):
        client.delete_topic("t")
