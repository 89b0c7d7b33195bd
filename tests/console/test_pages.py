"""Every page is accessible, fits a phone and keeps hostile text inert. The crawl finds new pages by their links."""

import time

import pytest
from playwright.sync_api import Browser, Page, expect

from audit import audit, check_accessibility, check_content
from browsing import crawl, new_page, sign_in
from deployment import Deployment
from seed import renew_transactions

RENEWAL_SECONDS = 300


@pytest.mark.timeout(0)  # Each page load has its own deadline.
def test_every_linked_page(console: Page, cluster: Deployment) -> None:
    sections = console.get_by_role("navigation", name="Sections").get_by_role("link")
    unvisited = set(sections.evaluate_all("links => links.map(link => link.href)"))
    assert unvisited
    renew_at = time.monotonic()
    for is_new_kind in crawl(console):
        unvisited.discard(console.url)
        check_content(console)
        if is_new_kind:
            check_accessibility(console)
        if time.monotonic() >= renew_at and "/transactions" not in console.url:
            renew_transactions(cluster)
            renew_at = time.monotonic() + RENEWAL_SECONDS
    assert not unvisited


def test_unknown_page(console: Page, cluster: Deployment) -> None:
    response = console.goto(cluster.url() + "unknown")
    assert response and response.status == 404
    audit(console)


def test_pages_work_without_javascript(browser: Browser, cluster: Deployment) -> None:
    page = new_page(browser, javascript=False)
    with page.context:
        sign_in(page, cluster.url(), cluster.admin_token)
        expect(page.get_by_role("row", name="analytics")).to_be_visible()
        expect(page.locator("button[type=button]:visible")).to_have_count(0)
        page.get_by_role("button", name="Sign out").click()
        expect(page.get_by_role("button", name="Sign in")).to_be_visible()
