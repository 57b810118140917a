"""Hosts that only store their files, for `petcd init` and `petcd apply` on real directories."""

import contextlib
import shutil
from collections.abc import Callable, Iterable
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from petcd.tools import ToolError
from petcd.tools.apply import lost_hosts, packages, preflight, recovery_commands, remote
from petcd.tools.apply.ordering import Listed, Program
from petcd.tools.apply.packages import Package
from petcd.tools.apply.remote import Files, Preview, Status
from petcd.tools.apply.ssh import Login, Unreachable
from petcd.tools.cluster_files.settings_file import SettingsFile
from petcd.tools.cluster_files.stamp import STAMP, Stamp
from petcd.tools.recover.copies import Copies, Log
from tests.support.tools.petcd_commands import run_petcd


def log(number: int, index: int, voters: int = 5) -> Log:
    return Log(
        timeline="old",
        cluster_id=1,
        member_id=number,
        voters=tuple(range(1, voters + 1)),
        term=2,
        index=index,
        commit=index,
        revision=index,
        is_running=True,
    )


class Hosts:
    """Stands in for `remote`. The member mN runs on the host hN."""

    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self.capsys = capsys
        self.files: dict[str, dict[str, bytes]] = {}
        self.voters: set[str] = set()
        self.down: set[str] = set()
        self.edits: dict[str, list[str]] = {}
        self.packages: dict[str, str] = {}
        self.facts: dict[str, preflight.Facts] = {}
        self.held_ports: dict[str, str] = {}
        self.blocked: set[tuple[str, str]] = set()  # by source host and URL
        self.open_to_admin: set[str] = set()  # URLs of hosts that are `down`
        self.obstacles: dict[str, str] = {}
        self.restarted: list[str] = []
        self.after_install: Callable[[], None] = lambda: None

    def run(self, line: str, code: int | None = 0) -> str:
        found = run_petcd(line.split())
        output = "".join(self.capsys.readouterr())
        assert code in (found, None), output
        return output

    def change(self, words: str) -> str:
        return self.run(f"init {words}") + self.run("apply --yes")

    def lose(self) -> None:
        self.files, self.voters = {}, set()

    def reach(self, login: Login) -> contextlib.nullcontext[Callable[[], bool]]:
        if login.host in self.down:
            raise Unreachable(f"cannot reach {login.host}")
        return contextlib.nullcontext(lambda: True)

    def status(self, login: Login, files: Files | None = None, timeout_s: float = 0) -> Status:
        self.reach(login)
        if not (own := self.files.get(login.host)):
            return Status(Program.CURRENT)
        values, votes = SettingsFile("", own["etcd.yaml"]).values, login.host in self.voters
        stamp = Stamp.parse(own[STAMP]) if STAMP in own else None
        listed = tuple(Listed(f"m{h[1:]}", (f"https://{h}:2380",)) for h in self.voters if votes)
        name, token = values["name"], values["initial-cluster-token"]
        return Status(Program.CURRENT, name, token, stamp, listed, "", votes, votes)

    def preview(self, login: Login, files: Files, discards_edits: bool) -> Preview:
        own = self.files.get(login.host, {})
        changes = [name for name in files if own.get(name) != files[name]]
        edits = self.edits.get(login.host, [])
        if discards_edits and edits:
            return Preview([*changes, *edits], True, [], [])
        return Preview(changes, "etcd.yaml" in changes, [], edits)

    def install(self, login: Login, files: Files, _: object, *flags: str) -> None:
        is_new_cluster = "--new-cluster" in flags
        if "--discard-edits" in flags:
            self.edits.pop(login.host, None)
        assert ("root-password" in files) == is_new_cluster
        self.files[login.host] = dict(files)
        if is_new_cluster or self.voters:
            self.voters |= set(self.files) if is_new_cluster else {login.host}
        self.after_install()

    def check_restart(self, login: Login, _: object) -> None:
        if login.host in self.obstacles:
            raise ToolError(self.obstacles[login.host])

    def restart(self, login: Login) -> None:
        self.restarted.append(login.host)

    def inspect(self, login: Login, *paths: str) -> preflight.Facts:
        return self.facts.get(login.host, preflight.Facts())

    def listening(self, login: Login, urls: Iterable[str]) -> contextlib.nullcontext[str]:
        usual = "running" if login.host in self.files else "listening"
        return contextlib.nullcontext(self.held_ports.get(login.host, usual))

    def failed_connections(self, login: Login, urls: Iterable[str]) -> dict[str, str]:
        closed = [url for url in urls if urlsplit(url).hostname in self.down]
        closed += [url for url in urls if (login.host, url) in self.blocked]
        return dict.fromkeys(closed, "Connection refused")

    def open_urls(self, urls: Iterable[str]) -> set[str]:
        return self.open_to_admin.intersection(urls)

    def copies(self, login: Login, files: Files | None, backup_dir: str) -> Copies:
        return Copies(log=log(1, 1))

    def export(self, login: Login) -> dict[str, bytes]:
        return self.files[login.host]

    def remove_member(self, login: Login, peer_url: str, _: object) -> None:
        self.voters.remove(peer_url.removeprefix("https://").removesuffix(":2380"))

    def retire(self, login: Login, name: str, _: object) -> None:
        del self.files[login.host]


@pytest.fixture
def new(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Hosts:
    hosts = Hosts(capsys)
    monkeypatch.chdir(tmp_path)
    for name in "status", "preview", "install", "export", "remove_member", "retire":
        monkeypatch.setattr(remote, name, getattr(hosts, name))
    for name in "check_restart", "restart":
        monkeypatch.setattr(remote, name, getattr(hosts, name))
    monkeypatch.setattr(remote, "await_start", lambda login: None)
    for name in "inspect", "listening", "failed_connections":
        monkeypatch.setattr(preflight, name, getattr(hosts, name))
    monkeypatch.setattr(lost_hosts, "open_urls", hosts.open_urls)
    monkeypatch.setattr(recovery_commands, "copies", hosts.copies)
    monkeypatch.setattr(packages, "installed_version", lambda to: hosts.packages.get(to.host, ""))
    monkeypatch.setattr(Package, "check", lambda package, login: None)
    monkeypatch.setattr(Login, "locked", lambda login: hosts.reach(login))
    monkeypatch.setattr(remote, "has_keys", lambda login: login.host in hosts.files)
    monkeypatch.delattr(Login, "run")
    hosts.run("init --member m1=h1,m2=h2,m3=h3 --backup-dir /b --days 900")
    shutil.copytree("petcd-tls", "copy", symlinks=True)
    return hosts


@pytest.fixture
def hosts(new: Hosts) -> Hosts:
    new.run("apply --yes")
    assert len(new.voters) == 3
    return new
