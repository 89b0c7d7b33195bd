"""Topics are found, changed and produced to through the forms of a real browser."""

import json
import shlex

from playwright.sync_api import Page, expect

from audit import audit
from deployment import Deployment


def test_a_topic_is_created_updated_and_deleted(console: Page) -> None:
    console.get_by_role("link", name="Topics", exact=True).click()
    console.get_by_role("link", name="Create topic").click()
    console.get_by_label("Name").fill("returns")
    console.get_by_role("button", name="Create topic").click()
    console.get_by_role("link", name="Settings").click()
    console.get_by_role("link", name="Edit").click()
    console.get_by_label("retention", exact=True).fill("1h")
    console.get_by_role("button", name="Update topic").click()
    console.get_by_label("Confirmation").fill("returns")
    audit(console)
    console.get_by_role("button", name="Update topic").click()
    expect(console.get_by_role("row", name="retention 1h")).to_be_visible()
    console.get_by_role("link", name="Delete topic").click()
    console.get_by_label("Confirmation").fill("returns")
    console.get_by_role("button", name="Delete topic").click()
    expect(console.get_by_text("Deleted topic returns")).to_be_visible()
    expect(console.get_by_role("row", name="returns")).to_have_count(0)


def test_a_resend_and_its_command_keep_every_byte(console: Page, cluster: Deployment) -> None:
    """Each partition has another leader, so most records are forwarded."""
    cluster.cli("topic create copies -p 3")
    for partition, content in enumerate(["\n\n it's 注文\n", "\r\na\r\\n\0", {"base64": "AAH+/w0K"}]):
        record = {"key": content, "value": content, "headers": [{"key": "h", "value": content}] * 2}
        cluster.cli(f"produce copies -f json -p {partition}", json.dumps(record))
        console.goto(f"{cluster.url(1)}topics/produce?topic=copies&partition={partition}&offset=0")
        console.get_by_role("button", name="Produce record").dblclick()
        words = shlex.split(console.get_by_role("status").locator("code").inner_text())
        cluster.cli(shlex.join(words[words.index("flotilla") + 1 :]), words[2])
        lines = cluster.cli(f"consume copies -p {partition} --until-end --output jsonl").splitlines()
        stored = [(row["key"], row["value"], row["headers"][:2]) for row in map(json.loads, lines)]
        assert stored == [stored[0]] * 3
    cluster.cli("topic delete copies --yes")


def test_partitions_show_a_killed_node(console: Page, cluster: Deployment) -> None:
    console.goto(f"{cluster.url(1)}topics")
    console.get_by_role("searchbox").fill("owner=checkout")
    console.keyboard.press("Enter")
    expect(console.locator("tbody tr")).to_have_count(1)
    console.get_by_role("link", name="Healthy", exact=True).click()
    with cluster.killed(3):
        expect(console.get_by_text("3 offline")).to_have_count(6)
        expect(console.get_by_text("Under-replicated")).to_have_count(6)
        audit(console)
    expect(console.get_by_text("Healthy", exact=True)).to_have_count(6)
