"""The effective settings of a topic, and creating one that already exists."""

from typing import Any

import pytest
from fake import FakeNode, error

import flotilla_client as fc


@pytest.mark.parametrize(
    ("options", "differences"),
    [
        ({}, None),
        ({"retention": 60}, "retention is 604800.0 instead of 60.0"),
        ({"partitions": 1, "retention": 604_800, "dedup_window": None, "cleanup": "delete", "max_batch_bytes": 2048}, None),
        (
            {"partitions": 3, "max_batch_bytes": 2048, "retention_bytes": 4096},
            "partitions is 1 instead of 3, retention_bytes is None instead of 4096",
        ),
    ],
)
def test_the_differing_settings_are_logged(
    node: FakeNode, client: fc.Client, caplog: pytest.LogCaptureFixture, options: Any, differences: str | None
) -> None:
    node.describe_topics()
    node.script["CreateTopic"].append(error("ALREADY_EXISTS"))
    node.script["GetTopic"].append({"topic": "t", "partition_count": 1, "config": {"max_batch_bytes": 2048}})
    assert client.create_topic("t", exist_ok=True, **options).partitions == 1
    expected = [f"topic t already exists and was not changed: {differences}; use update_topic"] if differences else []
    assert caplog.messages == expected


@pytest.mark.parametrize(
    "options",
    [
        {"retention": None},
        {"retention": 604_801},
        {"retention_bytes": None},
        {"dedup_window": 301},
        {"dedup_window": None},
        {"cleanup": "compact"},
    ],
)
def test_a_difference_that_would_lose_or_repeat_records_is_an_error(node: FakeNode, client: fc.Client, options: Any) -> None:
    node.describe_topics()
    node.script["CreateTopic"].append(error("ALREADY_EXISTS"))
    node.script["GetTopic"].append({"topic": "t", "config": {"retention_bytes": 4096, "dedup_window": {"seconds": 300}}})
    with pytest.raises(fc.AlreadyExistsError, match=f"not changed: {next(iter(options))} is .*; use update_topic"):
        client.create_topic("t", exist_ok=True, **options)


@pytest.mark.parametrize(
    ("wire", "retention", "max_batch_bytes"),
    [
        ({"config": {}, "effective_config": {"retention": {"seconds": 60}, "max_batch_bytes": 4096}}, 60, 4096),
        ({"effective_config": {"retention": {"seconds": -1}, "max_batch_bytes": 4096}}, None, 4096),
        ({"effective_config": {"retention": {"seconds": 60}, "cleanup": "CLEANUP_COMPACT"}}, None, 1 << 20),
        # Older nodes.
        ({}, 604_800, 1 << 20),
        ({"config": {"retention": {"seconds": -1}}}, None, 1 << 20),
        ({"config": {"cleanup": "CLEANUP_COMPACT"}}, None, 1 << 20),
        ({"config": {"cleanup": "CLEANUP_COMPACT_DELETE", "max_batch_bytes": 2048}}, 604_800, 2048),
    ],
)
def test_an_unset_setting_has_its_default(
    node: FakeNode, client: fc.Client, wire: Any, retention: int | None, max_batch_bytes: int
) -> None:
    node.describe_topics()
    for method, call in (("CreateTopic", client.create_topic), ("GetTopic", client.describe_topic)):
        node.script[method].append(wire)
        topic = call("t")
        assert (topic.retention, topic.max_batch_bytes) == (retention, max_batch_bytes)
