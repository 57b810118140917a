"""The console with certificates, JWTs, etcd, older members and restarted processes, and Firefox."""

import asyncio
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdctl
from testkit.clusters import Cluster, fresh_members
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.harness.released import extract_release
from tests.support.tls.certificate_users import secured_member
from tests.support.tools import browser as browser_module
from tests.support.tools.browser import Browser
from tests.support.tools.commands import run
from tests.support.tools.console_sessions import (
    add_dead_job,
    browser,  # noqa: F401
    is_valid,
    log_in,
    page,  # noqa: F401
    petcd_console,
    post,
    see_rows,
    see_value,
)
from tests.support.tools.firefox import Firefox

# ruff: noqa: F811

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(autouse=True)
def _patience(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(browser_module, "PATIENCE_S", 60)


def url_of(member: Server) -> str:
    return f"http://127.0.0.1:{member.port}"


@contextmanager
def started(members: list[Server], *, has_auth: bool = True) -> Iterator[Cluster]:
    """Start a cluster. With `has_auth`, root has the password `r`."""
    with closing(Cluster(members)) as cluster:
        asyncio.run(cluster.start())
        for line in ("user add root:r", "user grant-role root root", "auth enable") * has_auth:
            words = f"--endpoints={url_of(members[0])}", "--command-timeout=60s"
            assert run(etcdctl, *line.split(), *words).code == 0
        yield cluster


def revive_the_dead_job(page: Browser, queue: str) -> None:
    page.click("Recipes", "nav a")
    page.click(queue, "td a")
    page.see("it has failed", "[aria-label='Dead letters'] td")
    page.click("Revive")
    page.click("Revive", "dialog button")
    page.see("was revived", ".note")
    page.see("Waiting", "[aria-label=Jobs] td")


def test_the_newest_changes_are_listed_after_a_restart_of_the_pages_member(page: Browser) -> None:
    with started(fresh_members(["petcd"] * 3), has_auth=False) as cluster:
        here, there, _ = cluster.members
        page.go(f"{url_of(here)}/console/#/watch")
        page.see("Nothing has changed")
        here.stop()
        page.see("disconnected", ".state")
        with petcd.Client(url_of(there), timeout=60) as client:
            for start in range(0, 6000, 10):
                client.transaction(then=[petcd.Put(f"k/{start + n}", "") for n in range(10)])
        asyncio.run(cluster.restart(here))
        page.see("k/5999", ".changes li:first-child")
        page.see("5,500 older changes are not listed", ".changes")
        page.click("Keys", "nav a")
        page.see("6,000 keys", ".told")


def test_a_frozen_member_is_not_live(page: Browser) -> None:
    with started([Server("petcd")], has_auth=False) as cluster:
        (member,) = cluster.members
        page.go(f"{url_of(member)}/console/#/keys")
        page.see("live", ".state")
        cluster.pause(member)
        page.see("disconnected", ".state")
        cluster.resume(member)
        page.see("live", ".state")


def test_a_certificates_user_sees_and_changes_only_its_own_jobs(
    page: Browser, tmp_path: Path
) -> None:
    with secured_member(tmp_path) as member:
        variables = member.variables()
        pair, ca = variables["ETCDCTL_CERT"], variables["ETCDCTL_CACERT"]
        with petcd.Client(member.url, tls=petcd.Tls(ca=ca, cert=pair, key=pair)) as root:
            for queue in ("/app/mails", "/secret"):
                add_dead_job(root, queue, "job", "it has failed")
            with petcd_console(variables=member.variables("app")) as url:
                page.go(url)
                page.see("live", ".state")
                revive_the_dead_job(page, "/app/mails")
                page.run("location.hash = '#/recipes//secret'")
                page.see("Permission denied", "main")
            assert root.queue("/app/mails").get("job").state == "waiting"
    assert '"/app/mails/dead/' in (tmp_path / "audit.log").read_text()


def test_an_expired_jwt_ends_the_live_view_and_a_logout_says_that_a_jwt_stays_valid(
    page: Browser, tmp_path: Path
) -> None:
    (tmp_path / "key").write_text("k" * 32)
    tokens = f"--auth-token=jwt,sign-method=HS256,priv-key={tmp_path}/key,ttl=15s"
    with started([Server("petcd", tokens, "--bcrypt-cost=4")]) as cluster:
        url = url_of(cluster.members[0])
        page.go(f"{url}/console/#/keys")
        log_in(page)
        page.see("live", ".state")
        page.see("login expired", ".state")
        with petcd.Client(url, user="root", password="r") as root:
            root["meanwhile"] = "1"
        page.click("Log in")
        log_in(page)
        see_rows(page, "meanwhile")
        page.click("Log out")
        page.see("stays valid until it expires", ".note")


@pytest.mark.real_etcd
def test_petcd_console_shows_an_etcd_and_explains_its_outage_without_a_login(page: Browser) -> None:
    with started(fresh_members(["etcd"] * 3, "--bcrypt-cost=4")) as cluster:
        first, *others = cluster.members
        endpoints = f"--endpoints={','.join(map(url_of, cluster.members))}"
        with petcd_console(endpoints) as url:
            with (
                petcd.Client(url_of(first), user="root", password="r") as root,
                root.lock("deploy"),
            ):
                add_dead_job(root, "mails", "job", "it has failed")
                page.go(url)
                log_in(page)
                page.click("Recipes", "nav a")
                page.see("deploy", "[aria-label='Locks and elections'] td")
                assert "writers" not in page.text("main")
                revive_the_dead_job(page, "mails")
            page.click("Log out")
            page.see("stays valid until it expires", ".note")
            assert post(url, "/console/api/doctor")[0] != 200
            for member in others:
                cluster.kill(member)
            wait_until(lambda: post(url, "/console/api/doctor")[0] == 200)
            page.run("location.hash = '#/overview'; location.reload()")
            page.see("no quorum", ".state")
            page.see("What to do", ".incident")
            page.see(str(others[0].port), "main")
            assert not page.text("dialog")
            page.click("Keys", "nav a")
            page.see("Logins fail", "main")


@pytest.mark.real_etcd
@pytest.mark.parametrize("other", ["etcd", "the last release"])
def test_a_logout_leaves_older_members_running_with_the_same_data(other: str) -> None:
    members = fresh_members(["etcd" if other == "etcd" else "petcd", "petcd", "petcd"])
    old, *new = members
    if other != "etcd":
        source = extract_release("src") / "src"
        old.program = ["env", f"PYTHONPATH={source}", sys.executable, "-m", "petcd.cli.etcd"]
    with started(members), petcd_console(f"--endpoints={','.join(map(url_of, members))}") as url:
        login = {"name": "root", "password": "r"}
        token, kept = (post(url, "/v3/auth/authenticate", login)[1]["token"] for _ in range(2))
        assert post(url, "/console/api/logout", token=token) == (200, {})  # not on all members
        assert post(url_of(old), "/v3/kv/put", {"key": "YQ=="}, kept)[0] == 200
        assert all(is_valid(url_of(each), kept) for each in members)
        assert not any(is_valid(url_of(each), token) for each in new)
        hashes = [post(url_of(each), "/v3/maintenance/hashkv", token=kept)[1] for each in members]
        assert len({each["hash"] for each in hashes}) == 1
        assert token.partition(".")[0] not in old.log()


def test_a_logout_passes_over_a_member_that_has_forgotten_the_token() -> None:
    with petcd.Server(members=3, users={"root": "r"}, snapshot_count=10) as server:
        login, endpoints = {"name": "root", "password": "r"}, server.endpoints
        token = post(endpoints[1], "/v3/auth/authenticate", login)[1]["token"]
        for _ in range(30):  # After a snapshot, a restart does not replay the login.
            assert post(endpoints[0], "/v3/kv/put", {"key": "YQ=="}, token)[0] == 200
        server.restart(server.members[0])
        assert not is_valid(endpoints[0], token) and is_valid(endpoints[1], token)
        with petcd_console(f"--endpoints={','.join(endpoints)}") as url:
            for _ in range(2):  # Another tab repeats the logout.
                assert post(url, "/console/api/logout", token=token)[1] == {"is_invalidated": True}
        assert not any(is_valid(each, token) for each in endpoints)


def test_the_main_path_in_firefox(tmp_path: Path) -> None:
    with (
        petcd.Server(users={"root": "r"}) as server,
        server.client() as root,
        closing(Firefox(tmp_path)) as firefox,
    ):
        root["config/color"] = "red"
        add_dead_job(root, "mails", "job", "it has failed")
        firefox.resize(1440, 900)
        firefox.go(f"{server.endpoint}/console/")
        log_in(firefox)
        firefox.see("live", ".state")
        firefox.see("Leader", ".members")
        firefox.click("Keys", "nav a")
        firefox.type("input[type=search]", "color")
        firefox.click("config/color", ".row")
        see_value(firefox, "red")
        firefox.type("textarea.value", "blue")
        firefox.click("Save")
        firefox.see("+blue", "dialog .diff")
        firefox.click("Write", "dialog button")
        firefox.see("Saved at revision", ".note")
        assert root["config/color"] == "blue"
        root.put("config/color", "green", ttl=600)
        see_value(firefox, "green")
        firefox.see("expires in", ".expiry")
        firefox.click("Changes", "nav a")
        firefox.see("green", ".changes li")
        revive_the_dead_job(firefox, "mails")
        token = firefox.run("return sessionStorage.token")
        firefox.click("Log out")
        wait_until(lambda: not is_valid(server.endpoint, token))
        assert firefox.complaints() == []
