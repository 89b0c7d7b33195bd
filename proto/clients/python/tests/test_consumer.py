"""Commits, rebalances and fencing."""

import asyncio
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest
from fake import LOST, T0, FakeNode, batch, error, wait_for

import flotilla_client as fc


@pytest.fixture
def events(node: FakeNode) -> list[str]:
    node.log[0] = [batch(0, 5)]
    return []


def join(node: FakeNode, client: fc.Client, events: list[str], **options: Any) -> fc.Consumer:
    """Returns a consumer that has received offsets 0 and 1."""
    node.assign(0)
    options.setdefault("auto_commit_interval", 3600)
    for name in ("assign", "revoke", "lost"):
        options[f"on_{name}"] = lambda _, name=name: events.append(name)
    consumer = client.consumer("t", group="g", **options)
    assert [next(consumer).offset, next(consumer).offset] == [0, 1]
    return consumer


@pytest.mark.parametrize(("fails", "auto_commit", "commits"), [(False, True, [1]), (True, True, [1]), (False, False, [])])
def test_closing_commits_only_processed_records(
    node: FakeNode, client: fc.Client, events: list[str], fails: bool, auto_commit: bool, commits: list[int]
) -> None:
    consumer = join(node, client, events, auto_commit=auto_commit)
    with suppress(KeyboardInterrupt):
        try:
            if fails:
                raise KeyboardInterrupt
        finally:
            consumer.close()
    assert (node.commits(), events) == (commits, ["assign", "revoke"])
    assert any(request.leave for request in node.requests["Heartbeat"])


def test_a_commit_in_a_callback_of_close_excludes_the_last_records(node: FakeNode, client: fc.Client) -> None:
    node.log[0] = [batch(0, 5)]
    node.assign(0)
    consumer: fc.Consumer = client.consumer("t", group="g", auto_commit=False, on_revoke=lambda _: consumer.commit())
    assert [next(consumer).offset, next(consumer).offset] == [0, 1]
    consumer.close()
    assert node.commits() == [1]


def test_closing_after_the_only_poll_warns(node: FakeNode, client: fc.Client, caplog: pytest.LogCaptureFixture) -> None:
    node.log[0] = [batch(0, 5)]
    node.assign(0)
    with client.consumer("t", group="g") as consumer:
        assert len(consumer.poll()) == 5
    assert (node.commits(), "call commit()" in caplog.text) == ([], True)


def test_periodic_commits_exclude_the_record_in_use(node: FakeNode, client: fc.Client, events: list[str]) -> None:
    join(node, client, events, auto_commit_interval=0.01)
    wait_for(node.commits)
    [commit] = node.requests["CommitOffsets"][0].offsets
    assert (commit.committed_offset, commit.committed_leader_epoch, commit.topic_id) == (1, 1, "first")


def await_assignment(node: FakeNode) -> None:
    wait_for(lambda: not node.script["Heartbeat"])
    count = len(node.requests["Heartbeat"])
    wait_for(lambda: len(node.requests["Heartbeat"]) > count + 1)


def test_a_revocation_is_acknowledged_after_the_commit(node: FakeNode, client: fc.Client, events: list[str]) -> None:
    def is_released() -> bool:
        return any(one.HasField("owned") and not one.owned.partitions for one in node.requests["Heartbeat"][1:])

    consumer = join(node, client, events)
    node.assign()
    await_assignment(node)
    assert not is_released()
    assert (consumer.poll(0), node.commits(), events) == ([], [2], ["assign", "revoke"])
    wait_for(is_released)


def test_a_commit_does_not_undo_a_seek_of_the_group(node: FakeNode, client: fc.Client, events: list[str]) -> None:
    consumer = join(node, client, events)
    node.assign(0, assignment_epoch=2, committed_offset=4, expression="has(key)")
    await_assignment(node)
    with pytest.raises(fc.FencedError):
        consumer.commit()
    assert (next(consumer).offset, node.commits()) == (4, [])
    assert {one.filter.expression for one in node.requests["Fetch"] if one.partitions[0].fetch_offset == 4} == {"has(key)"}


@pytest.mark.parametrize("cause", ["fenced", "session", "stalled"])
def test_a_lost_membership_drops_prefetched_records(node: FakeNode, client: fc.Client, events: list[str], cause: str) -> None:
    consumer = join(node, client, events)
    if cause == "fenced":
        node.script["CommitOffsets"].append({"errors": [{"topic": "t", "error": error("FENCED_MEMBER_EPOCH", "REJOIN")}]})
    else:
        if cause == "session":
            node.script["Heartbeat"].append({"member_epoch": 1, "session_timeout": {"nanos": 1}})
        else:
            consumer._core._member.polled_at -= 301
        wait_for(lambda: any(one.leave or not one.member_epoch for one in node.requests["Heartbeat"][1:]))
    with pytest.raises(fc.FencedError):
        consumer.commit()
    assert (consumer.poll(0), consumer.assignment(), events) == ([], [], ["assign", "lost"])
    wait_for(lambda: any(one.restore_filter for one in node.requests["Heartbeat"]))
    node.assign(0)
    assert next(consumer).offset == 0


def test_commit_retries_have_increasing_numbers(node: FakeNode, client: fc.Client, events: list[str]) -> None:
    node.script["CommitOffsets"] += [LOST, {"errors": [{"topic": "t", "error": error("STALE_MEMBER_EPOCH", "REFRESH_MEMBER")}]}]
    join(node, client, events, auto_commit=False).commit({T0: 1})
    assert [request.commit_number for request in node.requests["CommitOffsets"]] == [1, 2, 3]
    assert node.commits() == [1, 1, 1]


def test_on_assign_can_seek_and_is_repeated_after_a_failure(node: FakeNode, client: fc.Client, events: list[str]) -> None:
    offsets = [3, -1]
    node.assign(0)
    consumer: fc.Consumer = client.consumer("t", group="g", on_assign=lambda added: consumer.seek(added[0], offsets.pop()))
    with pytest.raises(fc.InvalidArgumentError):
        consumer.poll()
    assert next(consumer).offset == 3


def test_an_ignored_filter_is_an_error(node: FakeNode, client: fc.Client) -> None:
    node.assign(0)
    with pytest.raises(fc.UnsupportedError):
        client.consumer("t", group="g", filter="has(key)")


def test_a_join_that_times_out_reports_the_last_error(
    node: FakeNode, client: fc.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def time_out(*_: object) -> bool:
        while len(node.requests["Heartbeat"]) < 2:  # The second request follows the failure of the first.
            await asyncio.sleep(0.005)
        return False

    node.script["Heartbeat"].append(LOST)
    monkeypatch.setattr("flotilla_client._consume.consumer.IO", SimpleNamespace(until=time_out))
    with pytest.raises(fc.UnavailableError, match=r"could not join group g .*scripted"):
        client.consumer("t", group="g")
