"""The asyncio and blocking clients get the same results from petcd as from etcd.

The blocking script is generated from the asyncio script, like the blocking client itself.
"""

import asyncio
import contextlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from devtools.generators.blocking import to_blocking
from tests.support.clients import client_script
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd


def blocking_script() -> Callable[[str, Path], list[str]]:
    names: dict[str, object] = {"__name__": "blocking_script"}
    exec(to_blocking("client_script.py", Path(client_script.__file__).read_text()), names)
    return names["script"]


def seen_on(kind: str, folder: Path, run: Callable[[str, Path], list[str]]) -> list[str]:
    folder.mkdir()
    with contextlib.closing(start(kind)) as peer:
        return run(f"127.0.0.1:{peer.server.port}", folder)


def awaiting_script(endpoint: str, folder: Path) -> list[str]:
    return asyncio.run(client_script.script(endpoint, folder))


def test_a_client_script_gets_the_same_results_on_every_server(tmp_path: Path) -> None:
    scripts = {"awaiting": awaiting_script, "blocking": blocking_script()}
    runs = [(kind, name) for kind in ("etcd", "petcd") for name in scripts]
    with ThreadPoolExecutor(len(runs)) as threads:
        expected, *others = threads.map(
            lambda run: seen_on(run[0], tmp_path / "-".join(run), scripts[run[1]]), runs
        )
    assert len(expected) > 80
    for run, seen in zip(runs[1:], others, strict=True):
        assert [line.replace("AsyncClient", "Client") for line in expected] == [
            line.replace("AsyncClient", "Client") for line in seen
        ], run
