"""All tests share one seeded cluster and one browser. Each has its own cookies and storage."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page

from audit import record_errors
from browsing import chromium, new_page, sign_in
from deployment import Deployment, deploy
from seed import seed


@pytest.fixture(scope="session")
def cluster() -> Iterator[Deployment]:
    with deploy() as cluster:
        seed(cluster)
        yield cluster


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    with chromium() as browser:
        yield browser


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """A blank tab. The test fails if a page in it has an error."""
    page = new_page(browser)
    errors = record_errors(page)
    yield page
    page.context.close()
    assert not errors


@pytest.fixture
def console(page: Page, cluster: Deployment) -> Page:
    """The overview of node 1, signed in as the administrator."""
    sign_in(page, cluster.url(), cluster.admin_token)
    return page
