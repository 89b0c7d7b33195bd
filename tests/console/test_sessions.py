"""Signing in and out, and the requests that a session must not authorize."""

import json
from shlex import quote

from playwright.sync_api import Page, expect

from audit import audit
from browsing import sign_in, submit_token
from deployment import Deployment
from seed import MARKUP


def test_sign_in_returns_to_the_shared_link(page: Page, cluster: Deployment) -> None:
    link = cluster.url() + "?from=chat"
    page.goto(link)
    audit(page)
    submit_token(page, MARKUP)
    expect(page.get_by_role("alert")).to_contain_text("token")
    audit(page)
    submit_token(page, cluster.admin_token)
    expect(page).to_have_url(link)


def test_a_link_from_another_site_keeps_the_session(console: Page, cluster: Deployment) -> None:
    """The scheme is part of a site, so the browser omits the cookie from the first request."""
    other_site, link = cluster.url(2).replace("https:", "http:"), cluster.url() + "?range=1m"
    console.route(other_site, lambda route: route.fulfill(body=f'<a href="{link}">Open</a>', content_type="text/html"))
    console.goto(other_site)
    console.get_by_role("link").click()
    expect(console.get_by_role("button", name="Sign out")).to_be_visible()
    expect(console).to_have_url(link)


def test_the_browser_does_not_keep_the_token(console: Page, cluster: Deployment) -> None:
    [cookie] = console.context.cookies()
    assert (cookie["httpOnly"], cookie["secure"], cookie["sameSite"]) == (True, True, "Strict")
    assert cluster.admin_token not in json.dumps(console.context.storage_state()) + console.content()


def test_sign_out_affects_only_one_node(console: Page, cluster: Deployment) -> None:
    sign_in(console, cluster.url(2), cluster.admin_token)
    console.get_by_role("button", name="Sign out").click()
    expect(console.get_by_role("button", name="Sign in")).to_be_visible()
    for node, button in [(2, "Sign in"), (1, "Sign out")]:
        console.goto(cluster.url(node))
        expect(console.get_by_role("button", name=button)).to_be_visible()


def test_a_user_without_rights_sees_no_groups(page: Page, cluster: Deployment) -> None:
    sign_in(page, cluster.url(), cluster.cli(f"token create {quote(MARKUP)}").strip())
    expect(page.get_by_role("banner")).to_contain_text(MARKUP)
    assert "analytics" not in page.content()
    audit(page)


def test_revoking_the_token_ends_the_session(page: Page, cluster: Deployment) -> None:
    created = json.loads(cluster.cli("token create contractor -o json"))
    cluster.cli("access grant contractor admin cluster")
    sign_in(page, cluster.url(), created["secret"])
    cluster.cli(f"token revoke {created['token_id']} --yes")
    expect(page.locator("#live-banner")).to_contain_text("Your session has ended")
    page.get_by_role("button", name="Sign in").click()
    submit_token(page, created["secret"])
    expect(page).to_have_url(cluster.url() + "sign-in")
    expect(page.get_by_role("alert")).to_contain_text("token")


def test_a_form_from_another_port_is_refused(console: Page, cluster: Deployment) -> None:
    """Another port is the same site, so the browser sends the session cookie despite SameSite."""
    action = cluster.url() + "sign-out"
    other = console.context.new_page()
    form = f'<form method="post" action="{action}"><button>Submit</button></form>'
    other.route(cluster.url(2), lambda route: route.fulfill(body=form, content_type="text/html"))
    other.goto(cluster.url(2))
    with other.expect_response(action) as submitted:
        other.get_by_role("button").click()
    assert submitted.value.request.header_value("cookie")
    assert submitted.value.status == 403
    console.reload()
    expect(console.get_by_role("button", name="Sign out")).to_be_visible()
