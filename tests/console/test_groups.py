"""A consumer group's pages follow real members."""

import shlex
import signal

from playwright.sync_api import Page, expect

from audit import audit
from deployment import Deployment


def test_a_rebalance_is_shown_live(console: Page, cluster: Deployment) -> None:
    """The first member is suspended, so the rebalance waits for it. The page is never reloaded."""
    cluster.cli("group seek fraud --to 0 --topic orders --yes")
    console.get_by_role("link", name="Groups", exact=True).click()
    console.get_by_role("link", name="fraud", exact=True).click()
    expect(console.get_by_role("img", name="unassigned")).to_have_count(6)
    first = cluster.spawn("consume orders -g fraud --instance-id first")
    expect(console.get_by_role("img", name="owned by first")).to_have_count(6)

    first.send_signal(signal.SIGSTOP)
    second = cluster.spawn("consume orders -g fraud --instance-id second")
    expect(console.get_by_text("Waiting for 1 member to revoke partitions")).to_be_visible()
    expect(console.locator(".member").first.locator(".revoking")).to_have_count(3)
    expect(console.locator(".member").last.locator(".awaited")).to_have_count(3)
    # The page is frozen for the audit, which could otherwise outlast the suspended member's session.
    console.keyboard.press("p")
    first.send_signal(signal.SIGCONT)
    audit(console)
    console.keyboard.press("p")

    for name in ["first", "second"]:
        expect(console.get_by_role("img", name=f"owned by {name}")).to_have_count(3)
    expect(console.get_by_text("Stable", exact=True)).to_be_visible()
    for member in [first, second]:
        member.terminate()
        member.wait()
    cluster.cli("group delete fraud --force --yes")


def test_a_seek_and_its_command_move_the_group(console: Page, cluster: Deployment) -> None:
    cluster.cli("group seek replay --to 20 --topic orders --yes")
    console.goto(f"{cluster.url()}groups/group?group=replay")
    console.get_by_role("link", name="Seek").click()
    console.get_by_label("Target").fill("start")
    console.get_by_role("button", name="Show dry run").click()
    expect(console.get_by_text("--to start")).to_be_visible()
    console.get_by_label("Target").fill("-5")
    expect(console.get_by_text("--to start")).to_have_count(0)
    console.get_by_role("button", name="Show dry run").click()
    expect(console.get_by_role("row", name="20 15")).to_have_count(6)
    audit(console)
    console.get_by_label("Confirmation").fill("replay")
    console.get_by_role("button", name="Seek group").click()
    expect(console.get_by_role("link", name="15", exact=True)).to_have_count(6)
    words = shlex.split(console.get_by_role("status").locator("code").inner_text())
    cluster.cli(shlex.join([*words[1:], "--yes"]))
    expect(console.get_by_role("link", name="10", exact=True)).to_have_count(6)
    cluster.cli("group delete replay --yes")


def test_a_dead_leader_leaves_the_other_partitions_visible(console: Page, cluster: Deployment) -> None:
    cluster.cli("topic create unreplicated -p 3 --replication-factor 1")
    cluster.cli("group seek survivor --to 0 --topic unreplicated --yes")
    console.goto(f"{cluster.url(1)}groups/lag?group=survivor")
    with cluster.killed(3):
        expect(console.get_by_role("row", name="Unavailable")).to_have_count(1)
        expect(console.get_by_role("meter")).to_have_count(2)
        audit(console)
    expect(console.get_by_role("meter")).to_have_count(3)
    cluster.cli("group delete survivor --yes")
    cluster.cli("topic delete unreplicated --yes")
