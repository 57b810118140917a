"""Fixtures and steps for the tests of the console's key browser."""

import json
from collections.abc import Iterator

import pytest

import petcd
from tests.support.tools.browser import Browser

BIG_LEASE = (1 << 62) + 1  # a JavaScript number would round this ID
# Counts the page's write transactions, and lets a test hold back or fail the one with a number.
INTERCEPT = """
const [number, action] = arguments;
const send = fetch;
window.writes = 0;
window.fetch = async (url, request) => {
  if (!request.body?.includes("request_put") || ++writes !== number) return send(url, request);
  if (action === "hold") await new Promise((go) => (window.release = go));
  if (action === "lose the request") throw new TypeError("Failed to fetch");
  return send(url, request);
};
"""

Client = petcd.Client[str]


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    session = Browser(tmp_path_factory.mktemp("browser"))
    session.resize(1440, 900)
    yield session
    session.close()


def leave(browser: Browser) -> None:
    if browser.text("nav"):
        browser.run("sessionStorage.clear()")
    browser.go("about:blank")


def open_keys(browser: Browser, server: petcd.Server) -> None:
    leave(browser)
    browser.go(f"{server.endpoint}/console/#/keys")


@pytest.fixture
def page(browser: Browser, petcd_server: petcd.Server) -> Iterator[Browser]:
    open_keys(browser, petcd_server)
    browser.see("live", ".state")
    yield browser
    complaints = browser.complaints()
    leave(browser)  # The next test deletes the open key, which would count as an unsaved change.
    assert complaints == []


def stored(client: Client, prefix: str | bytes = "") -> dict[bytes, tuple[bytes, int]]:
    return {kv.raw_key: (kv.raw_value, kv.lease) for kv in client.range(prefix=prefix)}


def grant(page: Browser, lease: int) -> int:
    script = "return fetch('/v3/lease/grant', {method: 'POST', body: arguments[0]}).then(r => r.ok)"
    assert page.run(script, json.dumps({"ID": str(lease), "TTL": 600}))
    return lease


def choose(page: Browser, selector: str, value: str) -> None:
    page.wait("document.querySelector(arguments[0])", selector)
    page.run(
        """const select = document.querySelector(arguments[0]);
        select.value = arguments[1];
        select.dispatchEvent(new Event("change"))""",
        selector,
        value,
    )
