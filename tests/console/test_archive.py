"""The archive's page, on a cluster of its own."""

from playwright.sync_api import Page, expect

from audit import audit
from browsing import sign_in
from deployment import deploy


def test_restore_points_are_listed(page: Page) -> None:
    with deploy(has_archive=True) as cluster:
        cluster.cli("archive flush")
        sign_in(page, cluster.url(), cluster.admin_token)
        page.get_by_role("navigation", name="Sections").get_by_role("link", name="Archive").click()
        expect(page.get_by_text(f"file://{cluster.directory}/bucket").first).to_be_visible()
        expect(page.get_by_role("columnheader", name="Number")).to_be_visible()
        audit(page)
        page.goto("about:blank")
