"""`petcd config diff`, `apply` and `rollback`, and the atomicity of `petcd load`."""

import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import petcd
from petcd.cli import petcd_runner as program
from petcd.cli.keys import config
from testkit.polling import wait_until
from tests.support.tools.commands import run
from tests.support.tools.config_site import ConfigSite

MANY = {f"k{number}": "1" for number in range(300)}


@pytest.fixture
def site(petcd_server: petcd.Server, tmp_path: Path) -> Iterator[ConfigSite]:
    with petcd.Client(petcd_server.endpoint) as client:
        yield ConfigSite(client, petcd_server.endpoint, tmp_path, "/app/")


def before_the_write(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Let another client act once, between the command's read and its transaction."""
    write, actions = config.write, [action]

    def act_and_write(*arguments, **options):
        if actions:
            actions.pop()()
        return write(*arguments, **options)

    monkeypatch.setattr(config, "write", act_and_write)


def test_diff_shows_what_apply_writes_in_one_revision(site: ConfigSite) -> None:
    site.apply({"a": 1, "b": 1})
    site.client.put("/apple", "1")
    before = site.revision
    code, out, _ = site.run("diff", site.file({"b": 2, "c": 3}))
    assert (code, out.splitlines()) == (
        1,
        [
            *("- /app/a", "    - 1", "! /app/b", "    - 1", "    + 2", "+ /app/c", "    + 3"),
            f"/app/ at revision {before}: 1 to add, 1 to change, 1 to delete",
        ],
    )
    assert "pass --yes" in site.run("apply", site.file({"b": 2})).err
    assert site.apply({"b": 2}, "--dry-run").code == 0 and site.revision == before
    site.prefix = "/app"
    assert site.apply({"b": 2, "c": 3}).out.endswith(f"applied at revision {before + 1}\n")
    assert site.content() == {"/b": "2", "/c": "3", "le": "1"}
    code, out, _ = site.run("diff", "-w", "json", site.file({"b": 2, "c": 3}))
    assert (code, json.loads(out)) == (0, {"revision": before + 1, "changes": 0})


def test_an_empty_source_or_prefix_is_rejected(site: ConfigSite, tmp_path: Path) -> None:
    site.apply({"a": "1"})
    (tmp_path / "empty").mkdir()
    for source in (tmp_path / "empty", tmp_path / "missing", site.file({}), ""):
        assert site.run("apply", "--yes", source).code != 0
        assert site.run("diff", source).code == 2
    for site.prefix in ("", "/", "//"):
        assert "--prefix is required" in site.apply({"b": "1"}).err
    assert site.client.get("/app/a").value == "1"


def test_a_change_above_the_request_limit_writes_nothing(site: ConfigSite) -> None:
    for count in (2, 5):  # The second one also exceeds the limit of a gRPC message.
        ran = site.apply({f"k{number}": "x" * 900_000 for number in range(count)})
        assert "--max-request-bytes; nothing was written" in ran.err
    assert site.content() == {}


def test_leased_keys_are_left_alone(site: ConfigSite, monkeypatch) -> None:
    site.apply({"a": "1"})
    with site.client.lease(100) as lease:
        site.client.put("/app/live", "1", lease=lease)
        assert "/app/live has a lease" in site.apply({"live": "1"}).err
        before_the_write(monkeypatch, lambda: site.client.put("/app/new", "1", lease=lease))
        assert site.apply({"a": "2"}, "--if-revision", site.revision).code == 0
        site.client.put("/app/live", "2", lease=lease)
        site.client.delete("/app/new")
        assert site.run("rollback", "--yes").code == 0
        assert site.content() == {"a": "1", "live": "2"}


@pytest.mark.parametrize("values", [{"k1": "1"}, MANY], ids=["flat", "nested"])
@pytest.mark.parametrize("change", ["put", "create", "delete"])
@pytest.mark.parametrize("when", ["after the review", "after the read"])
def test_a_bound_apply_writes_nothing_after_another_change(
    site: ConfigSite, monkeypatch, values: dict[str, str], change: str, when: str
) -> None:
    site.apply(values)
    reviewed = site.revision
    action = {
        "put": lambda: site.client.put("/app/k1", "2"),
        "create": lambda: site.client.put("/app/other", "2"),
        "delete": lambda: site.client.delete("/app/k1"),
    }[change]
    action() if when == "after the review" else before_the_write(monkeypatch, action)
    ran = site.apply(values | {"new": "1"}, "--if-revision", reviewed)
    assert (ran.code, site.revision) == (1, reviewed + 1) and "nothing was written" in ran.err


def test_rollback_undoes_a_delete_and_skips_puts_that_changed_nothing(site: ConfigSite) -> None:
    site.apply({"a": "1"})
    first = site.revision
    site.client.put("/app/flag", "on")
    site.client.delete("/app/flag")
    site.client.put("/app/a", "1")
    site.client.put("/other", "1")
    assert site.run("rollback", "--yes").code == 0
    assert site.content() == {"a": "1", "flag": "on"}
    assert site.run("rollback", "--yes", "--to", first).code == 0
    assert site.content() == {"a": "1"}
    for target in ("0", "", site.revision + 1):
        assert site.run("rollback", "--yes", f"--to={target}").code == 2


def test_rollback_does_not_undo_a_change_that_it_has_not_shown(site, monkeypatch) -> None:
    site.apply({"a": "1"})
    before_the_write(monkeypatch, lambda: site.client.put("/app/b", "1"))
    assert "another client changed /app/" in site.run("rollback", "--yes").err
    assert site.content() == {"a": "1", "b": "1"}


def test_rollback_needs_only_the_history_of_the_last_change(tmp_path: Path) -> None:
    with petcd.Server() as server, server.client() as client:
        site = ConfigSite(client, server.endpoint, tmp_path, "/app/")
        assert "no change to undo" in site.run("rollback", "--yes").err
        site.apply({"a": "1", "b": "1"})
        client.compact(client.put("/other", "1").revision)
        assert "compacted" in site.run("rollback", "--yes").err
        site.apply({"a": "1"})
        assert site.run("rollback", "--yes").code == 0
        assert site.content() == {"a": "1", "b": "1"}


def test_rollback_returns_to_a_time_only_if_the_history_is_complete(tmp_path: Path) -> None:
    with petcd.Server() as server, server.client() as client:
        site = ConfigSite(client, server.endpoint, tmp_path, "/app/")
        site.apply({"a": "1", "b": "1"})
        moment = datetime.now(UTC)
        wait_until(lambda: datetime.now(UTC) > moment + timedelta(milliseconds=2), "a later time")
        site.apply({"a": "1"})
        client.put("/app/a", "2")
        assert "starts after" in site.run("rollback", "--yes", "--to=1h ago").err
        assert "--to 'soon' is not a valid time" in site.run("rollback", "--to=soon").err
        assert site.run("rollback", "--yes", "--to", moment.isoformat()).code == 0
        assert site.content() == {"a": "1", "b": "1"}
        moment = datetime.now(UTC)
        wait_until(lambda: datetime.now(UTC) > moment + timedelta(milliseconds=2), "a later time")
        client.delete("/app/b")
        client.compact(client.put("/other", "1").revision)
        site.apply({"a": "3"})
        ran = site.run("rollback", "--yes", "--to", moment.isoformat())
        assert ran.code == 1 and f"pass --to {site.revision - 1}" in ran.err


def test_rollback_returns_to_a_time_after_the_compacted_revision(tmp_path: Path) -> None:
    with petcd.Server() as server, server.client() as client:
        site = ConfigSite(client, server.endpoint, tmp_path, "/app/")
        site.apply({"a": "1", "b": "1"})
        client.delete("/app/b")
        compacted = client.put("/other", "1").revision
        moment = datetime.now(UTC)
        wait_until(lambda: datetime.now(UTC) > moment + timedelta(milliseconds=2), "a later time")
        site.apply({"a": "2", "c": "1"})
        client.compact(compacted, physical=True)
        assert site.run("rollback", "--yes", "--to", moment.isoformat()).code == 0
        assert site.content() == {"a": "1"}


def dump_of(values: dict[str, str]) -> bytes:
    lines = [{"key": key, "value": value} for key, value in values.items()]
    lines = [{"dump": 1, "api": 3, "revision": 1, "time": ""}, *lines, {"end": True}]
    return "\n".join(map(json.dumps, lines)).encode()


def test_a_load_that_fits_into_a_request_is_one_revision(site: ConfigSite, petcd_server) -> None:
    def load(value: str, *flags: str):
        dump = dump_of({f"/app/{key}": value for key in MANY})
        return run(program, "load", "--endpoints", petcd_server.endpoint, *flags, "-", stdin=dump)

    before = site.revision
    assert load("1").code == 0 and site.revision == before + 1
    conflict = load("2", "--dry-run")
    assert conflict.code == 1 and "would load" not in conflict.out + conflict.err
    assert load("2", "--existing=replace").code == 0 and site.revision == before + 2
    assert load("x" * 6000, "--existing=replace").out.startswith("loaded: 0 new, 300 replaced")


@pytest.mark.parametrize("flags", [["--dry-run"], [], ["--max-txn-ops=2"]])
def test_a_load_that_the_user_may_not_finish_writes_nothing(flags: list[str]) -> None:
    with (
        petcd.Server(users={"root": "r", "pay": "p"}) as server,
        server.client(user="root", password="r") as root,
    ):
        root.roles.add("pay")
        root.roles.grant("pay", "read", prefix="/")
        root.roles.grant("pay", "readwrite", prefix="/pay/")
        root.users.grant("pay", "pay")
        dump = dump_of(dict.fromkeys(["/pay/a", "/pay/b", "/pay/c", "/search/a"], "1"))
        words = ["load", "--endpoints", server.endpoint, "--user=pay:p", *flags, "-"]
        ran = run(program, *words, stdin=dump)
        assert ran.code == 1 and "permission denied; nothing was written" in ran.err
        assert len(root.range(prefix="/")) == 0
        assert run(program, *words, "--prefix=/pay/", stdin=dump).code == 0
