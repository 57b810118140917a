"""`petcd config render` against a server."""

import errno
import io
import os
import random
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest

import petcd
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.session import Session
from petcd.cli.framework.flags import FlagSet
from petcd.cli.petcd_commands import ROOT
from petcd.client.blocking.watcher import Watcher
from petcd.client.errors import error_of
from petcd.client.requests.scan import Scan
from petcd.client.requests.view import View
from petcd.client.transactions import Delete, Get, Put
from petcd.client.v2.errors import ClusterUnavailable, DeadlinePassed, EndpointFailure, KeysError
from petcd.tools import config_render
from petcd.tools.config_render import readers
from petcd.tools.config_render import renderer as renderer_module
from petcd.tools.config_render.readers import Unreachable, V2Reader, V3Reader
from petcd.tools.config_render.resources import resources
from tests.support.tools.confd_site import KEYS, TEMPLATE, WANTED, Site


def test_a_file_is_written_once_and_then_left_alone(site: Site) -> None:
    site.resource(mode='"0600"', reload_cmd=f'"echo x >> {site.folder}/reloads"')
    assert site.render("--onetime") == (0, f"{site.dest}: written\n", "")
    assert site.dest.read_text() == WANTED
    assert site.dest.stat().st_mode & 0o777 == 0o600
    before = site.dest.stat().st_ino
    assert site.render("--onetime") == (0, "", "")
    assert site.dest.stat().st_ino == before
    assert (site.folder / "reloads").read_text() == "x\n"


def test_a_reload_does_not_wait_for_background_processes_of_its_command(site: Site) -> None:
    site.resource(reload_cmd=f'"(sleep 2; touch {site.folder}/ended) &"')
    assert site.render("--onetime")[0] == 0
    assert not (site.folder / "ended").exists()


def test_a_reload_that_failed_is_tried_again_with_the_next_change(site: Site) -> None:
    site.resource(reload_cmd=f'"test -e {site.folder}/up && echo x >> {site.folder}/reloads"')
    console = Console(io.BytesIO(), io.BytesIO(), io.BytesIO())
    wanted = resources(str(site.folder), "", print)
    renderer = renderer_module.Renderer(console, wanted, noop=False)
    values = {f"/web/{name}": value for name, value in KEYS.items()}
    assert renderer.update(values, {}) == 1
    (site.folder / "up").touch()
    assert [renderer.update(values, {}), renderer.update(values, {})] == [0, 0]
    assert (site.folder / "reloads").read_text() == "x\n"


def test_noop_shows_the_difference_and_writes_nothing(site: Site) -> None:
    site.dest.write_text("worker_processes 1;\n")
    code, out, _ = site.render("--noop")
    assert code == 0
    assert "-worker_processes 1;\n+worker_processes 2;\n" in out
    assert site.dest.read_text() == "worker_processes 1;\n"


def test_noop_reports_a_pending_mode_change(site: Site) -> None:
    assert site.render("--onetime")[0] == 0
    site.resource(mode='"0640"')
    assert site.render("--noop") == (0, f"{site.dest}: mode or owner would change\n", "")


def test_an_empty_template_empties_no_file(site: Site) -> None:
    site.dest.write_text("old")
    site.template("")
    code, _, err = site.render("--onetime")
    assert (code, site.dest.read_text()) == (1, "old")
    assert f"{site.folder}/templates/nginx.tmpl is empty" in err


def test_only_regular_files_are_replaced(site: Site) -> None:
    with socket.socket(socket.AF_UNIX) as other:
        other.bind(str(site.dest))
        code, _, err = site.render("--onetime")
        assert code == 1 and f"{site.dest} was not replaced: it is not a regular file" in err
        assert site.dest.is_socket()


