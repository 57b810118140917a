"""`petcd dump`, `load`, `tree`, `diff` and `config` do on the real etcd what they do on petcd."""

import pytest

import petcd
from petcd.cli import petcd_runner as program
from petcd.cli.keys import config
from tests.support.comparison.etcdctl_runs import StartServer
from tests.support.tools.commands import run
from tests.support.tools.config_site import ConfigSite

pytestmark = pytest.mark.real_etcd


def command(endpoint: str, *words: str, stdin: bytes = b"") -> tuple[int, str]:
    """Exit code and stdout."""
    return run(program, *words, stdin=stdin, env={"ETCDCTL_ENDPOINTS": endpoint})[:2]


def test_keys_round_trip_through_etcd_with_dump_and_load(
    start_server: StartServer, petcd_server: petcd.Server
) -> None:
    real, ours = f"127.0.0.1:{start_server('etcd', '--enable-v2').port}", petcd_server.endpoint
    with petcd.Client(ours) as client:
        lease = client.lease(500, renew=False)
        for number in range(300):
            client.put(f"jobs/{number % 3}/{number}", str(number), lease=number % 2 and lease)
        client.put(b"\xff", b"\x00\xfe")
    dump = command(ours, "dump")[1].encode()
    for told in ("loaded: 301 new", "loaded: 0 new, 0 replaced, 301 unchanged"):
        assert command(real, "load", "-", stdin=dump)[1].startswith(told)
    assert command(real, "diff", ours, real) == (0, "")
    assert command(real, "tree")[1] == command(ours, "tree")[1]
    back = command(real, "dump")[1].encode().split(b"\n")
    keys = [line for line in dump.split(b"\n")[1:] if b'"granted"' not in line]
    assert [line for line in back[1:] if b'"granted"' not in line] == keys
    with petcd.Client(real) as client:
        client.put("jobs/0/0", "changed")
    assert command(real, "load", "-", stdin=dump)[0] == 1
    assert command(real, "load", "--existing=replace", "-", stdin=dump)[1].startswith(
        "loaded: 0 new, 1 replaced, 300 unchanged"
    )
    nodes = b'{"dump":1,"api":2,"revision":1,"time":""}\n{"key":"/a","dir":true}\n'
    nodes += b'{"key":"/a/b","value":"1"}\n{"end":true}\n'
    assert command(real, "load", "-", stdin=nodes)[1].startswith("loaded: 2 new")
    assert command(real, "dump", "--api=2")[1].split("\n")[1:] == nodes.decode().split("\n")[1:]


def test_config_apply_and_rollback_are_atomic_on_etcd(
    start_server: StartServer, tmp_path, monkeypatch: pytest.MonkeyPatch
) -> None:
    endpoint = f"127.0.0.1:{start_server('etcd').port}"
    old = {f"k{number}": "1" for number in range(5000)}
    new = {f"k{number}": str(number % 2) for number in range(200, 5200)}
    with petcd.Client(endpoint) as client:
        site = ConfigSite(client, endpoint, tmp_path, "/app/")
        assert site.apply(old).out.endswith("applied at revision 2\n")
        assert (site.apply(new).code, site.content(), site.revision) == (0, new, 3)
        assert (site.run("rollback", "--yes").code, site.content()) == (0, old)
        for count in (2, 5):
            assert (
                "--max-request-bytes" in site.apply(dict.fromkeys(range(count), "x" * 900_000)).err
            )
        write = config.write

        def delete_and_write(*arguments, **options):
            client.delete("/app/k4999")
            return write(*arguments, **options)

        with monkeypatch.context() as patch:
            patch.setattr(config, "write", delete_and_write)
            assert "another client changed" in site.apply(new, "--if-revision=4").err
        assert site.revision == 5
        assert (site.run("rollback", "--yes").code, site.content()) == (0, old)
