"""Finding, following and exporting records."""

import json

import pytest
from playwright.sync_api import Page, expect

from audit import audit
from deployment import Deployment
from seed import INJECTED, MARKUP


def open_records(page: Page, cluster: Deployment, topic: str) -> None:
    page.goto(f"{cluster.url()}topics/records?topic={topic}")


def test_find_a_record_by_its_decoded_value(console: Page, cluster: Deployment) -> None:
    payment = str(2**62 + 1234)
    open_records(console, cluster, "payments")
    console.get_by_role("searchbox").fill(payment)
    with console.expect_navigation():
        console.get_by_role("button", name="Apply").click()
    while not console.locator("tr.record").count():
        with console.expect_navigation():
            console.get_by_role("link", name="Continue").click()
    console.get_by_role("row", name="order-1234").get_by_role("link").first.click()
    expect(console.get_by_role("group", name="Value")).to_contain_text(f'"id": "{payment}"')
    assert payment in cluster.cli(console.locator(".command code").inner_text().removeprefix("flotilla "))
    audit(console)


def test_following_shows_each_record_once_while_another_node_is_killed(console: Page, cluster: Deployment) -> None:
    cluster.cli("topic create followed -p 3")
    open_records(console, cluster, "followed")
    console.get_by_role("link", name="Follow", exact=True).click()
    expect(console.get_by_text("Waiting for records")).to_be_visible()
    values = console.locator(".record-value")
    produced: list[str] = []

    def produce(phase: str) -> None:
        for partition in range(3):
            produced.append(f"{phase}-{partition}")
            cluster.cli(f"produce followed -p {partition}", produced[-1])
        expect(values).to_have_count(len(produced))
        assert sorted(values.all_inner_texts()) == sorted(produced)

    produce("before")
    with cluster.killed(3):
        produce("during")
    produce("after")
    cluster.cli("produce followed -p 0", "burst\n" * 1000)
    expect(console.get_by_text("Records were skipped here").first).to_be_visible()
    audit(console)


def test_markup_in_a_record_stays_text(console: Page, cluster: Deployment) -> None:
    open_records(console, cluster, "webhooks")
    row = console.locator("[data-key='0@0']")
    expect(row).to_contain_text(f"{MARKUP}U+202E")
    expect(console.locator(INJECTED)).to_have_count(0)
    row.get_by_role("link").first.click()
    for panel in ["Value", "Metadata", "Headers"]:
        expect(console.locator(f"[data-key={panel}]")).to_contain_text(f"{MARKUP}U+202E")
    audit(console)


@pytest.mark.parametrize(("label", "extension"), [("JSON Lines", "jsonl"), ("CSV", "csv")])
def test_the_cli_reads_an_export(console: Page, cluster: Deployment, label: str, extension: str) -> None:
    open_records(console, cluster, "webhooks")
    console.get_by_text("Export", exact=True).click()
    audit(console)
    with console.expect_download() as download:
        console.get_by_role("form", name="This page").get_by_role("button", name=label).click()
    exported = download.value.path().read_text()
    assert exported == cluster.cli(f"consume webhooks -o :end --decode --output {extension}")

    def contents(topic: str) -> list[object]:
        records = map(json.loads, cluster.cli(f"consume {topic} -o :end --output jsonl").splitlines())
        return [(record["key"], record["value"], record["message_id"], record["timestamp_ms"]) for record in records]

    cluster.cli(f"topic create imported-{extension} -p 1")
    cluster.cli(f"produce imported-{extension} -f {extension}", exported)
    assert contents(f"imported-{extension}") == contents("webhooks")
