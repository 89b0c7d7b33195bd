"""The checks that every page must pass."""

import os
from pathlib import Path
from urllib.parse import urljoin

from playwright.sync_api import ConsoleMessage, Page, Request

from browsing import THEMES
from seed import INJECTED

RUN_AXE = """async () => (await axe.run({ resultTypes: ["violations"], preload: false })).violations
    .filter(rule => ["serious", "critical"].includes(rule.impact))
    .flatMap(rule => rule.nodes.map(node => `${rule.id}: ${node.html}: ${node.failureSummary}`))"""


def record_errors(page: Page) -> list[str]:
    """Returns a list that collects script errors, CSP violations, missing assets and requests to other origins."""
    errors: list[str] = []

    def on_message(message: ConsoleMessage) -> None:
        # Tests provoke failed connections and error pages, but never an error response for an asset.
        is_missing_asset = "/assets/" in message.location["url"] and "responded with a status" in message.text
        if message.type == "error" and (is_missing_asset or not message.text.startswith("Failed to load resource")):
            errors.append(f"{page.url}: {message.text}")

    def on_request(request: Request) -> None:
        if not request.is_navigation_request() and not request.url.startswith(urljoin(page.url, "/")):
            errors.append(f"{page.url}: request to {request.url}")

    page.on("console", on_message)
    page.on("request", on_request)
    page.on("pageerror", lambda error: errors.append(f"{page.url}: {error}"))
    return errors


def check_content(page: Page) -> None:
    assert page.locator(INJECTED).count() == 0, f"{page.url}: unescaped markup"
    assert "\u202e" not in page.locator("body").inner_text(), f"{page.url}: unescaped bidirectional control"
    for width in (400, 900, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") <= width, f"{page.url}: wider than {width} pixels"


def check_accessibility(page: Page) -> None:
    page.evaluate(Path(os.environ["FLOTILLA_TEST_AXE"]).read_text())
    for theme in THEMES:
        page.emulate_media(color_scheme=theme, reduced_motion="reduce")
        violations = page.evaluate(RUN_AXE)
        assert not violations, "\n".join([f"{page.url}, {theme} theme:", *violations])


def audit(page: Page) -> None:
    page.wait_for_load_state()
    check_content(page)
    check_accessibility(page)
