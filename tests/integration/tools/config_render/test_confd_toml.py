"""`petcd config render` honours confd.toml, and reports every setting that it does not honour."""

from pathlib import Path

import pytest

from petcd.cli import config_render
from petcd.cli import petcd_runner as program
from petcd.client.srv import Target
from petcd.tools.config_render import settings
from petcd.tools.config_render.resources import BadResource
from tests.support.tools.commands import run
from tests.support.tools.confd_site import WANTED, Site


def flags_of(folder: Path, text: str, *given: str) -> tuple[dict[str, str], list[str]]:
    path, warnings = folder / "confd.toml", list[str]()
    path.write_text(text, encoding="utf-8")
    values = settings.flag_values(str(path), is_set=given.__contains__, warn=warnings.append)
    return values, [each.removeprefix(f"{path}: ") for each in warnings]


def test_the_prefix_and_the_nodes_are_used(site: Site) -> None:
    site.resource(prefix='""')
    (site.folder / "confd.toml").write_text(f'prefix = "/web"\nnodes = ["{site.endpoint}"]\n')
    words = ("config", "render", f"--confdir={site.folder}", "--onetime")
    assert run(program, *words, env={}) == (0, f"{site.dest}: written\n", "")
    assert site.dest.read_text() == WANTED


def test_flags_and_variables_override_the_file(site: Site) -> None:
    (site.folder / "confd.toml").write_text('prefix = "/other"\nnodes = ["unix://nothing"]\n')
    assert site.render("--onetime", "--prefix=/web") == (0, f"{site.dest}: written\n", "")


def test_the_prefix_precedes_the_prefix_of_a_resource(site: Site) -> None:
    (site.folder / "confd.toml").write_text('prefix = "/web"\n')
    site.template('{{getvs "/*"}}')
    code, _, err = site.render("--onetime")  # confd 0.16 would read /web, not /web/web.
    assert code == 1 and "set only one prefix" in err and not site.dest.exists()
    site.resource(prefix='"upstream"', keys='["/"]')
    assert site.render("--onetime")[0] == 0
    assert site.dest.read_text() == "[10.0.1.100:80 10.0.1.101:80]"


def test_a_file_elsewhere_can_name_the_directory_and_turn_the_commands_off(site: Site) -> None:
    site.resource(check_cmd='"false"', reload_cmd='"false"')
    path = site.folder / "other.toml"
    path.write_text(f'confdir = "{site.folder}"\nsync-only = true\nonetime = true\n')
    words = ("config", "render", f"--config-file={path}", f"--endpoints={site.endpoint}")
    assert run(program, *words, env={}) == (0, f"{site.dest}: written\n", "")


@pytest.mark.parametrize(
    "text", ["prefix = /web", "prefix = 1", 'backend = "consul"', 'prefx = "/a"']
)
def test_a_bad_file_stops_the_command_before_it_writes(site: Site, text: str) -> None:
    (site.folder / "confd.toml").write_text(text)
    code, _, err = site.render("--onetime")
    assert code == 128 and f"{site.folder}/confd.toml" in err and not site.dest.exists()
    assert site.render("--onetime", "--config-file=")[0] == 0


def test_the_default_file_is_reported_when_another_directory_is_used(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    default = site.folder / "etc"
    default.mkdir()
    (default / "confd.toml").touch()
    monkeypatch.setattr(config_render, "CONFDIR", str(default))
    assert f"Warning: ignoring {default}/confd.toml" in site.render("--onetime")[2]


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("", {}),
        ('noop = false\nprefix = ""', {}),
        ('Prefix = "/a"\rnoop = true', {"prefix": "/a", "noop": "True"}),
        ('backend = "etcd"', {"api": "0"}),
        ('sync_only = true\nfailure_mode = "best-effort"', {"sync-only": "True"}),
        ('backend = "etcdv3"', {"api": "3"}),
        ("interval = 10", {"interval": "10s"}),
        ("watch = false", {"interval": "600s"}),
        ("watch = true\ninterval = 10", {}),
        (
            'nodes = ["a:1", "http://b:1"]\nscheme = "https"',
            {"endpoints": "https://a:1,http://b:1"},
        ),
        (
            'client_cakeys = "ca"\nclient_cert = "c"\nclient_key = "k"',
            {"cacert": "ca", "cert": "c", "key": "k"},
        ),
        ('basic_auth = true\nusername = "a"\npassword = "b:c"', {"user": "a", "password": "b:c"}),
    ],
)
def test_settings_become_flags(tmp_path: Path, text: str, wanted: dict[str, str]) -> None:
    assert flags_of(tmp_path, text) == (wanted, [])


def test_the_password_of_the_file_is_not_used_for_another_user(tmp_path: Path) -> None:
    text = 'basic_auth = true\nusername = "a"\npassword = "b"'
    assert flags_of(tmp_path, text, "user") == ({}, [])


@pytest.mark.parametrize(
    "text", ['srv_domain = "example.org"', 'srv_record = "_etcd._tcp.example.org"']
)
def test_endpoints_come_from_srv_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    records = {("etcd", "example.org"): [Target("m1.example.org", 2379, 0, 0)]}
    monkeypatch.setattr(settings, "resolver", lambda: lambda *name: records[name])
    assert flags_of(tmp_path, text) == ({"endpoints": "http://m1.example.org:2379"}, [])


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ('log-level = "debug"', "ignoring log_level"),
        ('username = "a"', "ignoring username and password: they require basic_auth = true"),
    ],
)
def test_an_ignored_setting_is_reported(tmp_path: Path, text: str, warning: str) -> None:
    values, (found,) = flags_of(tmp_path, text)
    assert not values and found.startswith(warning)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ('interval = "10"', "interval must be an integer without quotes, not '10'"),
        ('failure_mode = "fail-fast"', "failure_mode is not supported"),
        ("interval = 0", "interval must be from 1 to"),
        ('nodes = "a:1"', "nodes must be a list"),
        ("password = 1234", "password must be a quoted string$"),
        ("basic_auth = true", "username is missing"),
    ],
)
def test_a_bad_setting_is_rejected(tmp_path: Path, text: str, complaint: str) -> None:
    with pytest.raises(BadResource, match=complaint):
        flags_of(tmp_path, text)
