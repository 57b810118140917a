"""The fields, functions and behavior that the maintained confd has added to confd 0.16."""

import grp
import os
import socket
import subprocess
import sys
from functools import partial
from unittest.mock import Mock

import pytest

from petcd.tools.config_render import templates
from petcd.tools.config_render.renderer import Renderer
from petcd.tools.config_render.resources import resources
from testkit.polling import wait_until
from tests.support.tools.confd_site import WANTED, Site

wait_for = partial(wait_until, timeout_s=30)


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ('{{include "sub/part"}} {{include "sub/part" 7}}', "2<no value> 27"),
        ("{{hostname}}", socket.gethostname()),
        (f'{{{{lookupIfaceIPV4 "{socket.if_indextoname(1)}"}}}}', "127.0.0.1"),
        ('{{lookupIfaceIPV6 "none"}}{{"" | default "a"}}{{coalesce "" 0 "b"}}', "ab"),
        ('{{toJson (dict "b" (fromJson "[1,0.5]") "a" "<")}}', r'{"a":"\u003c","b":[1,0.5]}'),
        ("{{list 1 | toPrettyJson | nindent 1}}", "\n [\n   1\n ]"),
        ('{{quote "a\\n"}}{{squote "\'"}}{{ternary 1 2 (empty "")}}', "\"a\\n\"''''1"),
    ],
)
def test_functions(site: Site, text: str, wanted: str) -> None:
    (site.folder / "templates/sub").mkdir()
    (site.folder / "templates/sub/part").write_text('{{getv "/workers"}}{{.}}')
    site.template(text)
    assert (site.render("--onetime")[2], site.dest.read_text()) == ("", wanted)


@pytest.mark.parametrize(
    ("name", "complaint"),
    [
        ("nginx.tmpl", "check for a cycle"),
        ("../confd.toml", "is outside"),
        ("none", "no such file"),
    ],
)
def test_a_bad_include_writes_nothing(site: Site, name: str, complaint: str) -> None:
    site.template(f'{{{{include "{name}"}}}}')
    assert complaint in site.render("--onetime")[2] and not site.dest.exists()


@pytest.mark.parametrize(
    ("name", "good", "bad"),
    [
        ("json", "[1]", "NaN"),
        ("yml", "a: !x 1", "a: ["),
        ("toml", "a = 1", "a"),
        ("xml", "<a/>", "<a>"),
    ],
)
def test_invalid_output_keeps_the_old_file(site: Site, name: str, good: str, bad: str) -> None:
    site.resource(output_format=f'"{name}"')
    for text, code in ((good, 0), (bad, 1)):
        site.template(text)
        assert (site.render("--onetime")[0], site.dest.read_text()) == (code, good)


def test_a_group_is_looked_up_by_name(site: Site) -> None:
    group = grp.getgrgid(os.getegid())
    site.resource(group=f'"{group.gr_name}"')
    assert resources(str(site.folder), "", print)[0].gid == group.gr_gid


def test_reload_commands_get_the_destination_and_no_unknown_names(site: Site) -> None:
    site.resource(reload_cmd='"docker ps --format {{.ID}}"')
    assert "can use only {{.src}} and {{.dest}}" in site.render("--onetime")[2]
    assert not site.dest.exists()
    site.resource(reload_cmd='"cp {{.src}} {{.dest}}.loaded"')
    assert site.render("--onetime")[0] == 0
    assert (site.folder / "nginx.conf.loaded").read_text() == WANTED


def test_the_next_run_repeats_a_failed_reload(site: Site) -> None:
    site.resource(reload_cmd=f'"cd {site.folder}; test -e up && echo x >> reloads"')
    assert [site.render(flag)[0] for flag in ("--onetime", "--onetime", "--noop")] == [1, 1, 0]
    (site.folder / "up").touch()
    assert [site.render("--onetime")[0] for _ in range(2)] == [0, 0]
    assert (site.folder / "reloads").read_text() == "x\n"
    assert not list(site.folder.glob(".*"))


def test_only_templates_with_changed_inputs_are_executed(site: Site, monkeypatch) -> None:
    executed, execute = [], templates.Template.execute
    monkeypatch.setattr(
        templates.Template, "execute", lambda t, x: executed.append(t.source.name) or execute(t, x)
    )
    renderer = Renderer(Mock(), resources(str(site.folder), "", print), noop=False)
    for other in "12":
        renderer.update({"/web/workers": "1", "/other": other}, {})
    assert sum(name.endswith(".tmpl") for name in executed) == 1
    site.template(f'{{{{fileExists "{site.folder}/flag"}}}}')
    for wanted in ("false", "true"):
        renderer.update({"/web/workers": "1"}, {})
        assert site.dest.read_text() == wanted
        (site.folder / "flag").touch()


PROGRAM = """
from petcd.cli.petcd import main
from petcd.tools.config_render import confdir, readers, reloads
confdir.POLL_S = readers.TICK_S = reloads.RETRY_MIN_S = 0.05
main()
"""


def test_a_running_command_retries_reloads_and_notices_resources(site: Site, client) -> None:
    site.resource(reload_cmd=f'"cd {site.folder}; test -e tried && touch loaded || ! touch tried"')
    log, new, added = (site.folder / name for name in ("log", "new", "conf.d/new.toml"))
    words = ("config", "render", f"--confdir={site.folder}", f"--endpoints={site.endpoint}")
    with (
        log.open("w") as errors,
        subprocess.Popen([sys.executable, "-c", PROGRAM, *words], stderr=errors) as process,
    ):
        try:
            wait_for((site.folder / "loaded").exists, "the second reload")
            added.write_text("[template]\n")
            wait_for(lambda: "keeping the previous resources" in log.read_text(), log.read_text)
            (site.folder / "templates/new").write_text('{{getv "/new" "none"}}')
            added.write_text(f'[template]\nsrc = "new"\ndest = "{new}"\nkeys = ["/new"]\n')
            wait_for(new.exists, log.read_text)
            client.put("/new", "1")
            wait_for(lambda: new.read_text() == "1", log.read_text)
        finally:
            process.terminate()
    assert process.returncode == 0
