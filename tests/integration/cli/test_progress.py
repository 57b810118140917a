"""Long commands show their progress on a terminal, with the unit of their numbers."""

import re

import pytest

import petcd
from petcd.cli import etcdctl
from petcd.cli import petcd_runner as program
from petcd.cli.ctl.output import bar
from tests.support.tools.commands import run


@pytest.fixture
def drawn(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]):
    """Makes stderr a terminal, and gives a function that returns the text drawn on it."""
    monkeypatch.setattr(bar.os, "isatty", lambda fd: fd == bar.STDERR)
    monkeypatch.setattr(bar, "PAUSE_S", 0)
    monkeypatch.setattr(bar, "STEPS", 1)
    monkeypatch.setenv("TTY_COMPATIBLE", "1")
    monkeypatch.setenv("TERM", "xterm")
    return lambda: re.sub(r"\x1b\[[\d;?]*\w", "", capsys.readouterr().err)


def test_each_long_command_shows_its_unit_on_a_terminal(
    petcd_server: petcd.Server, petcd_client: petcd.Client[str], drawn, tmp_path
) -> None:
    petcd_client["a"] = petcd_client["b"] = "1"
    env = {"ETCDCTL_ENDPOINTS": petcd_server.endpoint}
    dumped = run(program, "dump", env=env).out
    assert "1/2 keys" in drawn()
    run(program, "tree", "--sizes", env=env)
    assert "1/2 keys" in drawn()
    run(program, "diff", petcd_server.endpoint, petcd_server.endpoint)
    assert "2/? keys" in drawn()
    run(program, "load", "-", stdin=dumped.encode(), env=env)
    assert f"/{len(dumped)} bytes" in drawn()
    run(etcdctl, "snapshot", "save", str(tmp_path / "db"), env=env)
    assert re.search(r"[\d.]+/[\d.]+ kB", drawn())


def test_nothing_is_drawn_without_a_terminal(monkeypatch: pytest.MonkeyPatch, capfd) -> None:
    monkeypatch.setattr(bar, "PAUSE_S", 0)
    progress = bar.Bar(2)
    progress.show(1)
    progress.close()
    assert capfd.readouterr() == ("", "")
