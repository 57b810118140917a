"""`petcd tree`, `dump`, `load` and `diff` against a server."""

import io
import json
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

import petcd
from petcd.cli import petcd_runner as program
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.session import Session
from petcd.cli.framework.flags import FlagSet
from petcd.cli.keys import load
from petcd.cli.keys.connection import open_cluster
from petcd.cli.petcd_commands import ROOT
from petcd.client.v2.keys import Keys
from petcd.tools.keys import loader
from tests.support.tools.commands import run

Run = Callable[..., tuple[int, str, str]]


@pytest.fixture
def command(petcd_server: petcd.Server) -> Run:
    """`command("tree", "a/")`: exit code, stdout, stderr."""

    def call(*words: str, stdin: bytes = b"") -> tuple[int, str, str]:
        env = {"ETCDCTL_ENDPOINTS": petcd_server.endpoint}
        return run(program, *words, stdin=stdin, env=env)

    return call


@pytest.fixture
def client(petcd_server: petcd.Server):
    with petcd.Client(petcd_server.endpoint, codec=petcd.BYTES) as client:
        yield client


def content(client) -> dict[bytes, bytes]:
    return {kv.raw_key: kv.value for kv in client.range(prefix="")}


def test_a_tree_has_the_keys_and_the_numbers_of_its_folders(command: Run, client) -> None:
    for key in (b"a/b/1", b"a/b/2", b"a/c/d/e", b"a/x", b"b\n"):
        client.put(key, b"12345")
    _, out, _ = command("tree")
    wanted = (
        *("(all keys)  (5)", "├── a/  (4)", "│   ├── b/  (2)", "│   ├── c/  (1)", "│   └── x"),
        '└── "b\\n"',
    )
    assert out.splitlines() == list(wanted)
    _, out, _ = command("tree", "a/", "--depth=1", "--max=1", "--sizes")
    assert out.splitlines() == ["a/  (4, 40 B)", "├── b/  (2, 20 B)", "└── ... 2 more keys"]


@pytest.mark.parametrize(("words", "later_s"), [([], 60.0), (["--command-timeout=2s"], 2.0)])
def test_the_timeout_grows_after_the_first_response_unless_the_flag_sets_it(
    petcd_server: petcd.Server, words: list[str], later_s: float
) -> None:
    flags = FlagSet(ROOT.flags)
    flags.parse([f"--endpoints={petcd_server.endpoint}", *words])
    console = Console(io.BytesIO(), io.BytesIO(), io.BytesIO())
    with closing(Session(flags, ROOT.flags, {}, console)) as session:
        cluster = open_cluster(session)
        assert cluster.timeout_s == min(later_s, 5.0)
        cluster.count(b"")
        assert cluster.timeout_s == later_s


def test_a_tree_needs_a_separator(command: Run, client) -> None:
    client.put("a", b"1")
    for words in ([], ["--sizes"]):
        code, out, err = command("tree", "--separator=", *words)
        assert (code, out, err) == (128, "", "Error: --separator cannot be empty\n")


def test_dump_and_load_round_trip(command: Run, client, tmp_path: Path) -> None:
    lease = client.lease(100, renew=False)
    client.put("a", b"1", lease=lease)
    client.put(b"\xff", b"\x00\xff")
    before, path = content(client), str(tmp_path / "dump")
    assert command("dump", path)[0] == 0
    client.delete(prefix="")
    lease.revoke()
    told = command("load", path, "--dry-run")[1]
    assert told.startswith("would load: 2 new") and not content(client)
    assert command("load", path)[1].startswith("loaded: 2 new")
    assert content(client) == before
    assert client.get("a").lease == lease.id
    assert client.leases.status(lease.id).ttl == 100
    assert "0 new, 0 replaced, 2 unchanged" in command("load", path)[1]


@pytest.mark.parametrize(
    ("existing", "code", "value", "new"),
    [("fail", 1, b"2", False), ("keep", 0, b"2", True), ("replace", 0, b"1", True)],
)
def test_a_flag_selects_how_existing_keys_are_handled(
    command: Run, client, existing: str, code: int, value: bytes, new: bool
) -> None:
    client.put("a", b"1")
    client.put("b", b"1")
    dump = command("dump")[1].encode()
    client.put("b", b"2")
    client.delete("a")
    assert command("load", f"--existing={existing}", "-", stdin=dump)[0] == code
    assert client.get("b").value == value
    assert (client.get("a") is not None) == new


