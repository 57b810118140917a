"""`petcd console` with a client certificate: who gets its permissions, and the pages they see."""

import json
import os
import pty
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from itertools import islice
from urllib.parse import urlsplit

import pytest

from petcd.api.console.local_users import socket_owner
from tests.support.tls.certificate_users import SecuredMember, secured_member
from tests.support.tools import browser as browser_module
from tests.support.tools.browser import Browser

pytestmark = pytest.mark.timeout(400)

USERS = "/v3/auth/user/list"


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecuredMember]:
    with secured_member(tmp_path_factory.mktemp("member")) as found:
        yield found


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with closing(Browser(tmp_path_factory.mktemp("b"))) as found, pytest.MonkeyPatch.context() as m:
        m.setattr(browser_module, "PATIENCE_S", 60)
        found.resize(1440, 900)
        yield found
        assert found.complaints() == []


@contextmanager
def console(
    member: SecuredMember,
    client: str,
    address: str = "127.0.0.1:0",
    *,
    on_terminal: bool = False,
    index: int = 0,
) -> Iterator[str]:
    """Yield the printed URL that has this `index`."""
    command = [sys.executable, "-m", "petcd.cli.petcd", "console", "--listen-addr", address]
    env = os.environ | member.variables(client)
    reader, writer = pty.openpty() if on_terminal else os.pipe()
    streams = {"stdout": writer, "stderr": writer if on_terminal else None}
    with open(reader) as output, subprocess.Popen(command, env=env, **streams) as process:
        os.close(writer)
        try:
            urls = (line.split()[-1] for line in output if "#key=" in line)
            yield next(islice(urls, index, None))
        finally:
            process.terminate()


def post(url: str, path: str, **headers: str) -> tuple[int, str]:
    with closing(HTTPConnection(urlsplit(url).netloc, timeout=60)) as connection:
        connection.request("POST", path, "{}", {"x-console-key": url.split("=")[1], **headers})
        response = connection.getresponse()
        return response.status, response.read().decode()


def log_in(page: Browser) -> None:
    page.type("input[name=username]", "root")
    page.type("input[type=password]", "secret")
    page.click("Log in", "dialog button")
    page.see("Log out", ".who")


def test_the_root_certificate_opens_every_page(member: SecuredMember, page: Browser) -> None:
    with console(member, "root") as url:
        page.go(url)
        page.see("root", ".who")
        page.see("WAL fsync", ".charts")
        page.see("live", ".state")
        for name, text in (
            *(("Cluster", member.url), ("Users", "app"), ("Audit", "/private"), ("Keys", "app")),
            *(("Changes", "Changes"), ("Recipes", "No lock is held")),
            *(("Leases", "Leases"), ("Files", "Import")),
        ):
            page.click(name, "nav a")
            page.see(text, "main")
            assert not page.text("dialog") and "denied:" not in page.text()
        page.click("Audit", "nav a")  # now with the member's ID
        page.see("m1", "header select")
        page.see("/private", ".audit")
        assert page.run("return [document.cookie, location.hash]") == ["", "#/audit"]
        page.run("document.querySelector('[aria-label*=themes]').click()")
        theme = page.wait("document.documentElement.dataset.theme")
        page.go(url.replace("127.0.0.1", "localhost"))
        log_in(page)
    with console(member, "app", urlsplit(url).netloc) as restarted:
        page.go(restarted.replace("127.0.0.1", "localhost"))
        page.wait("sessionStorage.getItem('key') == arguments[0]", restarted.split("=")[1])
        page.go(restarted)
        page.see("app", ".who")
        assert page.run("return document.documentElement.dataset.theme") == theme


def test_another_certificate_has_only_its_own_permissions(member, page: Browser) -> None:
    with console(member, "app") as url:
        page.go(url)
        page.see("WAL fsync", ".charts")
        page.click("Keys", "nav a")
        page.see("color", "main")
        assert "private" not in page.text() and not page.text("dialog")
        assert post(url, USERS)[0] == post(url, "/console/api/audit-log")[0] == 403
        page.click("Log in", ".who button")
        log_in(page)
        page.see("private", "main")


