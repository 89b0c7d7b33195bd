"""Keyboard use, the theme switch and copy buttons."""

import pytest
from playwright.sync_api import Page, expect

from audit import audit
from deployment import Deployment


def test_sign_in_and_navigate_by_keyboard(page: Page, cluster: Deployment) -> None:
    page.goto(cluster.url() + "?from=chat")
    expect(page.get_by_label("Token", exact=True)).to_be_focused()
    page.keyboard.type(cluster.admin_token + "\n")
    toggle = page.locator("#live-toggle")
    expect(toggle).to_have_text("Live")

    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Skip to content")).to_be_focused()
    expect(page.locator(":focus")).to_have_css("outline-style", "solid")
    page.keyboard.press("Enter")
    expect(page.get_by_role("main")).to_be_focused()
    page.keyboard.press("p")
    expect(toggle).to_have_text("Paused")
    page.keyboard.type("go")
    expect(page).to_have_url(cluster.url())


@pytest.mark.parametrize("width", [400, 700, 900, 2000])
def test_every_section_is_visible_and_has_its_own_shortcut(console: Page, width: int) -> None:
    console.set_viewport_size({"width": width, "height": 600})
    links = console.get_by_role("navigation", name="Sections").get_by_role("link").all()
    assert links
    for link in reversed(links):
        console.keyboard.type(str(link.get_attribute("data-shortcut")).replace(" ", ""))
        expect(link).to_have_attribute("aria-current", "page")
        console.wait_for_load_state()
        expect(link).to_be_in_viewport(ratio=0.99)
        keys = console.locator("[data-shortcut]").evaluate_all("all => all.map(element => element.dataset.shortcut)")
        assert len(keys) == len(set(keys))


def test_shortcuts_can_be_disabled(console: Page) -> None:
    console.keyboard.press("?")
    expect(console.get_by_role("dialog")).to_contain_text("Go to Overview")
    audit(console)
    console.get_by_label("Enable shortcuts").uncheck()
    console.keyboard.press("Escape")
    expect(console.get_by_role("dialog")).to_be_hidden()
    console.reload()
    console.keyboard.press("p")
    expect(console.locator("#live-toggle")).to_have_text("Live")


def test_the_theme_follows_the_system_unless_one_is_selected(console: Page) -> None:
    def background() -> object:
        return console.evaluate("getComputedStyle(document.body).backgroundColor")

    light = background()
    console.emulate_media(color_scheme="dark")
    assert background() != light
    console.get_by_role("button", name="Light theme").click()
    console.reload()
    assert background() == light
    expect(console.get_by_role("button", pressed=True)).to_have_accessible_name("Light theme")
    console.get_by_role("button", name="System theme").click()
    assert background() != light


@pytest.mark.parametrize("has_clipboard_api", [True, False])
def test_a_command_is_copied(console: Page, has_clipboard_api: bool) -> None:
    console.context.grant_permissions(["clipboard-read", "clipboard-write"])
    console.evaluate("navigator.clipboard.writeText('earlier')")
    if not has_clipboard_api:
        console.evaluate("navigator.clipboard.writeText = undefined")
    command = console.locator(".command").last
    command.get_by_role("button", name="Copy command").click()
    assert console.evaluate("navigator.clipboard.readText()") == command.locator("code").inner_text()
