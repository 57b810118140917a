"""`petcd history` and `client.history` against a server."""

import json
import re
from datetime import UTC, datetime, timedelta

import pytest

import petcd
from petcd import Delete, Put, Txn
from petcd.cli import petcd_runner
from tests.support.tools.commands import run


def history(server, *words):
    return run(petcd_runner, "history", *words, env={"ETCDCTL_ENDPOINTS": server.endpoint})


def test_the_command_shows_each_revision_with_its_difference(petcd_server):
    with petcd.Client(petcd_server.endpoint) as client:
        puts = [Put("app/flag", "on"), Put("app/old", "\x1b"), Put("app/doc", "a\nb\nc\nd")]
        first = client.transaction(then=puts).revision
        client.put("other", "1")
        changes = [Put("app/flag", "off"), Delete("app/old"), Put("app/doc", "a\nb\nc\nD")]
        client.transaction(then=changes)
        shown = history(petcd_server, "--prefix", "app/").out
        assert re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", "TIME", shown).splitlines() == [
            f"revision {first + 2}  TIME  no user",
            *("  ~ app/doc:", "      @@ -3,2 +3,2 @@", "       c", "      -d", "      +D"),
            *("  ~ app/flag: on -> off", r'  - app/old: "\x1b"'),
            f"revision {first}  TIME  no user",
            *(r'  + app/doc: "a\nb\nc\nd"', "  + app/flag: on", r'  + app/old: "\x1b"'),
        ]
        client.compact(client.put("other", "2").revision, physical=True)
    assert history(petcd_server, "app/flag").out.splitlines() == [
        *(shown.splitlines()[0], "  ~ app/flag: (compacted) -> off")
    ]
    assert json.loads(history(petcd_server, "app/flag", "-w", "json").out) == {
        "revision": first + 2,
        "time": shown.split()[2],
        "user": "",
        "key": "app/flag",
        "version": 2,
        "value": "off",
        "previous": None,
    }
    assert "add --prefix" in history(petcd_server, "app/").err


def test_a_limit_counts_whole_revisions_across_pages(petcd_server):
    with petcd.Client(petcd_server.endpoint, namespace="team/") as client:
        client.put("first", "1")
        nested = [Txn([], [Put(f"{m}/{n}", "v") for n in range(40)]) for m in range(30)]
        large = client.transaction(then=nested).revision
        client.delete("first")
        changes = client.history(prefix="", limit=2)
        assert [each.revision for each in changes] == [large + 1] + [large] * 1200
        assert (changes[0].kind, changes[0].key, changes[0].previous.value) == (
            *("delete", "first", "1"),
        )
        assert len({each.key for each in changes}) == 1201
        assert len(client.history(prefix="")) == 1202
        with pytest.raises(petcd.errors.InvalidArgument):
            client.history("first", limit=0)


def test_a_reader_sees_the_user_and_the_time_after_a_restart(tmp_path):
    before = datetime.now(UTC) - timedelta(milliseconds=1)
    with petcd.Server(data_dir=tmp_path / "data") as server, petcd.Client(server.endpoint) as root:
        root.roles.add("team")
        root.roles.grant("team", "readwrite", prefix="app/")
        root.users.add("ann", "secret")
        root.users.grant("ann", "team")
        root.roles.add("root")
        root.users.add("root", "secret")
        root.users.grant("root", "root")
        root.users.enable()
        for user in ("root", "ann"):
            with petcd.Client(server.endpoint, user=user, password="secret") as client:
                client.put("app/flag", user)
    after = datetime.now(UTC)
    with (
        petcd.Server(data_dir=tmp_path / "data") as server,
        petcd.Client(server.endpoint, user="ann", password="secret") as ann,
    ):
        new, old = ann.history("app/flag")
        assert (new.user, new.value, old.user) == ("ann", "ann", "root")
        assert before <= old.time <= new.time <= after
        with pytest.raises(petcd.errors.PermissionDenied):
            ann.history(prefix="")