def test_a_reload_that_cannot_start_is_reported(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full() -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    site.resource(reload_cmd='"true"')
    monkeypatch.setattr(tempfile, "TemporaryFile", full)
    code, _, err = site.render("--onetime")
    assert code == 1 and "reload_cmd failed: true: no space left on device" in err


def test_a_failed_check_keeps_the_old_file_and_shows_its_output(site: Site) -> None:
    site.dest.write_text("old")
    site.resource(check_cmd='"cat {{.src}}; exit 3"')
    code, _, err = site.render("--onetime")
    assert code == 1
    assert f"{site.dest} was not replaced: check_cmd failed" in err and WANTED.strip() in err
    assert site.dest.read_text() == "old"
    assert sorted(os.listdir(site.folder)) == ["conf.d", "nginx.conf", "templates"]
    site.resource(check_cmd='"grep -q worker {{.src}}"')
    assert site.render("--onetime")[0] == 0
    assert site.dest.read_text() == WANTED


def test_one_bad_template_does_not_hinder_the_others(site: Site) -> None:
    (site.folder / "conf.d" / "a.toml").write_text(
        f'[template]\nsrc = "bad.tmpl"\ndest = "{site.folder}/bad"\nkeys = ["/web"]\n'
    )
    (site.folder / "templates" / "bad.tmpl").write_text('\n{{getv "/none"}}')
    code, out, err = site.render("--onetime")
    assert (code, out) == (1, f"{site.dest}: written\n")
    assert f"{site.folder}/templates/bad.tmpl:2:3: key /none does not exist" in err
    assert err.endswith("Error: 1 of the files could not be updated\n")


@pytest.mark.parametrize(
    ("fields", "complaint"),
    [
        ({"mode": '"rw"'}, "mode must be an octal number such as \"0644\", not 'rw'"),
        ({"mode": "420"}, "mode must be a quoted string, not 420"),
        ({"dest": '""'}, "dest is missing"),
        ({"keys": "[1]"}, "keys must be quoted strings"),
        ({"dest": r'"a\u0000"'}, "dest must not contain a NUL character"),
        ({"Dest": '"b"'}, "dest is set twice"),
        ({"gid": "-2"}, "gid must be a number from 0 to 4294967294"),
        ({"owner": '"no-such-user"'}, "the owner 'no-such-user' does not exist"),
        ({"group": '"no-such-group"'}, "the group 'no-such-group' does not exist"),
        ({"reload_command": '"true"'}, "unknown field reload_command"),
        ({"output_format": '"ini"'}, "output_format must be one of"),
        ({"mode": '"0600"\n[backend]'}, "[backend] is not supported"),
        ({"uid": "0 0"}, "is not valid TOML: "),
    ],
)
def test_an_invalid_resource_is_rejected_with_its_file_name(
    site: Site, fields: dict[str, str], complaint: str
) -> None:
    site.resource(**fields)
    code, _, err = site.render("--onetime")
    assert code == 128
    assert f"{site.folder}/conf.d/nginx.toml" in err and complaint in err


JINJA = """worker_processes {{ getv("/workers") }};
{%- for kv in gets("/upstream/*") %}
server {{ kv.Value }};
{%- endfor %}
"""


def jinja(site: Site, text: str) -> tuple[int, str, str]:
    site.resource(src='"nginx.j2"')
    (site.folder / "templates" / "nginx.j2").write_text(text)
    return site.render("--onetime")


def test_jinja_has_the_same_functions(site: Site) -> None:
    assert jinja(site, JINJA) == (0, f"{site.dest}: written\n", "")
    assert site.dest.read_text() == WANTED


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("\n{% if %}", "nginx.j2:2: Expected an expression, got 'end of statement block'"),
        ("\n\n{{ nosuch }}", "nginx.j2:3: 'nosuch' is undefined"),
        ('\n{{ getv("/none") }}', 'nginx.j2:2: key /none does not exist; use getv("/none", '),
        (r'{{ "\ud800" }}', "nginx.j2 outputs an unpaired surrogate"),
        ("{{ getv.__globals__ }}", "nginx.j2:1: access to attribute '__globals__'"),
    ],
)
def test_a_jinja_template_fails_with_its_line(site: Site, text: str, complaint: str) -> None:
    code, _, err = jinja(site, text)
    assert code == 1 and complaint in err
    assert not site.dest.exists()


def test_jinja_templates_name_the_package_that_is_missing(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "jinja2", None)
    monkeypatch.delitem(sys.modules, "petcd.tools.config_render.jinja", raising=False)
    monkeypatch.delattr(config_render, "jinja", raising=False)
    _, _, err = jinja(site, JINJA)
    assert "nginx.j2 requires Jinja2; install it with: pip --python" in err


