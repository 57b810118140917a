"""`petcd dump --rev`, `petcd load` of a snapshot, and keys that must not become permanent."""

import json
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdutl
from petcd.cli import petcd_runner as program
from petcd.cli.keys import load
from petcd.client.v2.keys import Node as Found
from petcd.tools.keys import v2_tree
from petcd.tools.keys.lines import Node
from tests.support.tools.commands import Ran, run

Run = Callable[..., Ran]


@pytest.fixture
def server() -> Iterator[petcd.Server]:
    with petcd.Server() as server:
        yield server


@pytest.fixture
def command(server: petcd.Server) -> Run:
    env = {"ETCDCTL_ENDPOINTS": server.endpoint}
    return lambda *words, stdin=b"": run(program, *words, stdin=stdin, env=env)


@pytest.fixture
def client(server: petcd.Server) -> Iterator[petcd.Client]:
    with petcd.Client(server.endpoint) as client:
        yield client


def content(client: petcd.Client) -> dict[str, tuple[str, int]]:
    return {kv.key: (kv.value, kv.lease) for kv in client.range(prefix="")}


def v2_dump(*lines: str) -> bytes:
    return "\n".join(['{"dump":1,"api":2,"revision":9,"time":""}', *lines, '{"end":true}']).encode()


def test_a_dump_of_a_past_revision_brings_deleted_keys_back(command: Run, client) -> None:
    lease = client.lease(500, renew=False)
    client.put("a", "1")
    revision = client.put("b", "1", lease=lease).revision
    client.put("c", "1")
    client.delete("a")
    lease.revoke()
    code, out, err = command("dump", "--rev", revision)
    assert code == 0 and json.loads(out.splitlines()[0])["revision"] == revision
    assert "the lease of 1 key(s) has expired" in err and '"c"' not in out
    assert (
        "1 skipped because their lease had expired" in command("load", "-", stdin=out.encode())[1]
    )
    assert content(client) == {"a": ("1", 0), "c": ("1", 0)}


@pytest.mark.parametrize(
    ("words", "code", "error"),
    [
        (["--rev=2"], 1, "cannot read revision 2: it has been compacted"),
        (["--rev=99"], 1, "cannot read revision 99: the cluster is at revision 3"),
        (["--rev=-1"], 128, "invalid --rev -1"),
        (["--rev=3", "--api=2"], 128, "--rev cannot be used with --api 2"),
    ],
)
def test_a_revision_that_cannot_be_read_leaves_no_file(
    command: Run, client, tmp_path: Path, words: list[str], code: int, error: str
) -> None:
    client.put("a", "1")
    client.compact(client.put("a", "2").revision)
    ran = command("dump", *words, tmp_path / "dump")
    assert (ran.code, error in ran.err, list(tmp_path.iterdir())) == (code, True, []), ran


@pytest.mark.parametrize("from_stdin", [False, True])
def test_a_snapshot_is_loaded_with_its_leases(
    command: Run, client, tmp_path: Path, from_stdin: bool
) -> None:
    negative = b'{"dump":1,"api":3,"revision":1,"time":""}\n{"lease":"-5","granted":500,'
    negative += b'"remaining":9}\n{"key":"app/leased","value":"1","lease":"-5"}\n{"end":true}\n'
    assert command("load", "-", stdin=negative).code == 0
    for key, value in ("app/a", "1"), ("app/a", "2"), ("app/gone", "1"), ("other", "1"):
        client.put(key, value)
    client.delete("app/gone")
    client.maintenance.snapshot(path := tmp_path / "snapshot")
    client.delete(prefix="")
    client.leases.revoke(-5)
    ran = command("load", "--prefix=app/", "-" if from_stdin else path, stdin=path.read_bytes())
    assert ran == (0, "loaded: 2 new, 0 replaced, 0 unchanged, 0 kept, 1 leases\n", "")
    assert content(client) == {"app/a": ("2", 0), "app/leased": ("1", -5)}
    assert client.leases.status(-5).ttl == 500


@pytest.mark.parametrize(
    "corrupt",
    [lambda data: data.replace(b"needle", b"noodle"), lambda data: data[:-1], lambda d: d[:9000]],
)
def test_a_corrupt_snapshot_is_neither_loaded_nor_compared(
    command: Run, client, tmp_path: Path, corrupt: Callable[[bytes], bytes]
) -> None:
    client.put("a", "needle")
    client.maintenance.snapshot(path := tmp_path / "snapshot")
    client.delete("a")
    path.write_bytes(corrupt(path.read_bytes()))
    ran = command("load", path)
    assert ran.code == 1 and "is a corrupt snapshot" in ran.err and not content(client)
    assert command("diff", path, path).code == 2


def test_a_file_in_a_v2_directory_with_a_ttl_gets_a_lease_from_a_snapshot(
    command: Run, client, tmp_path: Path
) -> None:
    files = ('{"key":"/a/b/c","value":"1"}', '{"key":"/b","value":"1"}')
    command("load", "-", stdin=v2_dump('{"key":"/a","dir":true,"ttl":500}', *files))
    client.maintenance.snapshot(path := tmp_path / "snapshot")
    with petcd.Server() as other, petcd.Client(other.endpoint) as others:
        for prefix in ("/a/b/", ""):
            assert (
                command("load", "--endpoints", other.endpoint, "--prefix", prefix, path).code == 0
            )
        assert {key: lease != 0 for key, (_, lease) in content(others).items()} == {
            "/a/b/c": True,
            "/b": False,
        }


def test_a_v2_node_that_is_about_to_be_deleted_is_dumped_with_a_ttl() -> None:
    found = Found({"key": "/a", "value": "1", "expiration": "2020-01-01T00:00:00Z"})
    assert list(v2_tree.nodes_below(found)) == [Node("/a", "1", 1)]


def test_a_v2_directory_that_expires_during_a_load_does_not_become_permanent(
    command: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    write = v2_tree.write_node

    def write_after_expiry(keys, node: Node, *rest) -> str:
        while node.key == "/a/b" and v2_tree.read_tree(keys, "/a", 60):
            time.sleep(0.1)
        return write(keys, node, *rest)

    monkeypatch.setattr(load, "write_node", write_after_expiry)
    dump = v2_dump('{"key":"/a","dir":true,"ttl":1}', '{"key":"/a/b","value":"1"}')
    assert command("load", "-", stdin=dump).code == 0
    assert '{"key":"/a","dir":true}' not in command("dump", "--api=2").out


def test_a_snapshot_of_a_cluster_with_a_bumped_revision_is_loaded(
    command: Run, client, tmp_path: Path
) -> None:
    client.put("a", "1")
    client.maintenance.snapshot(first := tmp_path / "first")
    bump = ("--bump-revision=1000", "--mark-compacted", "--data-dir", tmp_path / "data")
    assert run(etcdutl, "snapshot", "restore", first, *bump).code == 0
    assert run(etcdutl, "snapshot", "save", bumped := tmp_path / "bumped", *bump[2:]).code == 0
    assert command("diff", first, bumped) == (0, "", "")
    assert command("load", bumped).out.startswith("loaded: 0 new, 0 replaced, 1 unchanged")
