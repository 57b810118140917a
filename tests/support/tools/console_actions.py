"""A console in either language, with faults between the page and its member."""

from collections.abc import Iterator

import pytest

import petcd
from tests.support.tools.browser import Browser

# Applies each armed fault to the first request whose URL or body contains the fault's text.
FAULTS = """
const send = fetch;
const armed = (window.armed = []);
const hold = () => new Promise((go) => (window.release = () => { window.release = null; go(); }));
const lost = () => new TypeError("Failed to fetch");
window.sent = [];
window.fetch = async (url, request = {}) => {
  const text = `${url} ${request.body}`;
  const at = armed.findIndex(([part]) => text.includes(part));
  const [, fault] = at < 0 ? [] : armed.splice(at, 1)[0];
  if (window.isOffline || fault === "lose the request") throw lost();
  if (fault === "delay the request") {
    hold().then(() => send(url, { ...request, signal: null })).then(() => (window.arrived = true));
    throw lost();
  }
  if (fault === "hold the request") await hold();
  sent.push(text);
  const response = await send(url, request);
  if (!fault || fault === "hold the request") return response;
  if (fault === "hold the body") return hold().then(() => response);
  const body = await response.text();
  if (fault.startsWith("(")) return new Response(window.edit(body), response);
  if (fault === "hold and lose the response") await hold();
  window.isOffline = fault === "lose the connection";
  throw lost();
};
"""
SAVED_FILES = """
window.files = [];
URL.createObjectURL = (file) => { files.push(file); return "data:," };
"""


class Console:
    """Steps that take English texts, and look for them in the page's language."""

    def __init__(self, page: Browser, language: str) -> None:
        self.page = page
        self.language = language

    def open(self, endpoint: str, path: str = "keys", user: str = "") -> None:
        """Open a page. A user's password is the first letter of the name."""
        self.page.go(f"{endpoint}/console/icon.svg")
        self.page.run("sessionStorage.clear(); localStorage.language = arguments[0]", self.language)
        self.page.go(f"{endpoint}/console/#/{path}")
        if user:
            self.answer("Log in", username=user, password=user[0])
            self.page.see(user, ".who")
        self.page.wait("document.querySelector('main h1, main .keys')")
        self.page.run(FAULTS + SAVED_FILES)

    def t(self, text: str, **values: object) -> str:
        script = "return import('/console/words.js').then(({ t }) => t(...arguments))"
        translated = str(self.page.run(script, text, values))
        assert self.language == "en" or not translated.isascii(), text
        return translated

    def keys(self, count: int) -> str:
        return self.t("{n} key" if count == 1 else "{n} keys", n=count)

    def see(self, text: str, selector: str = "dialog", **values: object) -> None:
        self.page.see(self.t(text, **values), selector)

    def click(self, text: str, selector: str = "button", **values: object) -> None:
        self.page.click(self.t(text, **values), selector)

    def answer(self, text: str, **fields: str) -> None:
        """Fill in a dialog's fields, and choose one of its buttons."""
        for name, value in fields.items():
            self.page.type(f"dialog [name={name}]", value)
        self.click(text, "dialog button")

    def wait_for_no_dialog(self) -> None:
        self.page.wait("!document.querySelector('dialog, [data-busy]')")

    def show_key(self, path: str) -> None:
        self.page.run("location.hash = `#/keys/${arguments[0]}`", path)
        self.page.wait("document.querySelector('.pane:not([inert]) h2.key')")
        if path.isalnum():
            self.page.wait("document.querySelector('h2.key').innerText === arguments[0]", path)

    def arm(self, part: str, fault: str) -> None:
        """Apply `fault` to the next request with `part`. A function edits the response's text."""
        if fault.startswith("("):
            self.page.run(f"window.edit = {fault}")
        self.page.run("armed.push([...arguments])", part, fault)

    def wait_for_hold(self) -> None:
        self.page.wait("Boolean(window.release)")

    def release(self) -> None:
        self.wait_for_hold()
        self.page.run("release()")

    def count_sent(self, part: str) -> object:
        return self.page.run("return sent.filter((t) => t.includes(arguments[0])).length", part)


@pytest.fixture(params=["en", "zh"])
def console(
    browser: Browser, petcd_server: petcd.Server, request: pytest.FixtureRequest
) -> Iterator[Console]:
    """A console that has no page open yet. A script error fails the test."""
    yield Console(browser, request.param)
    complaints = browser.complaints()
    browser.go("about:blank")
    assert complaints == []
