"""`petcd backup restore --prefix` puts a prefix of a live cluster back to an earlier state."""

import io
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import petcd
from petcd.cli import petcd_runner as program
from petcd.cli.ctl.console import Console
from petcd.client.blocking.channel import Channel
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import Unavailable
from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.writing import TimelineWriter
from petcd.tools.backup_agent.snapshots import download, store
from petcd.tools.backup_agent.source import Source
from petcd.tools.keys.cluster import Cluster
from testkit.polling import wait_until
from tests.support.tools.commands import Ran, run


class Terminal(io.BytesIO):
    """A user who types `answers`. `meanwhile` runs while the user reads the preview."""

    def __init__(self, answers: bytes, meanwhile: Callable[[], object] = lambda: None) -> None:
        super().__init__(answers)
        self._meanwhile = meanwhile

    def isatty(self) -> bool:
        return True

    def readline(self, size: int | None = -1) -> bytes:
        if not self.tell():
            self._meanwhile()
        return super().readline()


class Site:
    """A server, its client, and a backup directory."""

    def __init__(self, server: petcd.Server, directory: Path) -> None:
        self.endpoint = server.endpoint
        self.client = server.client()
        self.directory = directory

    def back_up(self) -> None:
        channel, stop = Channel(endpoints=[parse_endpoint(self.endpoint)]), threading.Event()
        writer = TimelineWriter(str(self.directory), timeline="test", writer="run")
        with download(Source(channel, 60), None, stop) as snapshot:
            store(snapshot, writer, stop)
        channel.close()

    def undo(self, *words: str, stdin: io.BytesIO | None = None) -> Ran:
        out, err = io.BytesIO(), io.BytesIO()
        command = ["backup", "restore", str(self.directory), "--prefix=/app/", *words]
        env = {"ETCDCTL_ENDPOINTS": self.endpoint}
        code = program.run(command, env, Console(stdin or io.BytesIO(b"y\ny\n"), out, err))
        return Ran(code, out.getvalue().decode(), err.getvalue().decode())

    def put(self, **values: str) -> None:
        for name, value in values.items():
            self.client.put(f"/app/{name}", value)

    def content(self) -> dict[str, str]:
        return {kv.key.removeprefix("/app/"): kv.value for kv in self.client.range(prefix="")}


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with petcd.Server(max_txn_ops=16, max_request_bytes=50_000) as server:
        site = Site(server, tmp_path)
        with site.client:
            yield site


@pytest.fixture
def damaged(site: Site) -> Site:
    site.put(changed="1", deleted="1", same="1")
    site.client.put("/other", "1")
    site.back_up()
    site.put(changed="2", newer="2")
    site.client.put("/other", "2")
    site.client.delete("/app/deleted")
    return site


DAMAGED = {"changed": "2", "newer": "2", "same": "1", "/other": "2"}
RESTORED = {"changed": "1", "deleted": "1", "same": "1", "/other": "2"}


def test_the_difference_is_shown_and_then_written(damaged: Site) -> None:
    same = damaged.client.get("/app/same")
    ran = damaged.undo("--yes", "--values")
    assert (ran.code, "Warning" in ran.err) == (0, False)
    assert ran.out.splitlines()[-9:] == [
        *("! /app/changed", "    - 2", "    + 1", "+ /app/deleted", "    + 1"),
        *("- /app/newer", "    - 2", "1 to recreate, 1 to revert, 1 to delete, 0 skipped"),
        "1 recreated, 1 reverted, 1 deleted, 0 skipped",
    ]
    assert damaged.content() == RESTORED and damaged.client.get("/app/same") == same
    assert damaged.undo().out.endswith("nothing to restore\n")


@pytest.mark.parametrize(
    ("words", "answers", "code", "content"),
    [
        ([], b"y\nYES\n", 0, RESTORED),
        ([], b"y\n\n", 0, {**RESTORED, "newer": "2"}),
        ([], b"n\ny\n", 1, DAMAGED),
        ([], b"", 1, DAMAGED),
        (["--keep-newer", "--yes"], b"", 0, {**RESTORED, "newer": "2"}),
        (["--dry-run", "--yes"], b"", 0, DAMAGED),
    ],
)
def test_only_what_is_confirmed_is_written(
    damaged: Site, words: list[str], answers: bytes, code: int, content: dict[str, str]
) -> None:
    assert damaged.undo(*words, stdin=Terminal(answers)).code == code
    assert damaged.content() == content


def test_nothing_changes_without_a_terminal(damaged: Site) -> None:
    ran = damaged.undo()
    assert ran.code == 1 and "nothing was changed" in ran.err and "--yes" in ran.err
    assert "- /app/newer" in ran.out and damaged.content() == DAMAGED


def test_keys_that_change_after_the_preview_are_skipped(damaged: Site) -> None:
    ran = damaged.undo(stdin=Terminal(b"y\ny\n", lambda: damaged.put(changed="3", newer="3")))
    assert ran.code == 1 and ran.out.endswith("1 recreated, 0 reverted, 0 deleted, 2 skipped\n")
    assert "skipped /app/changed: it has changed since the preview" in ran.err
    assert damaged.content() == {**RESTORED, "changed": "3", "newer": "3"}


