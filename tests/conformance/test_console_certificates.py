"""`petcd console` with a client certificate: who gets its permissions, and the pages they see."""

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from urllib.parse import urlsplit

import browser as browser_module
import pytest
from browser import Browser
from certificate_users import SecuredMember, secured_member

from petcd.api.console.local_users import socket_owner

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
def console(member: SecuredMember, client: str, address: str = "127.0.0.1:0") -> Iterator[str]:
    command = [sys.executable, "-m", "petcd.cli.petcd", "console", "--listen-addr", address]
    env = os.environ | member.variables(client)
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout.readline().split()[1]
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
    with console(member, "app", urlsplit(url).netloc) as restarted:
        page.go(restarted)
        page.see("app", ".who")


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
        for path in USERS, "/console/api/identity", "/console/api/audit-log":
            assert post(url[:-1], path)[0] == 403
            assert post(url, path, origin="http://127.0.0.1:1")[0] == 403
            assert post(url, path, host="rebound.example")[0] == 421


def test_only_an_open_connection_has_an_owner() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        there = server.getsockname()
        with socket.create_connection(there) as client:
            here = client.getsockname()
            assert socket_owner(here, there) == (os.geteuid() if sys.platform == "linux" else None)
        assert socket_owner(here, there) is socket_owner(there, ("127.0.0.1", 1)) is None
