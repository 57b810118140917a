"""No reload sees a certificate with the key of another revision."""

import io
from collections.abc import Callable
from pathlib import Path

import pytest

import petcd
from petcd.cli.ctl.console import Console
from petcd.tools.config_render import reloads, renderer
from petcd.tools.config_render.resources import resources
from tests.support.tools.confd_site import Site

RELOAD = "echo $(cat cert) $(cat key) >> reloads"


@pytest.fixture(autouse=True)
def in_site(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(site.folder)
    Path("conf.d/nginx.toml").unlink()


def add(name: str, reload: str = RELOAD, check: str = "! grep -q bad {{.src}}") -> None:
    Path(f"templates/{name}").write_text('{{getv "/' + name + '"}}')
    Path(f"conf.d/{name}.toml").write_text(
        f'[template]\nsrc = "{name}"\ndest = "./{name}"\nkeys = ["/{name}"]\n'
        f'check_cmd = "{check}"\nreload_cmd = "{reload}"\n'
    )


def put(client: petcd.Client[str], **values: str | None) -> None:
    client.transaction(
        then=[
            petcd.Put(f"/{key}", value) if value else petcd.Delete(f"/{key}")
            for key, value in values.items()
        ]
    )


def following(client: petcd.Client[str]) -> Callable[..., int]:
    """Returns a function that writes one transaction, and then updates the files."""
    console = Console(io.BytesIO(), io.BytesIO(), io.BytesIO())
    files = renderer.Renderer(console, resources(".", "", print), noop=False)

    def change(**values: str | None) -> int:
        put(client, **values)
        pairs = client.range(prefix="/")
        return files.update(
            {kv.key: kv.value for kv in pairs}, {kv.key: kv.revision for kv in pairs}
        )

    return change


def lines(*names: str) -> list[str]:
    return [line for name in names for line in Path(name).read_text().splitlines()]


@pytest.mark.parametrize("reloads", [(RELOAD, RELOAD), (RELOAD, ""), ("", RELOAD)])
@pytest.mark.parametrize("failing", ["cert", "key"])
def test_the_files_of_a_transaction_change_together(site, client, reloads, failing) -> None:
    add("cert", reloads[0]), add("key", reloads[1])
    put(client, cert="1", key="1")
    assert site.render("--onetime")[0] == 0
    put(client, **{"cert": "2", "key": "2", failing: "bad"})
    code, out, err = site.render("--onetime")
    assert (code, out, lines("cert", "key")) == (1, "", ["1", "1"])
    assert f"it must change together with ./{failing}" in err
    put(client, **{failing: "2"})
    assert site.render("--onetime")[0] == 0
    assert lines("reloads") == ["1 1", "2 2"]


@pytest.mark.parametrize("bad", ["bad", None])
def test_a_failure_holds_back_only_the_files_that_depend_on_it(client, bad) -> None:
    add("cert"), add("key"), add("host"), add("other", "true")
    change = following(client)
    assert change(cert="1", key="1", host="1", other="1") == 0
    assert change(cert="2", key=bad, other="2") == 2
    assert change(host="2") == change(key="still bad") == 2
    assert change(cert="bad") == change(key="2") == 2
    assert lines("cert", "key", "host", "other") == ["1", "1", "2", "2"]
    assert change(cert="2") == 0
    assert lines("reloads") == ["1 1", "1 1", "2 2"]


@pytest.mark.parametrize("template", ['{{getv "/missing"}}', "{{end}}", "bad"])
def test_a_broken_template_does_not_block_a_file_with_the_same_keys(site, client, template) -> None:
    for name in ("broken", "host"):
        add(name, "true")
        resource = Path(f"conf.d/{name}.toml")
        resource.write_text(resource.read_text().replace(f'["/{name}"]', '["/"]'))
    Path("broken").write_text("old")
    change = following(client)
    Path("templates/broken").write_text(template)
    put(client, expiring="1")
    assert (change(host="1"), lines("host")) == (1, ["1"])
    assert (change(host="2"), lines("host")) == (1, ["2"])
    put(client, expiring=None)
    assert (change(host="3"), lines("host")) == (1, ["3"])
    put(client, host="4")
    assert (site.render("--onetime")[0], lines("host", "broken")) == (1, ["4", "old"])


@pytest.mark.parametrize(("checked", "other"), [("cert", "key"), ("key", "cert")])
def test_a_check_can_read_another_new_file(client, checked: str, other: str) -> None:
    add(checked, check="cmp {{.src}} " + other), add(other)
    change = following(client)
    assert [change(cert=cert, key=key) for cert, key in ("11", "22", "34")] == [0, 0, 2]
    assert lines("reloads", "cert", "key") == ["1 1", "2 2", "2", "2"]


def test_an_interrupted_update_loses_no_reload(site, client, monkeypatch) -> None:
    def interrupt(*_: str) -> None:
        raise KeyboardInterrupt

    add("cert", "true"), add("key")
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(reloads, "run", interrupt)
        following(client)(cert="1", key="1")
    assert site.render("--onetime")[0] == 0
    assert lines("reloads") == ["1 1"]


def add_pair() -> None:
    """Both files come from the key /pair, and the key file also from /suffix."""
    for index, name in enumerate(("cert", "key")):
        add(name)
        resource = Path(f"conf.d/{name}.toml")
        resource.write_text(resource.read_text().replace(f'["/{name}"]', '["/pair", "/suffix"]'))
        part = "{{index (split (getv `/pair`) `,`) " + str(index) + "}}"
        Path(f"templates/{name}").write_text(part + "{{getv `/suffix` ``}}" * index)


def test_the_files_of_one_value_change_together(client) -> None:
    add_pair(), add("host", "true")
    change = following(client)
    assert change(pair="1,1", host="1") == 0
    assert change(pair="2,bad") == change(pair="3,bad") == change(host="2") == 2
    assert lines("cert", "key", "host") == ["1", "1", "2"]
    assert change(pair="4,4") == 0
    assert lines("reloads") == ["1 1", "4 4"]


@pytest.mark.parametrize("cause", ["key", "template"])
def test_a_shared_key_still_updates_a_file_if_another_was_broken_before(client, cause) -> None:
    add_pair()
    change = following(client)
    assert change(pair="1,1") == 0
    if cause == "key":
        assert change(suffix="bad") == 1
    else:
        Path("templates/key").write_text("bad")
    assert change(pair="2,2") == change(pair="3,3") == 1
    assert lines("reloads") == ["1 1", "2 1", "3 1"]


def test_separate_writes_under_a_shared_prefix_stay_independent(client) -> None:
    for name in ("a", "b"):
        add(name, "true")
        resource = Path(f"conf.d/{name}.toml")
        resource.write_text(resource.read_text().replace(f'["/{name}"]', '["/"]'))
    change = following(client)
    assert change(a="1", b="1") == 0
    put(client, a="bad")
    assert change(b="2") == change(b="3") == 1
    assert lines("a", "b") == ["1", "3"]
