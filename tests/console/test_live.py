"""The script's live updates, on a real page with a paused clock and responses that the test supplies."""

from itertools import permutations

import pytest
from playwright.sync_api import Page, expect

INTERVAL_MS = 2000
TIMEOUT_MS = 10_000

HOLD_REQUESTS = """() => {
    window.requests = [];
    window.fetch = (url, { signal }) => new Promise((resolve, reject) => {
        requests.push(resolve);
        signal.onabort = reject;
    });
}"""
RESPOND = """([content, status]) => {
    const page = document.documentElement.cloneNode(true);
    page.querySelector("[data-live]").innerHTML = content;
    requests.pop()({ status, ok: status === 200, text: async () => page.outerHTML });
}"""


class Live:
    def __init__(self, page: Page) -> None:
        self.page = page
        self.region = page.locator("[data-live]").first
        self.toggle = page.locator("#live-toggle")
        self.banner = page.locator("#live-banner")

    def requests_after(self, milliseconds: int) -> int:
        """Advances the clock and counts the requests that have no response."""
        self.page.clock.run_for(milliseconds)
        return int(self.page.evaluate("requests.length"))

    def respond(self, content: str = "", status: int = 200) -> None:
        self.page.evaluate(RESPOND, [content, status])

    def update(self, content: str = "", status: int = 200) -> None:
        assert self.requests_after(INTERVAL_MS) == 1
        self.respond(content, status)

    def set_hidden(self, is_hidden: bool) -> None:
        self.page.evaluate("value => { Object.defineProperty(document, 'hidden', { value, configurable: true }) }", is_hidden)
        self.page.dispatch_event("html", "visibilitychange")


@pytest.fixture
def live(console: Page) -> Live:
    console.clock.install(time=0)
    console.clock.pause_at(3600)
    console.reload()
    console.evaluate(HOLD_REQUESTS)
    return Live(console)


def test_an_update_preserves_what_the_user_did(live: Live) -> None:
    def content(version: int) -> str:
        return f"""<div class="table"><table><tr><td>{"wide " * 200}{version}</td></tr></table></div>
            <details><summary>Version {version}</summary><input name="search" value="{version}"></details>"""

    live.update(content(1))
    live.region.locator(".table").evaluate("table => table.scrollLeft = 150")
    live.region.locator("summary").click()
    live.region.locator("input").fill("ty")
    live.update('<div class="notice">New</div>' + content(2))
    live.page.keyboard.type("ped")

    expect(live.region.locator("details[open]")).to_have_text("Version 2")
    expect(live.region.locator("input")).to_have_value("typed")
    expect(live.region.locator(".table")).to_have_js_property("scrollLeft", 150)


def test_focus_follows_a_row_that_moves(live: Live) -> None:
    def rows(keys: str) -> str:
        return "".join(f'<p data-key="{key}"><a href="#{key}">{key}</a></p>' for key in keys)

    live.update(rows("abc"))
    live.region.get_by_text("b").focus()
    for keys in [*map("".join, permutations("abc")), "xyb", "b", "abz"]:
        live.update(rows(keys))
        assert live.region.inner_html() == rows(keys)
        expect(live.page.locator(":focus")).to_have_text("b")


def test_selected_text_is_not_replaced(live: Live) -> None:
    live.update("<p>old</p>")
    assert live.requests_after(INTERVAL_MS) == 1
    live.region.select_text()
    live.respond("<p>new</p>")
    expect(live.toggle).to_have_text("On hold")
    assert live.page.evaluate("getSelection().toString().trim()") == "old"
    live.page.evaluate("getSelection().removeAllRanges()")
    live.update("<p>new</p>")
    expect(live.region).to_have_text("new")


def test_a_slow_request_is_not_overlapped_and_times_out(live: Live) -> None:
    assert live.requests_after(INTERVAL_MS) == 1
    live.set_hidden(False)
    live.page.keyboard.type("pp")
    assert live.requests_after(TIMEOUT_MS) == 1
    expect(live.banner).to_contain_text("not responding")
    live.banner.get_by_role("button", name="Retry").click()
    live.respond()
    expect(live.banner).to_be_hidden()


def test_a_hidden_tab_sends_no_requests(live: Live) -> None:
    live.set_hidden(True)
    assert live.requests_after(60_000) == 0
    live.set_hidden(False)
    assert live.requests_after(0) == 1


def test_a_paused_page_sends_no_requests(live: Live) -> None:
    live.toggle.click()
    assert live.requests_after(60_000) == 0
    live.toggle.click()
    assert live.requests_after(0) == 1


def test_failures_back_off_and_keep_the_content(live: Live) -> None:
    live.update("old")
    assert live.requests_after(INTERVAL_MS) == 1
    for backoff_ms in (4000, 8000, 16_000, 30_000, 30_000):
        live.respond(status=503)
        assert (live.requests_after(backoff_ms - 1), live.requests_after(1)) == (0, 1)
    expect(live.toggle).to_have_text("Stale")
    expect(live.region).to_have_text("old")
    live.respond("new")
    expect(live.toggle).to_have_text("Live")
    assert live.requests_after(INTERVAL_MS) == 1


def test_updates_stop_when_the_session_ends(live: Live) -> None:
    live.update(status=401)
    expect(live.banner).to_contain_text("Your session has ended")
    assert live.requests_after(60_000) == 0
