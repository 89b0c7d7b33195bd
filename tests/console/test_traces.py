"""Traces in a real browser."""

from playwright.sync_api import Page, expect

from audit import audit
from deployment import Deployment, wait_until


def test_open_a_trace(console: Page, cluster: Deployment) -> None:
    def shows(text: str) -> bool:
        console.reload()
        return text in console.get_by_role("main").inner_text()

    cluster.cli("topic create returns -p 1")
    cluster.cli("produce returns --trace-ratio 1", "refund\n")
    cluster.cli("queue receive returns -g refunder --ack -n 1")
    console.goto(f"{cluster.url(1)}topics/records?topic=returns")
    console.get_by_role("link", name="Open trace").click()
    expect(console.get_by_role("heading", name="Trace of returns/0@0")).to_be_visible()
    wait_until(lambda: shows("on 3 nodes"))
    stages = ["Admission", "Replication", "Apply", "Waiting", "Processing", "Settlement"]
    expect(console.locator("[data-key='Time by stage'] dt")).to_have_text(stages)
    console.locator("summary", has_text="ack returns").press("Enter")
    expect(console.get_by_text("messaging.flotilla.outcome")).to_be_visible()
    audit(console)

    trace = cluster.cli(console.locator(".command code").inner_text().removeprefix("flotilla ")).split()[1]
    console.get_by_role("navigation", name="Sections").get_by_role("link", name="Traces").click()
    console.get_by_role("searchbox").fill(trace)
    console.keyboard.press("Enter")
    expect(console.get_by_role("heading", name=f"Trace {trace[:8]}")).to_be_visible()
    with cluster.killed(3):
        wait_until(lambda: shows("on 2 nodes"))
        expect(console.get_by_text("Node 3 did not respond")).to_be_visible()
    cluster.cli("topic delete returns --yes")