def test_files_with_a_byte_order_mark_are_read(site: Site) -> None:
    site.template(TEMPLATE.encode("utf-8-sig"))
    path = site.folder / "conf.d" / "nginx.toml"
    path.write_bytes(path.read_text().encode("utf-8-sig"))
    assert site.render("--onetime")[0] == 0
    assert site.dest.read_text() == WANTED


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "cp1252"])
def test_a_template_that_is_not_utf_8_is_rejected(site: Site, encoding: str) -> None:
    site.template(f"# für nginx\n{TEMPLATE}".encode(encoding))
    code, *output = site.render("--onetime")
    assert code == 1 and "line 1 is not UTF-8; save the file as UTF-8" in "".join(output)
    assert not site.dest.exists()


@contextmanager
def v3_reader(server: petcd.Server, keys: list[str]) -> Iterator[V3Reader]:
    flags = FlagSet(ROOT.flags)
    flags.parse([f"--endpoints={server.endpoint}"])
    console = Console(io.BytesIO(), io.BytesIO(), io.BytesIO())
    with closing(Session(flags, ROOT.flags, {}, console)) as session:
        yield V3Reader(session.channel, [[key] for key in keys], timeout_s=5, page_timeout_s=5)


def test_a_change_that_was_compacted_before_it_was_seen_still_counts(
    petcd_server: petcd.Server, client: petcd.Client[str]
) -> None:
    with v3_reader(petcd_server, ["/web/workers"]) as reader:
        assert reader.read() == {"/web/workers": "2"}
        client.put("/web/workers", "3")
        client.compact(client.put("/other", "").revision)
        reader.wait(bool)
        assert reader.read() == {"/web/workers": "3"}


@pytest.mark.parametrize("operations_max", [128, 3])
def test_after_a_change_only_the_changed_ranges_are_read(monkeypatch, operations_max) -> None:
    chance, scans = random.Random(1), []
    roots = [f"/r{number}" for number in range(60)]
    names = [f"{root}{leaf}" for root in roots for leaf in ("", "/a", "/b")]
    monkeypatch.setattr(readers, "Scan", lambda *given: scans.append(given) or Scan(*given))
    with (
        petcd.Server(max_txn_ops=operations_max) as server,
        server.client() as client,
        v3_reader(server, roots) as reader,
    ):
        reader.read()
        for number in range(12):
            existing = [pair.key for pair in client.range(prefix="/")]
            gone = chance.sample(existing, min(len(existing), 1))
            new = chance.sample([name for name in names if name not in gone], number % 3)
            if not gone and not new:
                continue
            client.transaction(then=[*map(Delete, gone), *[Put(key, str(number)) for key in new]])
            reader.wait(bool)
            scans.clear()
            stored = client.range(prefix="/")
            assert reader.read() == {pair.key: pair.value for pair in stored}
            assert reader.revisions == {pair.key: pair.revision for pair in stored}
            assert len(scans) <= 3 or operations_max < readers.PROBES_MAX


@pytest.mark.parametrize("others", [0, 2, 3])
def test_a_restore_between_a_change_and_its_read_leaves_no_old_value(others: int) -> None:
    """The newest key is older than before, as old, or newer but still below the read's revision."""
    with petcd.Server() as lost, lost.client() as client, v3_reader(lost, ["/web"]) as reader:
        for key in ("/web/a", "/web/b", "/x", "/x", "/web/b", "/x"):
            client.put(key, "lost")
        reader.read()
        client.put("/web/a", "lost")
        reader.wait(bool)
        port = lost.port
        lost.close()
        with petcd.Server(port=port) as restored, restored.client() as other:
            for key in ("/web/a", "/web/b", *["/x"] * others, "/web/a", *["/x"] * 6):
                other.put(key, "restored")
            assert reader.read() == {"/web/a": "restored", "/web/b": "restored"}


