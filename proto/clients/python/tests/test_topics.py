"""Creating a topic that already exists."""

from typing import Any

import pytest
from fake import FakeNode, error

import flotilla_client as fc


@pytest.mark.parametrize(
    ("options", "differences"),
    [
        ({}, None),
        ({"partitions": 1, "retention": None, "dedup_window": None, "cleanup": "delete", "max_batch_bytes": 2048}, None),
        (
            {"partitions": 3, "max_batch_bytes": 2048, "dedup_window": 3600},
            "partitions is 1 instead of 3, dedup_window is None instead of 3600.0",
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
