"""Fixtures and steps for the tests of the console's live view, recipes and logins."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

import petcd
from tests.support.tools.browser import Browser

# Holds back or loses the responses to the requests whose URL ends with a text.
DISTURB = """
const [path, action] = arguments;
const send = fetch;
window.held = [];
window.release = () => { window.fetch = send; held.forEach((go) => go()); };
window.fetch = async (url, request) => {
  const response = await send(url, request);
  if (!String(url).endsWith(path)) return response;
  if (action === "lose") throw new TypeError("Failed to fetch");
  await new Promise((go) => held.push(go));
  return response;
};
"""
LEAVE = "dispatchEvent(new PageTransitionEvent('pagehide'))"
RETURN = "dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true }))"


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with closing(Browser(tmp_path_factory.mktemp("browser"))) as session:
        session.resize(1440, 900)
        yield session


@pytest.fixture
def page(browser: Browser) -> Iterator[Browser]:
    """The browser, which leaves the console after the test. A script error fails the test."""
    yield browser
    complaints = browser.complaints()
    browser.run("if (document.querySelector('nav')) sessionStorage.clear(), localStorage.clear()")
    browser.go("about:blank")
    assert complaints == []


def log_in(page: Browser, user: str = "root", password: str = "r") -> None:
    page.type("input[name=username]", user)
    page.type("input[type=password]", password)
    page.click("Log in", "dialog button")
    page.see("Log out", ".who")


def use_chinese(page: Browser) -> None:
    page.click("Switch to Chinese")
    page.see("概览", "nav")


def see_value(page: Browser, value: str) -> None:
    page.wait("document.querySelector('textarea.value')?.value === arguments[0]", value)


def see_rows(page: Browser, *names: str) -> None:
    """Wait until the key tree or the search has exactly these rows."""
    rows = "[...document.querySelectorAll('.row .name')].map((each) => each.innerText)"
    page.wait(f"{rows}.join() === arguments[0]", ",".join(names))


def add_dead_job(client: petcd.Client[str], queue: str, id: str, error: str) -> None:
    with client.queue(queue, attempts=1) as jobs:
        jobs.push(f"value of {id}", id=id)
        with pytest.raises(RuntimeError), jobs.pull(timeout=30):
            raise RuntimeError(error)


def post(url: str, path: str, body: object = None, token: str = "") -> tuple[int, dict]:
    """Send a JSON request to a member, or to the `petcd console` that has printed `url`."""
    headers = {"x-console-key": url.partition("#key=")[2]} | (
        {"authorization": token} if token else {}
    )
    with closing(HTTPConnection(urlsplit(url).netloc, timeout=60)) as connection:
        connection.request("POST", path, json.dumps(body or {}), headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read())


def is_valid(url: str, token: str) -> bool:
    status, body = post(url, "/v3/kv/range", {"key": "YQ=="}, token)
    assert status in (200, 401), body
    return status == 200


@contextmanager
def petcd_console(*flags: str, variables: dict[str, str] | None = None) -> Iterator[str]:
    """Run `petcd console`, and yield the URL that it prints."""
    command = [sys.executable, "-m", "petcd.cli.petcd", "console", "--listen-addr=127.0.0.1:0"]
    env = os.environ | (variables or {})
    with subprocess.Popen(
        [*command, *flags], env=env, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield next(line.split()[-1] for line in process.stdout if "#key=" in line)
        finally:
            process.terminate()
