"""The credit rule, without I/O."""

import pytest

from flotilla_client._queue.credit import Capacity, Demand, StreamCredit, distribute


def opened(count: int, *, has_limits: bool = True) -> list[StreamCredit]:
    return [StreamCredit(has_limits=has_limits) for _ in range(count)]


def granted(free: int, streams: list[StreamCredit], now: float) -> list[int]:
    distribute(free, streams, now)
    return [stream.records for stream in streams]


@pytest.mark.parametrize(
    ("average", "running", "waiting", "breaker_limit", "now", "expected"),
    [
        (None, 1, 0, None, 0, Demand(3)),
        (None, 2, 2, None, 0, Demand(0, True, 0)),
        (None, 2, 5, None, 0, Demand(0, True, 3)),
        (1, 4, 1, None, 0, Demand(0, True, 1)),
        (0.25, 4, 1, None, 0.19, Demand(2)),
        (0.25, 4, 1, None, 0.2, Demand(0, True, 1)),
        (0.25, 3, 1, None, 60, Demand(3)),
        (0.25, 4, 9, None, 0, Demand(-6)),
        (1e-9, 0, 0, None, 0, Demand(104)),
        (1e-9, 0, 0, 1, 0, Demand(1)),
        (1e-9, 3, 2, 1, 0, Demand(0, True, 2)),
        (1e-9, 0, 0, 0, 0, Demand(0, True, 0)),
    ],
)
def test_the_demand(
    average: float | None, running: int, waiting: int, breaker_limit: int | None, now: float, expected: Demand
) -> None:
    capacity = Capacity(concurrency=4, prefetch=100)
    capacity.record_start(0)
    if average:
        capacity.record_duration(average)
    assert capacity.demand(running, waiting, breaker_limit, now) == expected


def test_partitions_with_jobs_take_turns() -> None:
    streams = opened(3)
    for now in range(6):
        assert granted(1, streams, now) == [index == now % 3 for index in range(3)]
        streams[now % 3].record_delivery(1)


def test_each_dry_partition_keeps_credit() -> None:
    streams = opened(3)
    assert granted(1, streams, 0) == granted(1, streams, 0.19) == [1, 0, 0]
    streams[0].record_empty()
    assert granted(1, streams, 0.19) == [1, 1, 0]
    assert granted(1, streams, 0.4) == [1, 1, 1]
    streams[2].record_empty()
    for stream in streams:
        stream.withdraw(0.4)
    assert granted(1, streams, 1) == [1, 1, 1]


def test_credit_is_raised_once_half_of_the_share_is_used() -> None:
    streams = opened(2)
    assert granted(7, streams, 0) == [4, 4]
    streams[0].record_delivery(1)
    streams[1].record_delivery(2)
    assert granted(7, streams, 0) == [3, 4]
    assert granted(0, opened(1), 0) == [0]


def test_only_a_delivery_that_uses_all_credit_ends_dryness() -> None:
    [stream] = opened(1)
    stream.raise_to(2, 0)
    stream.withdraw(0)
    assert not stream.is_dry(60)
    stream.raise_to(2, 60)
    stream.record_delivery(1)
    assert stream.is_dry(60)
    stream.record_delivery(1)
    assert not stream.is_dry(120)


def test_the_limit_includes_deliveries_that_were_in_transit() -> None:
    [stream] = opened(1)
    stream.raise_to(5, 0)
    stream.record_delivery(1)
    stream.withdraw(0)
    assert (stream.take_update(), stream.has_update) == (1, False)
    stream.record_delivery(3)
    assert stream.records == 0
    stream.raise_to(2, 0)
    assert stream.take_update() == 6


def test_older_nodes_are_always_dry_and_add_credit() -> None:
    streams = opened(2, has_limits=False)
    assert granted(1, streams, 0) == [1, 1]
    streams[0].record_delivery(1)
    assert granted(6, streams, 0) == [3, 3]
    assert [stream.take_update() for stream in streams] == [4, 3]
