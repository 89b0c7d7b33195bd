"""Saves a screenshot of each kind of page, in several widths and both themes."""

import argparse
import os
import re
from contextlib import ExitStack
from pathlib import Path

from playwright.sync_api import Page

from browsing import THEMES, chromium, crawl, new_page, sign_in
from deployment import deploy
from seed import seed

CRATE = Path(__file__).resolve().parents[2] / "crates/console"


def use_local_assets(page: Page) -> None:
    """Serves the stylesheet and script from the checkout, so that a change needs no build."""
    files = re.findall(r"assets/css/[\w-]+\.css", (CRATE / "src/assets.rs").read_text())
    stylesheet = "".join((CRATE / file).read_text() for file in files)
    page.route("**/console.css*", lambda route: route.fulfill(body=stylesheet, content_type="text/css"))
    page.route("**/console.js*", lambda route: route.fulfill(path=CRATE / "assets/console.js"))


def save(page: Page, directory: Path, widths: list[int]) -> None:
    name = re.sub(r"\W+", "-", page.url.partition("/console/")[2]).strip("-")[:100] or "overview"
    for width in widths:
        page.set_viewport_size({"width": width, "height": 800})
        for theme in THEMES:
            page.emulate_media(color_scheme=theme, reduced_motion="reduce")
            path = directory / f"{name}-{width}-{theme}.png"
            page.screenshot(path=path, full_page=True)
            print(path)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/console screenshots", description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--url", help="start at this page of a running console, and sign in with $FLOTILLA_TOKEN")
    parser.add_argument("--no-crawl", action="store_true", help="save only the first page")
    parser.add_argument("--widths", type=int, nargs="+", default=[400, 1280, 2000], metavar="PIXELS")
    options = parser.parse_args()
    url, token = options.url, os.environ.get("FLOTILLA_TOKEN", "")
    if url and not token:
        parser.error("--url requires a token in FLOTILLA_TOKEN")

    with ExitStack() as stack:
        if not url:
            cluster = stack.enter_context(deploy())
            seed(cluster)
            url, token = cluster.url(), cluster.admin_token
        page = new_page(stack.enter_context(chromium()))
        use_local_assets(page)
        if not options.no_crawl:
            page.goto(url)
            save(page, options.directory, options.widths)
        sign_in(page, url, token)
        for is_new_kind in [True] if options.no_crawl else crawl(page):
            if is_new_kind:
                save(page, options.directory, options.widths)


if __name__ == "__main__":
    main()
