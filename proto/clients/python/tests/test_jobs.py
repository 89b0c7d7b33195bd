"""The paging and selection of jobs."""

from typing import Any

import pytest
from apis import Api, collect, done, each_api
from fake import LOST, FakeNode

import flotilla_client as fc


@each_api
def test_a_list_continues_after_empty_and_failed_pages(node: FakeNode, api: Api) -> None:
    async def body(client: Any) -> None:
        jobs = client.list_jobs("t", group="g", key=b"")
        assert not node.requests["ListJobs"]
        assert [job.state for job in await collect(jobs)] == ["dead", "unspecified"]

    first = {"jobs": [{"state": "STATE_DEAD"}], "next_page_token": "a"}
    node.script["ListJobs"] += [first, {"next_page_token": "b"}, LOST, {"jobs": [{"state": 99}]}]
    api.run(body)
    assert [one.page_token for one in node.requests["ListJobs"] if one.selector.HasField("key")] == ["", "a", "b", "b"]


@each_api
def test_the_counts_of_all_pages_are_added(node: FakeNode, api: Api) -> None:
    async def body(client: Any) -> None:
        result = await done(client.cancel_jobs("t", group="g", message_id="m"))
        assert (result.leased, result.covers_leased, node.requests["Cancel"][1].message_id) == (3, False, "m")
        assert await done(client.reschedule_jobs("t", group="g", key="k", delay=0)) == fc.Rescheduling(rescheduled=3, leased=1)
        assert node.requests["Reschedule"][1].HasField("delay")

    node.script["Cancel"] += [{"leased": 1, "next_page_token": "a"}, {"leased": 2, "covers_leased": True}]
    node.script["Reschedule"] += [{"rescheduled": 1, "leased": 1, "next_page_token": "a"}, {"rescheduled": 2}]
    api.run(body)


@each_api
def test_a_node_that_ignores_revoke_leases_fails_only_a_cancellation(node: FakeNode, api: Api) -> None:
    async def body(client: Any) -> None:
        assert (await done(client.cancel_jobs("t", group="g", key="k", revoke_leases=True))).cancelled == 1
        with pytest.raises(fc.UnsupportedError, match="feature level 17"):
            await done(client.cancel_jobs("t", group="g", key="k", revoke_leases=True))
        assert (await done(client.reschedule_jobs("t", group="g", key="k", delay=0, revoke_leases=True))).leased == 1

    node.script["Cancel"] += [{"cancelled": 1}, {"leased": 1, "next_page_token": "a"}, {}]
    node.script["Reschedule"].append({"leased": 1})
    api.run(body)
    assert [one.revoke_leases for one in node.requests["Cancel"] + node.requests["Reschedule"]] == [True] * 4


def test_an_empty_list_selects_no_jobs(node: FakeNode, client: fc.Client) -> None:
    assert [*client.list_jobs("t", group="g", positions=[]), *client.list_jobs("t", group="g", states=[])] == []
    assert client.cancel_jobs("t", group="g", positions=iter([])).cancelled == 0
    assert client.reschedule_jobs("t", group="g", positions=[], delay=1).rescheduled == 0
    assert list(node.requests) == ["GetMetadata"]
