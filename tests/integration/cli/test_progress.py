"""Progress lines name the unit of their numbers."""

import hashlib
import io
from types import SimpleNamespace
from typing import Any

import pytest

import petcd
from petcd.cli import petcd_runner as program
from petcd.cli.ctl import snapshot
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.output.progress import BYTES, KEYS, Progress
from petcd.cli.keys import bar
from petcd.client.snapshot_file import SnapshotFile
from petcd.wire.maintenance import SnapshotResponse
from tests.support.tools.commands import run


@pytest.mark.parametrize(
    ("unit", "line"),
    [
        (BYTES, "\r 1.2 kB / 4.8 kB [===>            ]  25.00% 00m09s"),
        (KEYS, "\r 1,200 / 4,800 keys [==>          ]  25.00% 00m09s"),
    ],
)
def test_a_bar_shows_its_unit(unit: str, line: str) -> None:
    out = io.BytesIO()
    console = Console(io.BytesIO(), out, io.BytesIO())
    Progress(console=console, total=4800, unit=unit, columns=50).show(1200, 3.0)
    assert out.getvalue().decode() == line


def test_each_key_command_shows_its_unit_on_a_terminal(
    petcd_server: petcd.Server, petcd_client: petcd.Client[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bar, "terminal_columns", lambda fd: 80 * (fd == bar.STDERR))
    monkeypatch.setattr(bar, "PAUSE_S", 0)
    monkeypatch.setattr(bar, "STEPS", 1)
    petcd_client["a"] = petcd_client["b"] = "1"
    env = {"ETCDCTL_ENDPOINTS": petcd_server.endpoint}
    dumped = run(program, "dump", env=env)
    assert " 1 / 2 keys [" in dumped.err
    assert " 1 / 2 keys [" in run(program, "tree", "--sizes", env=env).err
    assert " 2 keys " in run(program, "diff", petcd_server.endpoint, petcd_server.endpoint).err
    size = len(dumped.out)
    assert f" / {size} B [" in run(program, "load", "-", stdin=dumped.out.encode(), env=env).err


def test_snapshot_save_counts_bytes_on_a_terminal(
    tmp_path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot, "terminal_columns", lambda fd: 80)
    half = bytes(1024)
    responses = [
        SnapshotResponse(blob=half, remaining_bytes=len(half)).encode(),
        SnapshotResponse(blob=half).encode(),
        SnapshotResponse(blob=hashlib.sha256(half + half).digest()).encode(),
        None,
    ]
    stream: Any = SimpleNamespace(receive=iter(responses).__next__)
    out = io.BytesIO()
    with SnapshotFile(tmp_path / "db") as file:
        snapshot.fetch(stream, file, None, Console(io.BytesIO(), out, io.BytesIO()))
    assert b" 1.0 kB / 2.0 kB [" in out.getvalue()
