"""A real Chromium without a window, driven over WebDriver.

The browser connects only to the tests' servers, because its background traffic is disabled. Source:
W3C WebDriver.
"""

import base64
import json
import os
import shutil
import signal
import subprocess
import time
from contextlib import suppress
from http.client import HTTPConnection
from pathlib import Path

from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.harness.external_tools import missing_tool

DRIVER, SHELL = shutil.which("chromedriver"), shutil.which("chromium-headless-shell")
CHROMIUM = SHELL or shutil.which("chromium")  # the shell has the same engine, and needs less CPU
QUIET = (
    *("--headless", "--disable-gpu", "--disable-quic", "--no-first-run"),
    *("--disable-background-networking", "--disable-component-update", "--disable-sync"),
    # Fewer processes need less CPU time. Do not add `--in-process-gpu`: its thread calls `setenv`,
    # which crashes the browser if another thread is in `getenv`.
    "--enable-features=NetworkServiceInProcess2",
    # Reuse one renderer process for all pages, and start none for the address bar.
    *("--process-per-site", "--disable-site-isolation-trials"),
    "--disable-features=SpareRendererForSitePerProcess,WebUIOmniboxPopup,WebUIOmniboxAimPopup",
)
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
KEYS = {"Enter": "\ue007", "Escape": "\ue00c", "Down": "\ue015", "Right": "\ue014", "Tab": "\ue004"}
PATIENCE_S = 15.0


class BrowserError(Exception):
    """An error from the driver."""


class StaleElement(BrowserError):
    """The element is no longer on the page."""


class Browser:
    """One session in an empty profile."""

    def __init__(self, folder: Path, *flags: str) -> None:
        if not (DRIVER and CHROMIUM):
            missing_tool("needs Debian's packages chromium and chromium-driver")
        port = free_port()  # With port 0, the driver takes an IPv6 port that IPv4 may be using.
        log = folder / "driver.log"
        with log.open("wb") as errors:
            self._driver = subprocess.Popen(
                [DRIVER, f"--port={port}"],
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                process_group=0,
            )
        assert self._driver.stdout is not None
        if not any("started successfully" in line for line in self._driver.stdout):
            self._driver.communicate()
            raise BrowserError(f"the driver exited: {log.read_text()}")
        self._connection = HTTPConnection("127.0.0.1", port, timeout=60)
        self._session = ""
        arguments = [*QUIET, *flags]
        if os.getuid() == 0:
            arguments.append("--no-sandbox")
        wanted = {
            "browserName": "chrome-headless-shell" if SHELL else "chrome",
            "goog:chromeOptions": {"binary": CHROMIUM, "args": arguments},
            "goog:loggingPrefs": {"browser": "ALL"},
        }
        try:
            created = self._ask("POST", "/session", {"capabilities": {"alwaysMatch": wanted}})
        except BaseException:
            self.close()
            raise
        self._session = f"/session/{created['sessionId']}"

    def _ask(self, method: str, path: str, body: object = None) -> object:
        text = None if method != "POST" else json.dumps(body or {})
        headers = {"content-type": "application/json"}
        self._connection.request(method, self._session + path, text, headers)
        value = json.loads(self._connection.getresponse().read())["value"]
        if isinstance(value, dict) and "error" in value:
            kind = StaleElement if value["error"] == "stale element reference" else BrowserError
            raise kind(value["message"].splitlines()[0])
        return value

    def close(self) -> None:
        """End the browser and its driver."""
        try:
            self._session = ""
            self._ask("POST", "/shutdown")  # also deletes the temporary profile
            self._driver.wait(30)
        finally:
            # Debian starts the headless shell from a script, and the driver ends only the script.
            with suppress(ProcessLookupError):
                os.killpg(self._driver.pid, signal.SIGKILL)
            self._driver.wait(10)
            self._driver.stdout.close()
            self._connection.close()

    def go(self, url: str) -> None:
        self._ask("POST", "/url", {"url": url})

    def resize(self, width: int, height: int) -> None:
        """The size of the page, whatever a window may have."""
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}
        self.devtools("Emulation.setDeviceMetricsOverride", **metrics)

    def devtools(self, command: str, **parameters: object) -> object:
        return self._ask("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def run(self, script: str, *arguments: object) -> object:
        """The value of a script that says `return`; a promise is waited for."""
        return self._ask("POST", "/execute/sync", {"script": script, "args": arguments})

    def wait(self, condition: str, *arguments: object) -> object:
        """Until an expression is true; returns it."""
        return wait_until(
            lambda: self.run(f"return {condition}", *arguments),
            lambda: f"{condition}\n{self.text()[:2000]}",
            timeout_s=PATIENCE_S,
            interval_s=0.05,
        )

    def text(self, selector: str = "body") -> str:
        """The visible text of an element."""
        return str(
            self.run("return document.querySelector(arguments[0])?.innerText ?? ''", selector)
        )

    def see(self, text: str, selector: str = "body") -> None:
        """Wait for a text."""
        self.wait(
            "[...document.querySelectorAll(arguments[1])]"
            ".some(e => e.innerText.includes(arguments[0]))",
            text,
            selector,
        )

    def click(self, text: str, selector: str = "button, a, .row, summary") -> None:
        """Click the element with this text or name. The last match on the page is on top."""
        until = time.monotonic() + PATIENCE_S
        while True:
            try:
                return self._click(text, selector)
            except StaleElement:  # A page may render several times while it loads or reconnects.
                if time.monotonic() > until:
                    raise

    def _click(self, text: str, selector: str) -> None:
        found = self.wait(
            "[...document.querySelectorAll(arguments[1])].filter(e => e.checkVisibility()"
            " && !e.disabled && [e.innerText, e.ariaLabel]"
            ".some(t => t?.trim().startsWith(arguments[0]))).at(-1)",
            text,
            selector,
        )
        self._ask("POST", f"/element/{found[ELEMENT]}/click")

    def type(self, selector: str, text: str, *, clear: bool = True) -> None:
        """Type into a field as people do."""
        found = self.wait(
            "[...document.querySelectorAll(arguments[0])].filter(e => e.checkVisibility()).at(-1)",
            selector,
        )
        if clear:
            self._ask("POST", f"/element/{found[ELEMENT]}/clear")
        self._ask("POST", f"/element/{found[ELEMENT]}/value", {"text": text})

    def press(self, *names: str) -> None:
        """Keys for what has the focus."""
        keys = [KEYS.get(name, name) for name in names]
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self._ask("POST", "/actions", {"actions": [{"type": "key", "id": "k", "actions": actions}]})

    def complaints(self) -> list[str]:
        """The page's errors and CSP violations since the last call, except connection errors."""
        logged = self._ask("POST", "/se/log", {"type": "browser"})
        return [entry["message"] for entry in logged if entry["source"] != "network"]

    def picture(self, path: str | Path) -> None:
        Path(path).write_bytes(base64.b64decode(str(self._ask("GET", "/screenshot"))))
