"""Debian's Firefox without a window, driven over WebDriver BiDi, which needs no geckodriver.

Node.js relays the messages to Firefox's WebSocket. Firefox reaches only loopback addresses, because
its proxy for all other hosts is an unused port. Source: W3C WebDriver BiDi.
"""

import base64
import json
import os
import signal
import subprocess
from pathlib import Path

from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.harness.external_tools import require_tool
from tests.support.tools.browser import KEYS, Browser, BrowserError

RELAY = """
const socket = new WebSocket(process.argv[1]);
socket.onmessage = ({ data }) => console.log(data);
socket.onclose = () => process.exit();
socket.onopen = () => require("readline").createInterface({ input: process.stdin })
  .on("line", (line) => socket.send(line));
"""
CENTER_OF_LAST = """(() => {
  const found = [...document.querySelectorAll(arguments[1])].filter((e) => e.checkVisibility()
    && !e.disabled && [e.innerText, e.ariaLabel].some((t) => t?.trim().startsWith(arguments[0])));
  found.at(-1)?.scrollIntoView({ block: "nearest" });
  const box = found.at(-1)?.getBoundingClientRect();
  return box && [Math.round(box.x + box.width / 2), Math.round(box.y + box.height / 2)];
})()"""
CONTROL = "\ue009"


class Firefox(Browser):
    """One session in an empty profile. It offers `Browser`'s steps, but not `devtools`."""

    def __init__(self, folder: Path) -> None:
        require_tool("firefox-esr")
        require_tool("node")
        port, proxy, log = free_port(), free_port(), folder / "firefox.log"
        settings: dict[str, object] = {"type": 1, "failover_direct": False, "allow_bypass": False}
        settings |= {"http": "127.0.0.1", "ssl": "127.0.0.1", "http_port": proxy, "ssl_port": proxy}
        lines = (f'user_pref("network.proxy.{k}", {json.dumps(v)});' for k, v in settings.items())
        (folder / "user.js").write_text("\n".join(lines))
        flags = "--headless", "--no-remote", "--profile", folder, f"--remote-debugging-port={port}"
        with log.open("wb") as output:
            self._process = subprocess.Popen(
                ["firefox-esr", *flags],
                env=os.environ | {"HOME": str(folder)},
                stdout=output,
                stderr=output,
                process_group=0,
            )
        self._relay: subprocess.Popen[str] | None = None
        self._errors: list[str] = []
        self._sent = 0
        try:
            wait_until(lambda: "BiDi listening" in log.read_text(), log.read_text, timeout_s=120)
            command = ["node", "-e", RELAY, f"ws://127.0.0.1:{port}/session"]
            pipe = subprocess.PIPE
            self._relay = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
            self._send("session.new", capabilities={})
            self._send("session.subscribe", events=["log.entryAdded"])
            self._context = self._send("browsingContext.getTree")["contexts"][0]["context"]
        except BaseException:
            self.close()
            raise

    def _send(self, method: str, **params: object) -> dict:
        self._sent += 1
        message = {"id": self._sent, "method": method, "params": params}
        print(json.dumps(message), file=self._relay.stdin, flush=True)
        for message in map(json.loads, self._relay.stdout):
            if message["type"] == "error":
                raise BrowserError(message["message"])
            if message["type"] == "success":
                return message["result"]
            if message["params"].get("level") == "error":
                self._errors.append(message["params"]["text"])
        raise BrowserError("Firefox has closed the connection")

    def close(self) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait(10)
        if self._relay is not None:
            self._relay.kill()
            self._relay.communicate()

    def go(self, url: str) -> None:
        self._send("browsingContext.navigate", context=self._context, url=url, wait="complete")

    def resize(self, width: int, height: int) -> None:
        viewport = {"width": width, "height": height}
        self._send("browsingContext.setViewport", context=self._context, viewport=viewport)

    def run(self, script: str, *arguments: object) -> object:
        call = f"(async function () {{ {script} }})(...{json.dumps(arguments)})"
        done = self._send(
            "script.evaluate",
            expression=f"{call}.then((value) => JSON.stringify(value ?? null))",
            target={"context": self._context},
            awaitPromise=True,
        )
        if done["type"] != "success":
            raise BrowserError(done["exceptionDetails"]["text"])
        return json.loads(done["result"]["value"])

    def _perform(self, kind: str, actions: list[dict]) -> None:
        source = {"type": kind, "id": kind, "actions": actions}
        self._send("input.performActions", context=self._context, actions=[source])

    def _click(self, text: str, selector: str) -> None:
        x, y = self.wait(CENTER_OF_LAST, text, selector)
        buttons = [{"type": kind, "button": 0} for kind in ("pointerDown", "pointerUp")]
        self._perform("pointer", [{"type": "pointerMove", "x": x, "y": y}, *buttons])

    def type(self, selector: str, text: str, *, clear: bool = True) -> None:
        self.click("", selector)
        if clear:
            steps = ("keyDown", CONTROL), ("keyDown", "a"), ("keyUp", "a"), ("keyUp", CONTROL)
            self._perform("key", [{"type": kind, "value": key} for kind, key in steps])
        self.press(*text)

    def press(self, *names: str) -> None:
        keys = [KEYS.get(name, name) for name in names]
        self._perform("key", [{"type": t, "value": k} for k in keys for t in ("keyDown", "keyUp")])

    def complaints(self) -> list[str]:
        self.run("")
        errors, self._errors = self._errors, []
        return errors

    def picture(self, path: str | Path) -> None:
        shot = self._send("browsingContext.captureScreenshot", context=self._context)
        Path(path).write_bytes(base64.b64decode(shot["data"]))
