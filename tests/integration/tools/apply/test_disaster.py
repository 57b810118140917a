"""`petcd apply --recover` on a model of the hosts' data. The lifecycle test uses real hosts."""

import itertools
from collections.abc import Callable
from dataclasses import replace

import pytest

from petcd.tools import ToolError
from petcd.tools.apply import offsite, recovery_commands, remote, steps
from petcd.tools.apply.ordering import Listed
from petcd.tools.apply.remote import Files, Status
from petcd.tools.apply.ssh import Login
from petcd.tools.recover.copies import Backup, Copies, Log
from tests.integration.tools.apply.conftest import Hosts, log

RECOVER = "apply --recover --yes"
COMMANDS = ("stop", "set_aside", "check_recovery", "recover", "verify", "restore", "start")


def backup(index: int) -> Backup:
    return Backup(timeline="old", index=index, revision=index, time_ms=0)


class Disks:
    """The data on five hosts. `origin` is the index from which the new cluster was made.

    The `failing`-th change fails, before or after it has taken effect.
    """

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.logs: dict[str, Log] = {}
        self.backups: dict[str, Backup] = {}
        self.aside: list[Log] = []
        self.stopped: set[str] = set()
        self.old_quorum: set[str] = set()  # the hosts that serve the old cluster
        self.origin = 0
        self.changes = 0
        self.failing = -1
        self.fails_after = False

    def status(self, login: Login, files: Files | None = None, timeout_s: float = 0) -> Status:
        found = self.hosts.status(login)
        if login.host in self.old_quorum and not self.stopped & self.old_quorum:
            old = (Listed(f"m{n}", (f"https://h{n}:2380",)) for n in range(1, 6))
            found = replace(found, members=tuple(old))
        has_data = found.is_serving or login.host in self.logs
        has_backup = login.host in self.backups
        has_traces = has_data or has_backup
        return replace(found, has_data=has_data, has_traces=has_traces, has_backup=has_backup)

    def preview(self, login: Login, files: Files, discards_edits: bool) -> remote.Preview:
        found = self.hosts.preview(login, files, discards_edits)
        return found._replace(changes=["start"]) if login.host in self.stopped else found

    def install(self, login: Login, files: Files, report: object, *flags: str) -> None:
        assert not (self.hosts.voters and login.host in self.logs), "old data meets the new cluster"
        self.hosts.install(login, files, report, *flags)
        self.start(login)

    def copies(self, login: Login, files: Files | None, backup_dir: str) -> Copies:
        own = self.logs.get(login.host)
        if not own and login.host in self.hosts.voters:
            own = replace(log(1, 1), timeline="new", cluster_id=2, revision=10**9)
        backups = (self.backups[login.host],) if login.host in self.backups else ()
        is_running = login.host not in self.stopped
        return Copies(log=own and replace(own, is_running=is_running), backups=backups)

    def stop(self, login: Login) -> None:
        self.stopped.add(login.host)

    def set_aside(self, login: Login) -> None:
        assert login.host in self.stopped
        if login.host in self.logs:
            self.aside.append(self.logs.pop(login.host))

    def retire(self, login: Login, name: str, report: object) -> None:
        self.stop(login)
        self.set_aside(login)
        self.hosts.retire(login, name, report)

    def check_recovery(self, login: Login) -> None:
        assert login.host in self.stopped

    def verify(self, chosen: Backup, key_file: str, login: Login) -> None:
        assert self.backups[login.host] == chosen

    def recover(self, login: Login) -> None:
        self.aside.append(self.logs.pop(login.host))
        self._create(login, self.aside[-1].index)

    def restore(self, chosen: Backup, login: Login) -> None:
        self._create(login, chosen.index)

    def _create(self, login: Login, index: int) -> None:
        assert login.host in self.stopped and not self.origin
        assert self.logs.keys() <= self.old_quorum
        self.origin = index
        self.logs[login.host] = replace(log(1, 1, voters=1), cluster_id=2, revision=10**9)

    def start(self, login: Login) -> None:
        self.stopped.discard(login.host)
        if login.host in self.logs and self.logs[login.host].cluster_id == 2:
            del self.logs[login.host]
            self.hosts.voters.add(login.host)

    def changing(self, act: Callable[..., None], *, drops_report: bool) -> Callable[..., None]:
        def change(*arguments: object) -> None:
            self.changes += 1
            if self.changes != self.failing or self.fails_after:
                act(*(arguments[:-1] if drops_report else arguments))
            if self.changes == self.failing:
                raise ToolError("lost the connection")

        return change


