"""The pytest plugin works with old and new pytest, pytest-asyncio and anyio, and does not affect
a test suite that does not use it."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.clients.environments import Client, python_with

pytestmark = pytest.mark.timeout(600)

# The versions of pytest, pytest-asyncio and anyio.
VERSIONS = {
    "installed": None,
    "0.23": ("8.0.2", "0.23.8", "4.2.0"),
    "extended-0.21": ("7.4.4", "0.21.2", "3.7.1"),
    "extended-0.24": ("8.3.5", "0.24.0", "4.4.0"),
    "extended-0.26": ("8.3.5", "0.26.0", "4.9.0"),
    "extended-1.0": ("8.4.2", "1.0.0", "4.9.0"),
    "extended-1.1": ("8.4.2", "1.1.0", "4.10.0"),
}
OTHER_PLUGINS = ("cacheprovider", "hypothesispytest", "timeout", "xdist", "xdist.looponfail")

UNRELATED = """
import sys, pytest

def test_sync(request):
    print("fixtures:", sorted(request.fixturenames))

@pytest.mark.asyncio
async def test_asyncio(request):
    print("fixtures:", sorted(request.fixturenames))

@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_anyio(anyio_backend):
    pass

def test_imports():
    own = {"petcd", "petcd.version", "petcd.pytest_plugin"}
    print("modules:", sorted(set(sys.modules) - own))
"""

USING = """
import asyncio
import petcd, pytest

used = []

async def use(client):
    lease = await client.lease(60)  # starts a background task on this loop
    await client.put("a", "1", lease=lease)
    used.append(client)

def test_sync(petcd_client):
    petcd_client["a"] = "1"

@pytest.mark.asyncio
@pytest.mark.parametrize("number", range(2))
async def test_asyncio(petcd_async_client, number):
    await use(petcd_async_client)

@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_anyio(petcd_async_client, anyio_backend):
    await use(petcd_async_client)
{shared}
def test_every_client_is_closed():
    assert used
    loop = asyncio.new_event_loop()
    while used:
        with pytest.raises(petcd.errors.ClientClosed):
            loop.run_until_complete(used.pop().get("a"))
    loop.close()
"""

SHARED_LOOP = """
class Test_{scope}:
    @pytest.mark.asyncio({keyword}="{scope}")
    async def test_a_shared_loop(self, petcd_async_client):
        await use(petcd_async_client)
"""


def run_pytest(versions: str, folder: Path, *arguments: str) -> str:
    """Returns the output of a successful run, without its duration."""
    environment = {k: v for k, v in os.environ.items() if not k.startswith("PYTEST")}
    if wanted := VERSIONS[versions]:
        names = ("pytest", "pytest-asyncio", "anyio")
        requirements = tuple(map("==".join, zip(names, wanted, strict=True)))
        python = python_with(Client(f"pytest-asyncio-{wanted[1]}", requirements))
        environment["PYTHONPATH"] = str(next(python.parents[1].glob("lib/*/site-packages")))
    # Python warns about the old plugins' own code: once per fixture, and when it compiles them.
    ignored = "ignore::DeprecationWarning:pytest_asyncio.plugin"
    (folder / "pytest.ini").write_text(f"[pytest]\nfilterwarnings = {ignored}\n")
    environment["PYTHONWARNINGS"] = "ignore::SyntaxWarning"
    disabled = [f"-pno:{name}" for name in OTHER_PLUGINS]
    command = [sys.executable, "-m", "pytest", "-qs", *disabled, *arguments]
    ended = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return re.sub(r" in \d+\.\d+s.*", "", ended.stdout + ended.stderr)


@pytest.mark.parametrize("versions", VERSIONS)
def test_the_plugin_affects_only_its_users(versions: str, tmp_path: Path) -> None:
    number = versions.removeprefix("extended-")
    modes = [(), ("--asyncio-mode=auto", "-k", "not anyio")]
    scopes = () if number == "0.21" else ("class", "module", "session")
    keyword = "scope" if number == "0.23" else "loop_scope"
    shared = "".join(SHARED_LOOP.format(keyword=keyword, scope=scope) for scope in scopes)
    (tmp_path / "test_using.py").write_text(USING.format(shared=shared))
    (tmp_path / "test_unrelated.py").write_text(UNRELATED)
    for mode in modes:
        passed = 5 + len(scopes) - bool(mode)
        assert f"{passed} passed" in run_pytest(versions, tmp_path, "test_using.py", *mode)
        unrelated = (versions, tmp_path, "test_unrelated.py", "--assert=plain", *mode)
        assert run_pytest(*unrelated) == run_pytest(*unrelated, "-pno:petcd")


def test_a_program_may_import_petcd_before_it_runs_pytest(tmp_path: Path) -> None:
    (tmp_path / "test_unrelated.py").write_text("def test_nothing(): pass")
    # As for an installed wheel, pytest is asked to rewrite the assertions of the whole package.
    (tmp_path / "conftest.py").write_text("import pytest; pytest.register_assert_rewrite('petcd')")
    command = [sys.executable, "-c", "import petcd, pytest; pytest.main()"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert "1 passed" in done.stdout and "rewritten" not in done.stdout + done.stderr, done