def test_an_interrupted_load_prints_how_to_resume(
    command: Run, client, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in "abcdef":
        client.put(key, b"1")
    dump = command("dump")[1].encode()
    client.delete(prefix="")
    put, puts = load.Loader.put, iter([True] * 3)  # The first call finds the whole dump too large.

    def interrupted(*arguments: object) -> None:
        if not next(puts, False):
            raise KeyboardInterrupt
        put(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(load.Loader, "put", interrupted)
        _, _, err = command("load", "--max-txn-ops=2", "-", stdin=dump)
    assert sorted(content(client)) == [b"a", b"b", b"c", b"d"]
    assert "--from-line 6" in err
    assert command("load", "--from-line=6", "-", stdin=dump)[1].startswith("loaded: 2 new")
    assert len(content(client)) == 6


def test_a_load_interrupted_before_its_first_write_reports_no_resume_line(
    command: Run, client, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in "abc":
        client.put(key, b"1")
    dump = command("dump")[1].encode()
    client.delete("a")
    put, puts = load.Loader.put, iter([True])

    def interrupted(*arguments: object) -> None:
        if not next(puts, False):
            raise KeyboardInterrupt
        put(*arguments)

    monkeypatch.setattr(load.Loader, "put", interrupted)
    _, _, err = command("load", "--max-txn-ops=1", "-", stdin=dump)
    assert err == "Error: interrupted\nnothing was written\n"
    assert sorted(content(client)) == [b"b", b"c"]


def test_a_corrupt_dump_writes_nothing(command: Run, client) -> None:
    client.put("a", b"1")
    dump = command("dump")[1].encode().replace(b'{"end"', b'{"key":"b"}\n{"end"')
    client.delete("a")
    code, _, err = command("load", "-", stdin=dump)
    assert (code, content(client)) == (1, {})
    assert "line 3: the value is missing" in err and "nothing was written" in err


def test_keys_of_an_expired_lease_are_not_loaded(command: Run, client) -> None:
    lines = (
        b'{"dump":1,"api":3,"revision":9,"time":""}\n{"lease":"7","granted":0,"remaining":-1}\n'
        b'{"key":"a","value":"1","lease":"7"}\n{"key":"b","value":"1"}\n{"end":true}\n'
    )
    assert "1 skipped" in command("load", "-", stdin=lines)[1]
    assert list(content(client)) == [b"b"]


def test_keys_whose_lease_expires_during_a_load_are_reported(
    command: Run, client, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines = (
        b'{"dump":1,"api":3,"revision":9,"time":""}\n{"lease":"7","granted":500,"remaining":9}\n'
        b'{"key":"a","value":"1","lease":"7"}\n{"key":"b","value":"1","lease":"7"}\n{"end":true}\n'
    )
    put, ends = load.Loader.put, iter([True])

    def put_and_end(*arguments: object) -> None:
        put(*arguments)
        if next(ends, False):
            client.leases.revoke(7)

    monkeypatch.setattr(load.Loader, "put", put_and_end)
    monkeypatch.setattr(loader, "RENEWALS", 1e9)
    code, _, err = command("load", "--max-txn-ops=1", "-", stdin=lines)
    assert (code, list(content(client))) == (1, [b"b"])
    assert "1 lease(s) expired during the load" in err
    assert command("load", "-", stdin=lines)[1].startswith("loaded: 1 new")
    assert client.get("a").lease == client.get("b").lease == 7


def test_v2_nodes_keep_their_directories_and_ttls(command: Run, petcd_server: petcd.Server) -> None:
    lines = [
        '{"key":"/a","dir":true,"ttl":500}',
        '{"key":"/a/b","value":"1"}',
        '{"key":"/c","value":"ü"}',
        '{"end":true}',
    ]
    dump = "\n".join(['{"dump":1,"api":2,"revision":9,"time":""}', *lines])
    assert command("load", "-", stdin=dump.encode())[1].startswith("loaded: 3 new")
    assert command("load", "-", stdin=dump.encode())[1].startswith("loaded: 0 new")
    found = command("dump", "--api=2")[1].splitlines()
    assert [line.replace('"ttl":499', '"ttl":500') for line in found[1:]] == lines


def dump_of_nodes(*lines: str) -> bytes:
    return "\n".join(['{"dump":1,"api":2,"revision":9,"time":""}', *lines, '{"end":true}']).encode()


@pytest.mark.parametrize(
    ("existing", "code", "value"),
    [("fail", 1, "theirs"), ("keep", 0, "theirs"), ("replace", 0, "1")],
)
def test_nodes_written_concurrently_with_a_load_are_checked_again(
    command: Run, monkeypatch: pytest.MonkeyPatch, existing: str, code: int, value: str
) -> None:
    name, read = f"/written-{existing}", load.read_tree

    def read_and_write(keys: Keys, top: str, timeout_s: float) -> object:
        found = read(keys, top, timeout_s)
        if top == "/":
            keys.set(name, "theirs", None)
        return found

    monkeypatch.setattr(load, "read_tree", read_and_write)
    dump = dump_of_nodes(f'{{"key":"{name}","value":"1"}}')
    assert command("load", f"--existing={existing}", "-", stdin=dump)[0] == code
    assert f'{{"key":"{name}","value":"{value}"}}' in command("dump", "--api=2")[1].splitlines()


@pytest.mark.parametrize("existing", ["fail", "keep", "replace"])
def test_nothing_is_written_below_a_file(command: Run, existing: str) -> None:
    top = f"/below-{existing}"
    assert command("load", "-", stdin=dump_of_nodes(f'{{"key":"{top}","value":"1"}}'))[0] == 0
    before = command("dump", "--api=2")[1].splitlines()[1:]
    lines = (f'{{"key":"{top}-0","value":"1"}}', f'{{"key":"{top}/b","value":"1"}}')
    code, _, err = command("load", f"--existing={existing}", "-", stdin=dump_of_nodes(*lines))
    assert code == 1 and f"{top} is a file; nothing was written" in err
    assert command("dump", "--api=2")[1].splitlines()[1:] == before


def test_clusters_dumps_and_snapshots_are_compared(
    command: Run, client, petcd_server: petcd.Server, tmp_path: Path
) -> None:
    for key in "abc":
        client.put(key, b"1")
    dump, snapshot = str(tmp_path / "dump"), str(tmp_path / "snapshot")
    command("dump", dump)
    client.maintenance.snapshot(snapshot)
    for side in (dump, snapshot):
        assert command("diff", petcd_server.endpoint, side) == (0, "", "")
    revision = json.loads(Path(dump).read_text().splitlines()[0])["revision"]
    client.delete("a")
    client.put("b", b"2")
    client.put("d", b"1")
    for side in (dump, snapshot):
        code, out, _ = command("diff", petcd_server.endpoint, side)
        assert code == 1
        assert out.splitlines()[1] == f"+++ {side}  revision {revision}"
        assert out.splitlines()[2:] == [
            *("+ a", "! b", "- d", "1 only left, 1 only right, 1 changed"),
        ]
        assert command("diff", "--prefix=c", side, petcd_server.endpoint)[0] == 0
    code, _, err = command("diff", dump, os.fspath(tmp_path / "none"))
    assert code == 2 and "no such file" in err


def test_a_dump_is_compared_as_it_comes_from_a_pipe(command: Run, client, tmp_path: Path) -> None:
    client.put("a", b"1")
    dump = tmp_path / "dump"
    command("dump", str(dump))
    for data, code, told in (
        (dump.read_bytes(), 0, ""),
        (b"\0" * 9, 2, "a snapshot cannot be read from a pipe"),
    ):
        reading, writing = os.pipe()
        with open(writing, "wb") as end:
            end.write(data)
        found = command("diff", f"/dev/fd/{reading}", str(dump))
        os.close(reading)
        assert (found[0], told in found[2]) == (code, True), found


def test_a_diff_of_v2_dumps_shows_the_values_as_stored(command: Run, tmp_path: Path) -> None:
    (tmp_path / "left").write_bytes(dump_of_nodes('{"key":"/a","value":"here"}'))
    (tmp_path / "right").write_bytes(dump_of_nodes('{"key":"/a","dir":true}'))
    out = command("diff", "--values", str(tmp_path / "left"), str(tmp_path / "right"))[1]
    assert out.splitlines()[2:5] == ["! /a", "    - here", "    + (directory)"]
