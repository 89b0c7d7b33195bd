"""Nodes are inspected, drained and removed in a real browser."""

from playwright.sync_api import Page, expect

from audit import audit
from deployment import Deployment


def test_a_killed_node_makes_stopping_another_unsafe(console: Page, cluster: Deployment) -> None:
    console.get_by_role("link", name="Node 3").click()
    with cluster.killed(3):
        expect(console.get_by_text("This node is unreachable")).to_be_visible()
        expect(console.get_by_role("row", name="orders/0")).to_contain_text("3 offline")
        audit(console)
        console.goto(f"{cluster.url()}nodes/can-stop?node=2")
        expect(console.get_by_text("It is not safe to stop node 2")).to_be_visible()
        audit(console)


def test_a_leader_is_transferred(console: Page, cluster: Deployment) -> None:
    console.goto(f"{cluster.url()}topics/partitions?topic=webhooks")
    console.get_by_role("link", name="Transfer the leadership of webhooks/0").click()
    node = console.get_by_label("New leader").input_value()
    console.get_by_role("button", name="Transfer leadership").click()
    expect(console.get_by_role("row", name="Partition 0")).to_contain_text(f"Node {node}")


def test_a_node_is_drained_and_removed(console: Page, cluster: Deployment) -> None:
    cluster.control("add")
    cluster.cli("cluster move emails/0 --to 4,1,2 --unpin")
    console.get_by_role("link", name="Node 4").click()
    expect(console.get_by_role("link", name="emails/0", exact=True)).to_be_visible()
    for action, state in [("Drain", "Drained"), ("Cancel drain", None), ("Remove", "Removed")]:
        console.get_by_role("link", name=action, exact=True).click()
        if state:
            console.get_by_label("Confirmation").fill("node 4")
            audit(console)
        console.get_by_role("button", name=action).click()
        if state:
            expect(console.locator("#page-heading")).to_contain_text(state)
        else:
            expect(console.get_by_role("link", name="Drain", exact=True)).to_be_visible()
    cluster.control("kill", "4")