def test_an_outage_that_begins_before_the_watch_ends_the_wait(monkeypatch) -> None:
    monkeypatch.setattr(readers, "RETRY_S", 0.0)
    with petcd.Server() as server, v3_reader(server, ["/web"]) as reader:
        reader.read()
        server.kill()
        reader._calls.timeout_s = 0.01
        with pytest.raises(Unreachable):  # Now the channel has no connection left.
            reader.read()
        ticks = iter([False, True])
        reader.wait(ticks.__next__)
        assert list(ticks) == [True] and reader._watcher is None


def test_keys_are_read_again_when_their_revision_is_compacted_meanwhile(
    petcd_server: petcd.Server, client: petcd.Client[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    revisions: set[int] = set()

    def compacted_once(view: View[bytes], wanted: Get) -> Scan[bytes]:
        if wanted.revision and not revisions:
            client.compact(client.put("/web/workers", "3").revision)
        revisions.update({wanted.revision} - {0})
        return Scan(view, wanted)

    monkeypatch.setattr(readers, "Scan", compacted_once)
    with v3_reader(petcd_server, ["/web/workers"]) as reader:
        assert reader.read() == {"/web/workers": "3"}
    assert len(revisions) == 2


@pytest.mark.parametrize(
    ("code", "text"), [(1, "closing"), (2, "context canceled"), (8, "petcd: busy; retry later")]
)
def test_a_stopping_or_overloaded_member_is_an_outage(
    petcd_server, monkeypatch, code, text
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise error_of(code, text)

    with v3_reader(petcd_server, ["/web"]) as reader, pytest.raises(Unreachable):
        monkeypatch.setattr(reader._channel, "unary", fail)
        reader.read()


def test_the_v2_reader_retries_during_an_election() -> None:
    class Electing:
        def get(self, *_: object, **__: object) -> None:
            raise ClusterUnavailable([EndpointFailure("client: etcd member a has no leader")])

    reader = V2Reader(Electing(), 1.0, ["/web"])
    with pytest.raises(Unreachable, match="has no leader"):
        reader.read()


def test_a_silent_v2_watch_ends_only_once_the_keys_differ() -> None:
    values = iter(["1", "1", "2"])

    class Dead:
        def get(self, *_: object, **__: object) -> SimpleNamespace:
            node = SimpleNamespace(key="/web", value=next(values), nodes=[], is_dir=False)
            node.modified_index = 1
            return SimpleNamespace(index=1, node=node)

        def next_event(self, key: str, index: int, recursive: bool, until: float) -> None:
            raise DeadlinePassed

    reader = V2Reader(Dead(), 1.0, ["/web"])
    reader.read()
    reader.wait(bool)
    assert not list(values)


def test_keys_are_read_again_after_an_outage(
    petcd_server: petcd.Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A backup that was restored meanwhile has lower revisions than those that are waited for."""
    outages = iter([ClusterUnavailable([EndpointFailure("gone")])])

    class Gone:
        def next_event(self, *_: object) -> None:
            raise next(outages)

    monkeypatch.setattr(readers, "RETRY_S", 0.0)
    V2Reader(Gone(), 1.0, ["/web"]).wait(bool)
    monkeypatch.setattr(Watcher, "opened", lambda _: None)
    with v3_reader(petcd_server, ["/web"]) as reader:
        reader.wait(bool)


@pytest.mark.parametrize("api", ["2", "3"])
def test_rendering_exits_after_a_long_outage(
    site: Site, api: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(renderer_module, "RETRY_S", 0.001)
    with socket.socket() as closed:  # bound, but not listening
        closed.bind(("127.0.0.1", 0))
        site.endpoint = f"127.0.0.1:{closed.getsockname()[1]}"
        words = (f"--api={api}", "--command-timeout=100ms", "--dial-timeout=100ms")
        code, _, err = site.render(*words, "--lost-after=1ns")
        assert code == 2, err
        assert "no member responds; the files may become outdated: " in err
        assert site.render(*words, "--onetime")[0] == 2
    assert not site.dest.exists()


# -- ownership -------------------------------------------------------------------------------------


def test_an_owner_that_cannot_be_set_stops_no_update_and_causes_no_extra_reload(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def denied(*_: int) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(os, "fchown", denied)
    uid, reloads = os.geteuid() + 1, site.folder / "reloads"
    site.resource(uid=str(uid), mode='"4755"', reload_cmd=f'"echo x >> {reloads}"')
    warning = f"Warning: {site.dest}: cannot set the owner to {uid}: operation not permitted\n"
    assert site.render("--onetime") == (0, f"{site.dest}: written\n", warning)
    assert site.dest.stat().st_mode & 0o7777 == 0o755  # not setuid to the wrong user
    assert site.render("--onetime") == (0, "", warning)
    assert (site.dest.read_text(), reloads.read_text()) == (WANTED, "x\n")


def test_a_mounted_file_is_written_in_place(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def busy(*_: str) -> None:
        raise OSError(errno.EBUSY, "Device or resource busy")

    site.dest.write_text("old" * 100)
    monkeypatch.setattr(os, "replace", busy)
    assert site.render("--onetime") == (0, f"{site.dest}: written\n", "")
    assert site.dest.read_text() == WANTED


# -- which keys are read ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("prefix", "key", "pattern"),
    [
        ("", "services/web", "services/web/*"),
        ("", "services/web/", "/services/web/*"),
        ("services", "/web", "/web/*"),
    ],
)
def test_templates_see_registered_services(
    site: Site, client: petcd.Client[str], prefix: str, key: str, pattern: str
) -> None:
    site.resource(prefix=f'"{prefix}"', keys=f'["{key}"]')
    site.template('{{range gets "' + pattern + '"}}{{(json .Value).Addr}};{{end}}')
    with client.registry().register("web", "10.0.0.7:80"):
        assert site.render("--onetime") == (0, f"{site.dest}: written\n", "")
    assert site.dest.read_text() == "10.0.0.7:80;"


def test_a_key_without_a_leading_slash_still_finds_what_confd_finds(
    site: Site, client: petcd.Client[str]
) -> None:
    client.put("web/workers", "without the slash")
    site.resource(prefix='"web"')
    assert site.render("--onetime")[0] == 0
    assert site.dest.read_text() == WANTED


def test_a_resource_that_matches_no_key_is_reported(site: Site) -> None:
    site.resource(prefix='"/wbe"')
    site.template("empty")
    code, _, err = site.render("--onetime")
    assert code == 0 and "found no keys at or under /wbe/workers, /wbe/upstream" in err


def test_a_setting_outside_the_table_is_reported(site: Site) -> None:
    path = site.folder / "conf.d" / "nginx.toml"
    path.write_text('mode = "0600"\n' + path.read_text())
    assert "mode is outside the table [template]" in site.render("--onetime")[2]
    assert not site.dest.exists()


def test_a_v2_user_who_may_not_watch_the_common_parent_polls(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Denying:
        def next_event(self, *_: object) -> None:
            raise KeysError(110, "The request requires user authentication", "", 0)

    monkeypatch.setattr(readers, "POLL_S", 0.0)
    V2Reader(Denying(), 1.0, ["/app", "/db"]).wait(bool)


def test_text_is_utf8_in_an_ascii_locale(site: Site, client: petcd.Client[str]) -> None:
    client.put("/größe/schlüssel", "wert €")
    folder = site.folder / "bücher"
    folder.mkdir()
    (site.folder / "templates" / "é.tmpl").write_bytes(
        '{{getv "/schlüssel"}} {{toUpper (getenv "GRUSS")}} {{fileExists "bücher"}}'.encode()
    )
    site.resource(
        src='"é.tmpl"',
        dest='"bücher/ü"',
        keys='["/schlüssel"]',
        check_cmd='"grep -q € {{.src}}"',
        reload_cmd='"echo ö > bücher/reloaded"',
    )
    words = ("config", "render", "--onetime", "--confdir=.", "--prefix=/größe")
    locale = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0"}
    done = subprocess.run(
        [sys.executable, "-m", "petcd.cli.petcd", *words, f"--endpoints={site.endpoint}"],
        env={**os.environ, **locale, "GRUSS": "grün"},
        cwd=site.folder,
        capture_output=True,
        check=False,
    )
    assert (done.returncode, done.stdout, done.stderr) == (0, "bücher/ü: written\n".encode(), b"")
    assert (folder / "ü").read_bytes() == "wert € GRÜN true".encode()
    assert (folder / "reloaded").read_bytes() == "ö\n".encode()