def test_no_leased_key_becomes_permanent(site: Site) -> None:
    client = site.client
    leases = {name: client.lease(900, renew=False) for name in ("alive", "ended", "ending")}
    for name, lease in leases.items():
        client.put(f"/app/{name}", "1", lease=lease)
    site.put(leased_now="1")
    site.back_up()
    client.delete(prefix="/app/")
    client.put("/app/leased_now", "2", lease=leases["alive"])
    leases["ended"].revoke()
    ran = site.undo(stdin=Terminal(b"y\n", leases["ending"].revoke))
    assert "skipping /app/ended: its lease has expired" in ran.out
    assert "skipping /app/leased_now: it has a lease now" in ran.out
    assert "skipped /app/ending: its lease has expired since the preview" in ran.err
    found = {kv.key: kv.lease for kv in client.range(prefix="")}
    assert found == dict.fromkeys(("/app/alive", "/app/leased_now"), leases["alive"].id)


def test_v2_directories_stay_hidden_and_their_expired_files_stay_away(site: Site) -> None:
    dump = '{"dump":1,"api":2,"revision":1,"time":""}\n{"key":"/app/ttl","dir":true,"ttl":900}\n'
    dump += '{"key":"/app/ttl/a","value":"1"}\n{"key":"/app/d/b","value":"1"}\n{"end":true}\n'
    assert run(program, "load", "--endpoints", site.endpoint, "-", stdin=dump.encode()).code == 0
    site.back_up()
    site.client.delete(prefix="/")
    for lease in site.client.leases.list():
        site.client.leases.revoke(lease)
    assert "skipping /app/ttl/a" in site.undo("--yes", "--prefix=/app/ttl/a").out
    assert site.undo("--yes").code == 0 and site.content() == {"d/b": "1"}


def test_batches_shrink_to_the_limits_of_the_server(site: Site) -> None:
    site.put(**{f"{number:03}": "x" * (20_000 if number < 9 else 1) for number in range(100)})
    site.back_up()
    before, revision = site.content(), site.client.delete(prefix="").revision
    assert site.undo("--yes").code == 0 and site.content() == before
    assert site.client.range(prefix="", limit=1).revision < revision + 25


@pytest.mark.parametrize("is_retried", [True, False])
def test_a_lost_response_is_no_conflict(
    damaged: Site, monkeypatch: pytest.MonkeyPatch, is_retried: bool
) -> None:
    transact = Cluster.transact_with_retries

    def lose_response(cluster: Cluster, transaction):
        transact(cluster, transaction)
        if not is_retried:
            raise Unavailable("connection reset")
        return transact(cluster, transaction)

    with monkeypatch.context() as patch:
        patch.setattr(Cluster, "transact_with_retries", lose_response)
        ran = damaged.undo("--yes")
    assert ran.code == (0 if is_retried else 5) and ("to resume" in ran.err) != is_retried
    assert damaged.undo("--yes").code == 0 and damaged.content() == RESTORED


def test_control_characters_do_not_reach_the_terminal(site: Site) -> None:
    site.client.put(b"/app/\x1b[2J\xff", "\x1b]0;title\x07\u202e")
    site.back_up()
    site.client.delete(prefix="")
    out = site.undo("--values", "--dry-run").out
    assert '+ "/app/\\x1b[2J\\xff"' in out and out.replace("\n", "").isprintable()


def test_a_delete_is_undone_from_the_backup_of_a_member(tmp_path: Path) -> None:
    with petcd.Server(backup_dir=str(tmp_path)) as server:
        site = Site(server, tmp_path)
        with site.client:
            wait_until(lambda: read_catalog(str(tmp_path)))
            site.put(a="1")
            deleted = site.client.delete(prefix="").revision
            wait_until(lambda: read_catalog(str(tmp_path))[0].end.revision == deleted)
            ran = site.undo("--yes", f"--to-revision={deleted - 1}")
            assert (ran.code, ran.err, site.content()) == (0, "", {"a": "1"})


def test_a_backup_of_another_cluster_must_be_selected_explicitly(damaged: Site) -> None:
    with petcd.Server(members=2) as other:
        ran = damaged.undo("--dry-run", "--endpoints", other.endpoint)
        refused = damaged.undo("--yes", "--endpoints", other.endpoint)
        assert refused.code == 1 and "pass --timeline test" in refused.err
        forced = damaged.undo("--yes", "--timeline=test", "--endpoints", other.endpoint)
        assert "3 recreated" in forced.out
    assert "Warning: the backup is of another cluster: none of the backup's members" in ran.err


@pytest.mark.parametrize(
    "words",
    [
        *(["--dry-run", "--data-dir=new"], ["--endpoints=127.0.0.1:1", "--data-dir=new"]),
        *(["--prefix=a", "--data-dir=new"], ["--prefix=a", "--name=a"]),
    ],
)
def test_the_flags_of_an_undo_and_a_full_restore_do_not_mix(words: list[str], tmp_path) -> None:
    assert run(program, "backup", "restore", tmp_path, *words).code == 2
