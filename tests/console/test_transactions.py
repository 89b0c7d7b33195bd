"""Transactions in a real browser."""

from playwright.sync_api import Page, expect

from deployment import DEADLINE_SECONDS, Deployment, wait_until


def test_an_abort_unblocks_a_group(console: Page, cluster: Deployment) -> None:
    cluster.cli("topic create transfers -p 1")
    cluster.cli("group seek clearing --topic transfers --to 0 --yes")
    producer = cluster.spawn("produce transfers --transactional-id stuck --transaction-timeout 15m")
    assert producer.stdin
    producer.stdin.write(b"discarded\n")
    wait_until(lambda: "OPEN_TRANSACTION" in cluster.cli("group explain clearing"))
    cluster.cli("produce transfers", "kept\n")

    console.goto(f"{cluster.url()}groups/explain?group=clearing")
    for name in ["Show the transactions", "stuck", "Abort"]:
        console.get_by_role("link", name=name, exact=True).click()
    console.get_by_label("Confirmation").fill("stuck")
    console.get_by_role("button", name="Abort transaction").click()
    expect(console.get_by_text("Aborted", exact=True)).to_be_visible()
    assert cluster.cli("consume transfers -g clearing -n 1").strip() == "kept"
    producer.stdin.close()
    assert producer.wait(DEADLINE_SECONDS) != 0
    cluster.cli("group delete clearing --yes")
    cluster.cli("topic delete transfers --yes")
