"""Secrets and lockout warnings in a real browser."""

from playwright.sync_api import Page, expect

from audit import audit
from browsing import sign_in
from deployment import Deployment


def test_a_token_is_shown_once_and_never_enters_a_url(console: Page, cluster: Deployment) -> None:
    urls: list[str] = []
    console.on("request", lambda request: urls.append(request.url))
    console.goto(f"{cluster.url()}access/tokens/create")
    console.get_by_label("Principal").fill("reporting")
    console.get_by_role("button", name="Create token").click()
    token = console.get_by_label("New token").inner_text()
    audit(console)
    console.get_by_role("link", name="Grant access").click()
    console.go_back()
    expect(console.get_by_role("heading", name="reporting")).to_be_visible()
    assert token not in console.content()

    console.goto(f"{cluster.url()}access/tokens")
    console.get_by_role("searchbox").fill(token)
    console.keyboard.press("Enter")
    expect(console.get_by_role("rowheader")).to_have_text(["reporting"])
    assert token not in "".join(urls)
    assert token not in (cluster.directory / "state/node-1/log").read_text()


def test_a_user_is_warned_before_a_lockout(page: Page, cluster: Deployment) -> None:
    cluster.cli("access grant carol admin cluster")
    sign_in(page, f"{cluster.url()}topics/access?topic=orders", cluster.cli("token create carol").strip())
    page.get_by_role("link", name="Grant access").click()
    page.get_by_label("Principal").fill("carol")
    page.get_by_role("checkbox", name="read").check()
    page.get_by_role("button", name="Grant access").click()
    page.get_by_role("link", name="Revoke carol admin cluster").click()
    expect(page.get_by_text("You will lock yourself out")).to_be_visible()
    audit(page)
    page.get_by_label("Confirmation").fill("carol")
    page.get_by_role("button", name="Revoke access").click()
    expect(page.get_by_text("Only your own access is shown")).to_be_visible()
    expect(page.get_by_role("row", name="carol topic:orders read")).to_be_visible()
    audit(page)