def test_a_certificate_without_a_user_leads_to_the_login(member, page: Browser) -> None:
    with console(member, "stranger") as url:
        page.go(url)
        log_in(page)
        page.see("live", ".state")


def test_the_permissions_need_the_key_the_origin_and_no_other_login(member: SecuredMember) -> None:
    with console(member, "root", "localhost:0") as url:
        assert json.loads(post(url, USERS)[1])["users"] == ["app", "root"]
        assert post(url, USERS, authorization="expired.1")[0] == 401
        assert "user name is empty" in post(url, USERS, host="[::ffff:7f00:1]")[1]
        for path in USERS, "/console/api/identity", "/console/api/audit-log":
            assert post(url[:-1], path)[0] == 403
            assert post(url, path, origin="http://127.0.0.1:1")[0] == 403
            assert post(url, path, host="rebound.example")[0] == 421


def test_a_browser_that_cannot_resolve_the_subdomain_gets_the_login(member, tmp_path) -> None:
    with closing(Browser(tmp_path, "--host-resolver-rules=MAP *.localhost ~NOTFOUND")) as page:
        for options in {}, {"on_terminal": True, "index": 1}:
            with console(member, "root", **options) as url:
                page.go(url)
                log_in(page)
                page.see("live", ".state")
                assert page.run("return location.hostname") == "127.0.0.1"


def test_the_second_url_never_selects_the_certificates_user(member: SecuredMember) -> None:
    with console(member, "root", on_terminal=True, index=1) as url:
        assert "user name is empty" in post(url, USERS)[1]
        assert post(url, "/console/api/audit-log")[0] != 200
        assert json.loads(post(url, "/console/api/identity")[1]) == {"user": "", "host": ""}


def leave_service_worker(page: Browser, folder) -> str:
    """Leave a service worker that replaces the console's page, and return the server's address."""
    (folder / "favicon.ico").touch()
    (folder / "worker.js").write_text(
        "onfetch = (event) => { if (event.request.mode == 'navigate') "
        "event.respondWith(new Response('replaced')) }"
    )
    handler = partial(SimpleHTTPRequestHandler, directory=folder)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        address = f"127.0.0.1:{server.server_port}"
        try:
            page.go(f"http://{address}/")
            page.run(
                "const all = navigator.serviceWorker; "
                "return all.register('/worker.js').then(() => all.ready).then(() => true)"
            )
        finally:
            server.shutdown()
    return address


def test_a_service_worker_of_an_earlier_server_gets_no_permissions(member, tmp_path) -> None:
    with closing(Browser(tmp_path)) as page:
        address = leave_service_worker(page, tmp_path)
        with console(member, "root", address, on_terminal=True) as url:
            page.go(url)
            page.see("root", ".who")
            page.go(f"http://{address}/console/")
            page.see("replaced")
            fetch = (
                "const [path, method, key] = arguments; "
                "return fetch(path, {method, headers: {'x-console-key': key}}).then(r => r.text())"
            )
            key = url.split("=")[1]
            assert "user name is empty" in page.run(fetch, USERS, "POST", key)
            assert "authentication is required" in page.run(fetch, "/v3/keys/a", "GET", key)


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="the kernel lacks IPv6")
def test_no_name_is_used_if_another_server_has_the_ipv6_port(member: SecuredMember) -> None:
    with console(member, "root") as url:
        port = urlsplit(url).port
        with pytest.raises(OSError, match="in use"):
            socket.create_server(("::1", port), family=socket.AF_INET6)
    with (
        socket.create_server(("::1", port), family=socket.AF_INET6),
        console(member, "root", f"127.0.0.1:{port}", on_terminal=True) as url,
    ):
        assert urlsplit(url).hostname == "127.0.0.1" and post(url, USERS)[0] == 200
        assert "user name is empty" in post(url, USERS, origin=f"http://127.0.0.1:{port}")[1]


def test_only_an_open_connection_has_an_owner() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        there = server.getsockname()
        with socket.create_connection(there) as client:
            here = client.getsockname()
            assert socket_owner(here, there) == (os.geteuid() if sys.platform == "linux" else None)
        assert socket_owner(here, there) is socket_owner(there, ("127.0.0.1", 1)) is None
