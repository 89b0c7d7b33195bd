"""The overview follows a real cluster through changes and failures, without a reload."""

from playwright.sync_api import Page, expect

from audit import audit
from browsing import sign_in
from deployment import Deployment
from seed import MARKUP


def test_a_lagging_group_appears(console: Page, cluster: Deployment) -> None:
    row = console.get_by_role("row", name="backfill")
    expect(row).to_have_count(0)
    cluster.cli("consume page-views -g backfill -n 1")
    expect(row).to_be_visible()
    cluster.cli("group delete backfill --yes")
    expect(row).to_have_count(0)


def test_a_move_is_cancelled_after_confirmation(console: Page, cluster: Deployment) -> None:
    cluster.cli("topic create archive -p 1 -r 1")
    cluster.cli("cluster move archive/0 --to 1")
    cluster.cli("produce archive -z none", ("x" * 100_000 + "\n") * 300)
    cluster.cli("cluster balance --rate 64KiB")
    cluster.cli("cluster move archive/0 --to 2 --no-wait")

    cancel = console.get_by_role("link", name="Cancel the move of archive/0")
    expect(cancel).to_be_visible()
    audit(console)
    cancel.click()
    for typed, result in [(MARKUP, "[role=alert]"), ("archive/0", "[role=status]")]:
        console.get_by_label("Confirmation").fill(typed)
        console.get_by_role("button", name="Cancel move").click()
        expect(console.locator(f"{result} > .notice")).to_contain_text("archive/0")
        audit(console)
    expect(console.get_by_text("flotilla cluster moves --cancel")).to_be_visible()
    expect(console.get_by_text("No replicas are moving")).to_be_visible()

    cluster.cli("cluster balance --rate 64MiB")
    cluster.cli("topic delete archive --yes")


def test_the_console_keeps_working_when_another_node_is_killed(console: Page, cluster: Deployment) -> None:
    nodes = console.get_by_role("region", name="Nodes").locator("tbody tr")
    with cluster.killed(3):
        expect(nodes).to_contain_text(["Online", "Online", "Offline"])
        expect(console.get_by_role("row", name="analytics")).to_be_visible()
        expect(console.locator("#live-toggle")).to_have_text("Live")
        audit(console)
    expect(nodes).to_contain_text(["Online"] * 3)


def test_the_page_is_marked_stale_when_its_own_node_is_killed(page: Page, cluster: Deployment) -> None:
    sign_in(page, cluster.url(2), cluster.admin_token)
    banner = page.locator("#live-banner")
    with cluster.killed(2):
        expect(banner).to_contain_text("This node is not responding")
        expect(page.get_by_role("region", name="Nodes")).to_be_visible()
        audit(page)
    expect(banner).to_contain_text("Your session has ended")
