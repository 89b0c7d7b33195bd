"""Schemas and the catalog in a real browser."""

from playwright.sync_api import Page, expect

from audit import audit
from deployment import Deployment

COUPON = 'syntax = "proto3";\nmessage Coupon {\n  string code = 1;\n}\n'


def test_a_version_is_checked_before_it_is_registered(console: Page, cluster: Deployment) -> None:
    cluster.cli("schema register coupons /dev/stdin --format protobuf", COUPON)
    for name in ["Schemas", "coupons", "New version"]:
        console.get_by_role("link", name=name, exact=True).click()
    console.get_by_label("Definition").fill(COUPON.replace("string", "int32"))
    console.get_by_role("button", name="Show dry run").click()
    expect(console.get_by_role("rowheader", name="Coupon.code")).to_be_visible()
    audit(console)

    compatible = COUPON.replace("}", "  int32 percent = 2;\n}")
    console.get_by_label("Definition").fill(compatible)
    console.get_by_role("button", name="Show dry run").click()
    expect(console.get_by_role("insertion")).to_have_text("int32 percent = 2;")
    audit(console)
    console.get_by_role("button", name="Register schema").click()
    expect(console.get_by_text("registered as coupons@2")).to_be_visible()
    assert cluster.cli("schema get coupons@2").strip() == compatible.strip()


def test_each_export_equals_the_output_of_the_cli(console: Page, cluster: Deployment) -> None:
    console.get_by_role("link", name="Catalog").click()
    console.get_by_text("Export", exact=True).click()
    audit(console)
    links = console.locator("a[download]")
    expect(links).to_have_count(6)
    for link in links.all():
        with console.expect_download() as download:
            link.click()
        name, extension = download.value.suggested_filename.split(".")
        expected = cluster.cli(f"catalog -o {extension} {'--asyncapi' if name == 'asyncapi' else ''}")
        assert download.value.path().read_text().strip() == expected.strip()
