"""Starting Chromium, signing in, and finding the console's pages."""

import os
import shutil
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Literal
from urllib.parse import parse_qsl, urldefrag, urljoin, urlsplit

from playwright.sync_api import Browser, Page, expect, sync_playwright

from deployment import DEADLINE_SECONDS

THEMES: tuple[Literal["light", "dark"], ...] = ("light", "dark")
# The crawl visits at most this many pages that differ only in the values of their parameters.
VARIANTS_MAX = 12


@contextmanager
def chromium() -> Iterator[Browser]:
    """A browser that can reach only the loopback address."""
    expect.set_options(timeout=DEADLINE_SECONDS * 1000)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(
            executable_path=os.environ.get("FLOTILLA_TEST_CHROMIUM") or shutil.which("chromium"),
            args=[
                "--disable-background-networking",
                "--no-proxy-server",
                "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
                "--font-render-hinting=none",
                "--disable-lcd-text",
            ],
        )


def new_page(browser: Browser, javascript: bool = True) -> Page:
    # The browser does not know the cluster's temporary CA.
    context = browser.new_context(ignore_https_errors=True, java_script_enabled=javascript)
    context.set_default_timeout(DEADLINE_SECONDS * 1000)
    return context.new_page()


def submit_token(page: Page, token: str) -> None:
    page.get_by_label("Token", exact=True).fill(token)
    page.get_by_role("button", name="Sign in").click()


def sign_in(page: Page, url: str, token: str) -> None:
    page.goto(url)
    submit_token(page, token)
    expect(page.get_by_role("button", name="Sign out")).to_be_visible()
    page.wait_for_load_state()


def crawl(page: Page) -> Iterator[bool]:
    """Opens the pages that links lead to, and yields whether each is the first of its kind.

    Pages are of the same kind if they have the same path and the same last parameter, which is usually the one that
    the link added. This bounds the crawl, however filters, sorting and paging combine.
    """
    origin = urljoin(page.url, "/")
    variants = {_kind(page.url): [page.url]}
    pending = deque([page.url])
    while pending:
        url = pending.popleft()
        response = page.goto(url)
        assert response and response.ok, f"broken link: {url}"
        for href in page.locator("a[href]:not([download])").evaluate_all("links => links.map(a => a.getAttribute('href'))"):
            link = urldefrag(urljoin(page.url, href)).url
            known = variants.setdefault(_kind(link), [])
            if link.startswith(origin) and link not in known and len(known) < VARIANTS_MAX:
                known.append(link)
                # A link with an epoch is valid only until its transaction ends, so it is visited next.
                pending.insert(0 if "epoch=" in link else len(pending), link)
        yield url == variants[_kind(url)][0]


def _kind(url: str) -> tuple[str, ...]:
    parts = urlsplit(url)
    return (parts.path, *(name for name, _ in parse_qsl(parts.query)[-1:]))
