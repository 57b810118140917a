"""Run the pytest fixtures and the examples of docs/python/testing.md in separate pytest runs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.docs.examples import programs

pytestmark = pytest.mark.wheel_only

PROGRAMS = programs("python/testing.md")

LIGHT = """
import sys

def test_nothing_of_the_server_is_loaded_before_a_fixture_is_used():
    loaded = {name for name in sys.modules if name.startswith("petcd.")}
    assert loaded <= {"petcd.version", "petcd.pytest_plugin"}
"""

SHARED = """
import pytest

seen = []

@pytest.mark.parametrize("number", range(3))
def test_tests_share_a_server_that_is_cleared(petcd_server, petcd_client, number):
    seen.append(petcd_server.endpoint)
    assert not petcd_client.range(prefix="")
    petcd_client["a"] = "1"
    assert len(set(seen)) == 1

def test_its_asserts_are_left_as_they_are(petcd_server):
    from petcd.embedded import server
    assert type(server.__loader__).__name__ != "AssertionRewritingHook"

def test_one_that_was_closed_is_replaced(petcd_server):
    petcd_server.close()

def test_by_another(petcd_client):
    petcd_client["a"] = "1"

def test_members_can_be_parted(petcd_cluster):
    petcd_cluster.partition("m1")

@pytest.mark.petcd(tls=True)
class TestOptions:
    @pytest.mark.petcd(users={"root": "secret"})
    def test_those_of_all_markers_count(self, petcd_server, petcd_client):
        assert petcd_server.ca and petcd_client.users.enabled()
"""

ASYNC = """
import asyncio, gc
import petcd, pytest

used = []

async def use(client):
    lease = await client.lease(60)  # starts a background task on this loop
    await client.put("a", "1", lease=lease)
    used.append(client)

@pytest.mark.asyncio
@pytest.mark.petcd(tls=True, users={"root": "secret"})
async def test_pytest_asyncio(petcd_async_client):
    await use(petcd_async_client)

@pytest.mark.asyncio(loop_scope="module")
async def test_a_loop_that_tests_share(petcd_async_client, petcd_cluster):
    await use(petcd_async_client)
    assert len(petcd_async_client.endpoints) == 3

@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_anyio(petcd_async_client, anyio_backend):
    await use(petcd_async_client)

def test_a_test_without_a_loop_is_told_what_to_do(request):
    with pytest.raises(pytest.fail.Exception, match="mark the test"):
        request.getfixturevalue("petcd_async_client")

def test_every_client_is_closed():
    assert used
    while used:
        with pytest.raises(petcd.errors.ClientClosed):
            asyncio.run(used.pop().get("a"))
    gc.collect()  # reports a socket that is still open
"""


def run_pytest(folder: Path, *arguments: str) -> str:
    """Run pytest with warnings as errors, check that it passes, and return its output."""
    environment = {k: v for k, v in os.environ.items() if not k.startswith("PYTEST")}
    command = [sys.executable, "-m", "pytest", "-W", "error", "-p", "no:cacheprovider", *arguments]
    command += ["-W", 'ignore:The configuration option "asyncio_default_fixture_loop_scope"']
    ended = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Provide a directory with one test file for each example in the docs."""
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = --strict-markers\n")
    assert len(PROGRAMS) >= 6
    for number, program in enumerate(PROGRAMS):
        if "def test_" not in program:
            program = f"def test_it_runs():\n    exec({program!r}, {{}})\n"
        (tmp_path / f"test_program_{number}.py").write_text(program)
    return tmp_path


def test_the_documented_examples_run_in_parallel(folder: Path) -> None:
    (folder / "test_shared.py").write_text(SHARED)
    assert "passed" in run_pytest(folder, "-n", "2", "--dist", "loadfile")


@pytest.mark.parametrize(
    ("arguments", "passed"),
    [
        ((), 5),
        (("--asyncio-mode=auto", "-k", "not anyio"), 4),
        (("-p", "no:asyncio", "-o", "markers=asyncio", "-m", "not asyncio"), 3),
    ],
)
def test_the_async_client_is_closed_on_the_loop_of_its_test(tmp_path, arguments, passed) -> None:
    (tmp_path / "test_async.py").write_text(ASYNC)
    assert f"{passed} passed" in run_pytest(tmp_path, *arguments)


def test_the_plugin_costs_nothing_where_it_is_not_used(tmp_path: Path) -> None:
    (tmp_path / "test_light.py").write_text(LIGHT)
    assert "1 passed" in run_pytest(tmp_path)


@pytest.mark.real_etcd
def test_the_fixtures_can_use_an_external_etcd(folder: Path) -> None:
    (folder / "test_shared.py").write_text(SHARED)
    program = os.path.join(os.environ["PETCD_REAL_ETCD"], "etcd")
    assert "2 skipped" in run_pytest(folder, f"--petcd-server={program}")
