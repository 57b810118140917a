"""Takes screenshots of every page of the web console, in both themes, at phone and desktop width.

    ./dev exec env PYTHONPATH=. python tests/support/docs/screenshots.py DIRECTORY [--readme]

The pages show a three-member cluster with example data, after `--seconds` of example traffic. The
last pictures show the cluster after one member and then its quorum have failed.
"""

import argparse
import json
import math
import random
import shutil
import tempfile
import threading
import time
from base64 import b64encode
from contextlib import ExitStack, suppress
from http.client import HTTPConnection
from pathlib import Path

import petcd
from tests.support.tools.browser import Browser

README_PICTURE = Path(__file__).parents[3] / "docs/getting-started/console.png"
PASSWORD = "example"
# The prefix that each application writes, its requests per second, and its value size.
APPLICATIONS = {
    "scheduler": ("scheduler/state/", 9, 9_000),
    "checkout": ("sessions/eu/", 16, 300),
    "inventory": ("inventory/items/", 5, 700),
}
SERVER_SETTINGS = {
    "heartbeat_interval": 300,
    "election_timeout": 3000,
    "quota_backend_bytes": 10**8,
}
SETTINGS = {"replicas": 3, "currency": "EUR", "timeouts": {"connect_ms": 250, "read_ms": 2000}}
PAGES = {
    "overview": "overview",
    "usage": "overview/inventory/",
    "keys": "keys",
    "key": "keys/config/checkout/settings.json",
    **{name: name for name in ("watch", "cluster", "recipes", "leases", "users", "audit")},
    "transfer": "transfer",
}
ENDLESS = ("watch", "audit")  # pages whose lists are too long for one picture


def add_data(client: petcd.Client[str], held: ExitStack) -> None:
    """Write the example data. `held` keeps the locks and registrations alive."""
    for name, (prefix, _, _) in APPLICATIONS.items():
        client.roles.add(name)
        client.roles.grant(name, "readwrite", prefix=prefix)
        client.users.grant(name, name)
        client[f"config/{name}/settings.json"] = json.dumps(SETTINGS, indent=2)
        held.enter_context(client.watch(prefix=f"config/{name}/"))
    for prefix, count, size in (
        *(("inventory/items", 500, 9_000), ("inventory/warehouses", 40, 20_000)),
        *(("certificates", 60, 22_000), ("sessions/us", 400, 4_000), ("features", 48, 900)),
    ):
        for number in range(count):
            client[f"{prefix}/{number:04}"] = "x" * size
    for number in range(400):
        client["scheduler/state/0000"] = f"{number:>20000}"
    for name, address in (("checkout", "10.0.0.7:80"), ("checkout", "10.0.0.8:80")):
        held.enter_context(client.registry().register(name, address))
    held.enter_context(client.lock("nightly-report"))
    queue = held.enter_context(client.queue("emails"))
    for number in range(12):
        queue.push(f"order {number}")


def send_traffic(server: petcd.Server, user: str, host: str, stop: threading.Event) -> None:
    """Read and write as `user`, from the loopback address `host`, at a slowly changing rate."""
    connection = HTTPConnection("127.0.0.1", server.port, timeout=30, source_address=(host, 0))
    prefix, rate, size = APPLICATIONS[user]
    headers: dict[str, str] = {}

    def post(path: str, **body: str) -> dict:
        connection.request("POST", f"/v3/{path}", json.dumps(body), headers)
        return json.loads(connection.getresponse().read())

    headers["authorization"] = post("auth/authenticate", name=user, password=PASSWORD)["token"]
    with suppress(OSError):
        while not stop.wait(1 / rate / (1 + 0.5 * math.sin(time.monotonic() / (10 + rate)))):
            key = b64encode(f"{prefix}{random.randrange(rate - 4) ** 2:04}".encode()).decode()
            if random.random() < 0.4:
                value = json.dumps({"updated": round(time.time()), "owner": user}).ljust(size)
                post("kv/put", key=key, value=b64encode(value.encode()).decode())
            else:
                post("kv/range", key=key)


def take(browser: Browser, folder: Path, name: str, path: str) -> None:
    """Take the four pictures of one page. A picture is tall enough to show the whole page."""
    browser.run("location.hash = arguments[0]", f"#/{path}")
    time.sleep(2)
    for width, height in ((1440, 900), (390, 844)):
        browser.resize(width, height)
        hidden = "const m = document.querySelector('main'); return m.scrollHeight - m.clientHeight"
        browser.resize(width, height + (0 if name in ENDLESS else int(str(browser.run(hidden)))))
        for theme in ("light", "dark"):
            browser.run("document.documentElement.dataset.theme = arguments[0]", theme)
            browser.picture(folder / f"{name}-{width}-{theme}.png")


def take_all(server: petcd.Server, browser: Browser, folder: Path) -> None:
    browser.go(server.endpoint)
    browser.devtools("Emulation.setScrollbarsHidden", hidden=True)
    browser.type("input[name=username]", "root")
    browser.type("input[type=password]", PASSWORD)
    browser.click("Log in", "dialog button")
    browser.see("Healthy", ".members")
    browser.see("scheduler", ".bars")
    browser.wait("!document.querySelector('.usage').innerText.includes('Estimated')")
    for name, path in PAGES.items():
        take(browser, folder, name, path)
    browser.run("location.hash = '#/cluster'")
    browser.click("Add a member")
    take(browser, folder, "add-member", "cluster")
    browser.click("Cancel")
    server.kill("m3")
    browser.see("m3", ".banner")
    take(browser, folder, "member-down", "cluster")
    server.kill("m2")
    browser.see("no quorum", ".banner")
    take(browser, folder, "no-quorum", "overview")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("directory", type=Path, help="where to save the pictures")
    parser.add_argument("--seconds", type=float, default=50, help="duration of the traffic")
    parser.add_argument("--readme", action="store_true", help="also replace the README's picture")
    chosen = parser.parse_args()
    chosen.directory.mkdir(parents=True, exist_ok=True)
    stop, users = threading.Event(), dict.fromkeys(("root", *APPLICATIONS), PASSWORD)
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        files = {name: str(work / name) for name in ("data_dir", "backup_dir", "audit_log")}
        server = petcd.Server(members=3, users=users, **SERVER_SETTINGS, **files)
        stack.enter_context(server)
        add_data(stack.enter_context(server.client()), stack)
        for number, user in enumerate(APPLICATIONS, 11):
            arguments = (server, user, f"127.0.0.{number}", stop)
            threading.Thread(target=send_traffic, args=arguments, daemon=True).start()
        stack.callback(server.restart)  # releasing the locks needs a quorum
        stack.callback(stop.set)
        time.sleep(chosen.seconds)
        browser = Browser(work)
        stack.callback(browser.close)
        take_all(server, browser, chosen.directory)
        print(*browser.complaints(), sep="\n", end="")
    if chosen.readme:
        shutil.copy(chosen.directory / "overview-1440-light.png", README_PICTURE)


if __name__ == "__main__":
    main()
