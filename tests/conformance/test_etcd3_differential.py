"""Generated calls have the same outcomes with python-etcd3 and with the drop-in.

Each library runs `clients/etcd3_differential` against its own etcd. Both servers get the same
ports, and so the same IDs. PETCD_ETCD3_SEED and PETCD_ETCD3_SCALE choose other and more calls.
"""

import asyncio
import contextlib
import json
import os
import re
import runpy
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from testkit.ports import free_ports
from testkit.servers import Server
from tests.support.clients.environments import ETCD3, ROOT, python_with
from tests.support.comparison import etcd_versions
from tests.support.tls.certificates import Authority

CLIENTS = Path(__file__).parent / "clients"
SCRIPT = CLIENTS / "etcd3_differential"
DECLARED = runpy.run_path(str(SCRIPT / "differences.py"))
SEED = int(os.environ.get("PETCD_ETCD3_SEED", "1"))
SCALE = int(os.environ.get("PETCD_ETCD3_SCALE", "1"))

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(600)]


def report_of(python: list[str], setup: dict, peer_port: int) -> dict:
    """Runs the calls against a new etcd."""
    prefix = "" if etcd_versions.is_newer() else "experimental-"
    urls = f"http://127.0.0.1:{setup['port']},https://127.0.0.1:{setup['tls_port']}"
    server = Server(
        "etcd",
        *("--listen-client-urls", urls, f"--{prefix}watch-progress-notify-interval=200ms"),
        *("--cert-file", setup["cert"], "--key-file", setup["key"]),
        *("--trusted-ca-file", setup["ca"], "--bcrypt-cost=4", "--unsafe-no-fsync"),
        port=setup["port"],
    )
    server.peer_port, server.peer_url = peer_port, f"http://127.0.0.1:{peer_port}"
    server.initial_cluster = f"{server.name}={server.peer_url}"
    environment = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
    with contextlib.closing(server):
        asyncio.run(server.start())
        command = [*python, str(SCRIPT), json.dumps(setup)]
        ended = subprocess.run(command, capture_output=True, text=True, env=environment)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout)


@pytest.fixture(scope="module")
def reports(tmp_path_factory: pytest.TempPathFactory) -> tuple[dict, dict]:
    """The reports of python-etcd3 and of the drop-in."""
    authority = Authority(tmp_path_factory.mktemp("tls"))
    pair = authority.sign("server", host="etcd.test", address="127.0.0.9")
    setup = {"seed": SEED, "scale": SCALE, "ca": authority.ca, "cert": pair.cert, "key": pair.key}
    setup["port"], setup["tls_port"], peer_port = free_ports(3)
    with socket.create_server(("127.0.0.1", 0), backlog=1000) as silent, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        setup.update(silent_port=silent.getsockname()[1], closed_port=closed.getsockname()[1])
        original = report_of([str(python_with(ETCD3))], setup, peer_port)
        return original, report_of([sys.executable, str(CLIENTS / "drop_in.py")], setup, peer_port)


def first_difference(original: object, drop_in: object, path: str = "") -> str:
    """Describes the innermost part in which two unequal outcomes differ."""
    if isinstance(original, list) and isinstance(drop_in, list):
        original, drop_in = dict(enumerate(original)), dict(enumerate(drop_in))
    if isinstance(original, dict) and isinstance(drop_in, dict):
        for key in original if original.keys() == drop_in.keys() else ():
            if original[key] != drop_in[key]:
                return first_difference(original[key], drop_in[key], f"{path}/{key}")
    return (
        f"  at {path or '/'}\n  python-etcd3: {original!s:.300}\n  drop-in:      {drop_in!s:.300}"
    )


def test_each_call_has_the_same_outcome_and_leaves_the_same_store(reports) -> None:
    original, drop_in = (report["steps"] for report in reports)
    found = []
    for (source, *expected), (_, *seen) in zip(original, drop_in, strict=True):
        if seen != expected:
            found.append(f"{source:.300}\n{first_difference(expected, seen)}")
        if seen[1] != expected[1]:
            break  # The stores differ, and so would all later outcomes.
    assert not found, f"PETCD_ETCD3_SEED={SEED}: {len(found)} differ\n" + "\n".join(found[:40])


def test_the_calls_reach_the_server(reports) -> None:
    """A mistake in a call would raise the same exception with both libraries."""
    raised = [str(seen) for _, seen, _ in reports[0]["steps"] if str(seen).startswith("raises")]
    assert not {"raises NameError", "raises SyntaxError", "raises Empty", "raises Hang"} & set(
        raised
    )
    assert len(raised) < len(reports[0]["steps"]) / 2
    text = json.dumps(reports[0]["steps"])
    for kind in ("PutEvent", "DeleteEvent", "WatchResponse", "KVMetadata", "ResponseOp"):
        assert text.count(f'"{kind}"') > 20, kind


def test_the_calls_use_every_public_function_and_argument_of_python_etcd3(reports) -> None:
    low_level = re.compile("|".join(DECLARED["LOW_LEVEL"]))
    assert not [name for name in reports[0]["uncovered"] if not low_level.fullmatch(name)]


def test_the_drop_in_has_every_other_name_with_its_parameters(reports) -> None:
    original, drop_in = (set(report["names"]) for report in reports)
    missing = original - drop_in
    for pattern in (*DECLARED["LOW_LEVEL"], *map(re.escape, DECLARED["RENAMED"])):
        matched = set(filter(re.compile(pattern).fullmatch, missing))
        assert matched, f"no missing name matches {pattern}"
        missing -= matched
    assert not sorted(missing)


@pytest.mark.parametrize("row", DECLARED["DIFFERENCES"])
def test_a_declared_difference_exists(reports, row: str) -> None:
    for source, *expected in DECLARED["DIFFERENCES"][row]:
        seen = [str(report["differences"][source]) for report in reports]
        assert all(map(str.startswith, seen, expected, strict=False)), (source, seen)


def test_the_page_lists_exactly_the_declared_differences() -> None:
    page = (ROOT / "contributing" / "client-behavior.md").read_text()
    section = page.partition("### Differences\n")[2].partition("\n#")[0]
    _, _, *rows = re.findall(r"^\| (.+?) \|", section, re.MULTILINE)
    assert rows == list(DECLARED["DIFFERENCES"])