@pytest.fixture
def disks(hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> Disks:
    hosts.change("--member m4=h4,m5=h5")
    found = Disks(hosts)
    monkeypatch.setattr(steps, "SETTLE_S", 0)
    monkeypatch.setattr(remote, "status", found.status)
    monkeypatch.setattr(remote, "preview", found.preview)
    monkeypatch.setattr(remote, "retire", found.retire)
    monkeypatch.setattr(remote, "install", found.changing(found.install, drops_report=False))
    monkeypatch.setattr(recovery_commands, "copies", found.copies)
    for name in COMMANDS:
        change = found.changing(getattr(found, name), drops_report=True)
        monkeypatch.setattr(recovery_commands, name, change)
    return found


def lose_quorum(disks: Disks, backup_index: int) -> None:
    disks.hosts.voters.clear()
    disks.logs = {"h1": log(1, 10), "h2": log(2, 20)}
    disks.backups = {"h1": backup(9), "h3": backup(backup_index)}
    disks.aside, disks.origin, disks.changes = [], 0, 0


@pytest.mark.slow
@pytest.mark.parametrize("backup_index", [15, 25])
def test_a_recovery_that_is_interrupted_anywhere_continues_from_the_most_recent_copy(
    disks: Disks, backup_index: int
) -> None:
    for failing in itertools.count(1):
        for disks.fails_after in False, True:
            lose_quorum(disks, backup_index)
            disks.failing = failing
            if "lost the connection" not in disks.hosts.run(RECOVER, None):
                assert failing > 10
                return
            disks.hosts.run(RECOVER)
            assert disks.origin == max(20, backup_index) and len(disks.hosts.voters) == 5
            assert sorted(old.index for old in disks.aside) == [10, 20]


def test_the_copies_and_the_loss_are_shown_before_any_change(disks: Disks) -> None:
    lose_quorum(disks, 15)
    output = disks.hosts.run("apply --recover --dry-run")
    assert "* the data of m2: revision 20" in output and "the backup on m3: revision 15" in output
    assert "Lost: any writes that m2 had not received" in output
    assert "no terminal" in disks.hosts.run("apply --recover", 1)
    assert "petcd apply --recover" in disks.hosts.run("apply --yes", 1)
    assert not disks.changes


def test_the_off_site_copy_is_compared_unless_a_directory_is_named(disks: Disks, monkeypatch):
    def copies(login: Login, files: Files | None, backup_dir: str) -> Copies:
        is_there = (login.host, backup_dir) == ("h1", "/download")
        return Copies(backups=(replace(backup(30), directory=backup_dir),) * is_there)

    disks.hosts.voters.clear()
    monkeypatch.setattr(recovery_commands, "copies", copies)
    monkeypatch.setattr(offsite, "download", lambda site, report: "/download")
    assert "* the backup /download on m1" in disks.hosts.run("apply --recover --dry-run")
    assert "a backup in /typo" in disks.hosts.run("apply --recover --dry-run --backup-dir /typo", 1)


def test_a_cluster_with_a_running_or_a_stopped_quorum_is_not_recovered(disks: Disks) -> None:
    assert "needs no recovery" in disks.hosts.run(RECOVER, 1)
    lose_quorum(disks, 25)
    disks.logs["h5"] = log(5, 5)
    assert "m1, m2, m5 have their data" in disks.hosts.run(RECOVER, 1)
    assert not disks.changes


def test_a_host_counts_as_lost_only_on_request_and_only_if_its_member_is_silent(
    disks: Disks, monkeypatch: pytest.MonkeyPatch
) -> None:
    hosts = disks.hosts
    lose_quorum(disks, 15)
    hosts.down.add("h4")
    assert "petcd init --retire m4 --lost" in hosts.run(RECOVER, 1)
    hosts.run("init --retire m4")
    assert "petcd init --retire m4 --lost" in hosts.run(RECOVER, 1)
    hosts.run("init --retire m4 --lost")
    with monkeypatch.context() as patch:
        patch.setattr("petcd.tools.apply.preflight.failed_connections", lambda *_: {})
        assert "still accepts connections at https://h4:2380" in hosts.run(RECOVER, 1)
    hosts.run("init --retire m2 --lost")
    assert "the retired m2 still has data" in hosts.run(RECOVER, 1)
    assert not disks.changes
    hosts.run("init --member m2=h2")
    hosts.run(RECOVER)
    assert disks.origin == 20


def test_a_copy_that_appears_after_the_confirmation_stops_the_recovery(
    disks: Disks, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stop(login: Login, report: object) -> None:
        disks.stop(login)
        disks.backups["h4"] = backup(30)

    lose_quorum(disks, 15)
    monkeypatch.setattr(recovery_commands, "stop", stop)
    assert "the copies have changed" in disks.hosts.run(RECOVER, 1)
    assert not disks.aside
    disks.hosts.run(RECOVER)
    assert disks.origin == 30


def test_all_hosts_are_replaced_at_new_addresses_with_two_commands(disks: Disks) -> None:
    hosts = disks.hosts
    hosts.down = set(hosts.files)
    hosts.lose()
    assert "petcd apply --recover" in hosts.run("apply --yes", 1)
    hosts.run("init --retire m1,m2,m3,m4,m5 --lost --member m6=h6,m7=h7,m8=h8")
    assert "no host has data or a backup" in hosts.run(RECOVER, 1) and not hosts.files
    disks.backups["h7"] = backup(7)
    assert "the hosts match" in hosts.run(RECOVER)
    assert disks.origin == 7 and hosts.voters == {"h6", "h7", "h8"}
    assert "needs no recovery" in hosts.run(RECOVER, 1)


def test_a_more_recent_backup_on_a_retired_host_is_not_overlooked(disks: Disks) -> None:
    lose_quorum(disks, 30)
    disks.hosts.run("init --retire m3 --lost")
    assert "the most recent copy is the backup on the retired m3" in disks.hosts.run(RECOVER, 1)
    assert not disks.changes
    disks.backups["h1"] = backup(30)
    disks.hosts.run(RECOVER)
    assert disks.origin == 30


def test_a_member_that_was_once_removed_joins_the_new_cluster(disks: Disks) -> None:
    disks.hosts.change("--retire m3")
    disks.hosts.run("init --member m3=h3")
    lose_quorum(disks, 15)
    disks.hosts.run(RECOVER)
    assert len(disks.hosts.voters) == 5


def test_old_data_on_a_host_that_has_lost_its_files_is_set_aside(disks: Disks) -> None:
    lose_quorum(disks, 30)
    del disks.hosts.files["h1"]
    disks.hosts.run(RECOVER)
    assert disks.origin == 30 and sorted(old.index for old in disks.aside) == [10, 20]


def test_a_recovery_ends_with_its_first_write_even_if_a_host_has_an_edit(disks: Disks) -> None:
    lose_quorum(disks, 15)
    disks.hosts.edits["h1"] = ["max-txn-ops is 5"]
    assert "edited on a host" in disks.hosts.run(RECOVER, 1)
    assert "needs no recovery" in disks.hosts.run(RECOVER, 1)


def lose_hosts(disks: Disks, backup_index: int = 15) -> None:
    """Lose m3 to m5, and describe m6."""
    lose_quorum(disks, 0)
    disks.backups = {"h1": backup(backup_index)}
    disks.hosts.down = {"h3", "h4", "h5"}
    disks.hosts.run("init --retire m3,m4,m5 --lost --member m6=h6")


def boot_lost_hosts(disks: Disks, index: int) -> None:
    disks.old_quorum, disks.hosts.down = disks.hosts.down, set()
    disks.logs |= {f"h{n}": log(n, index) for n in (3, 4, 5)}


@pytest.mark.parametrize("failing", [1, 4, 5, 7])
def test_a_repeated_recovery_keeps_the_writes_of_hosts_that_have_returned(
    disks: Disks, failing: int
) -> None:
    lose_hosts(disks)
    disks.failing, disks.fails_after = failing, True
    assert "lost the connection" in disks.hosts.run(RECOVER, 1)
    boot_lost_hosts(disks, 383)
    output = disks.hosts.run(RECOVER, 1)
    assert disks.changes == failing and {"h3", "h4", "h5"} <= disks.logs.keys()
    assert ("m3 (h3) has 363 later writes" if failing > 1 else "m3, m4, m5 serve") in output
    disks.hosts.run(f"{RECOVER} --discard-writes h3,h4,h5")
    assert disks.hosts.voters == set(disks.hosts.files) == {"h1", "h2", "h6"}


@pytest.mark.parametrize(("backup_index", "count"), [(15, 106), (25, 101)])
def test_later_writes_are_set_aside_only_with_a_flag_that_names_each_host(
    disks: Disks, backup_index: int, count: int
) -> None:
    hosts = disks.hosts
    lose_hosts(disks, backup_index)
    hosts.run(RECOVER)
    boot_lost_hosts(disks, 126)
    for command in "apply --yes", "apply --dry-run", "apply --yes --discard-writes h3,m4":
        output = hosts.run(command, 1)
        assert f"m5 (h5) has {count} later writes" in output and "petcd load" in output
    assert "no such host" in hosts.run("apply --yes --discard-writes h9", 1)
    assert len(disks.logs) == 3 and not disks.stopped
    hosts.run("apply --yes --discard-writes h3,h4,h5")
    assert set(hosts.files) == {"h1", "h2", "h6"}


def test_data_without_later_entries_is_set_aside_unless_it_grows_before_the_stop(
    disks: Disks, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stop(login: Login, report: object) -> None:
        if login.host == "h4":
            disks.logs["h4"] = log(4, 21)

    lose_hosts(disks)
    disks.hosts.run(RECOVER)
    boot_lost_hosts(disks, 20)
    monkeypatch.setattr(recovery_commands, "stop", stop)
    assert "m4 (h4) has 1 later write " in disks.hosts.run("apply --yes", 1)
    assert disks.logs.keys() == {"h4", "h5"}


def test_a_cleaned_host_that_returns_with_its_old_disk_is_noticed(disks: Disks) -> None:
    hosts, old_files = disks.hosts, dict(disks.hosts.files)
    lose_hosts(disks)
    hosts.run(RECOVER)
    boot_lost_hosts(disks, 20)
    hosts.run("apply --yes")
    hosts.files["h3"], disks.logs["h3"] = old_files["h3"], replace(log(3, 20), term=3)
    assert "m3 (h3) has no later revision" in hosts.run("apply --yes", 1)
    hosts.run("init --forget m3")
    assert "m3" not in hosts.run("apply --yes")


def test_a_lost_member_that_only_the_admin_machine_reaches_is_a_second_cluster(
    disks: Disks,
) -> None:
    hosts, refusal = disks.hosts, "still accepts connections at https://h4:2379"
    lose_hosts(disks)
    hosts.open_to_admin = {"https://h4:2379"}
    assert refusal in hosts.run(RECOVER, 1) and not disks.changes
    hosts.run(f"{RECOVER} --discard-writes h4")
    before = dict(hosts.files)
    hosts.run("init --renew --all")
    assert refusal in hosts.run("apply --yes", 1) and hosts.files["h1"] != before["h1"]


def test_a_recovery_keeps_a_members_data_of_another_timeline(disks: Disks) -> None:
    lose_quorum(disks, 15)
    disks.logs["h1"] = replace(log(1, 10), timeline="other")
    assert "m1 (h1) has data of another history" in disks.hosts.run(f"{RECOVER} --timeline old", 1)
    assert not disks.changes
    disks.hosts.run(f"{RECOVER} --timeline old --discard-writes h1")
