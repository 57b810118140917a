"""Wheels, each in an environment of its own, far from the checkout.

By default, the test builds the wheel that a machine without a C compiler gets. `./dev wheel` passes
the wheels that it built, in the folder PETCD_WHEELS.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
from itertools import takewhile
from pathlib import Path

import pytest

from testkit.ports import free_ports

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
PIP = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]
FOLDER = os.environ.get("PETCD_WHEELS")
REASON = "no C compiler found at CC=missing-cc; correct or unset CC"
MADE = sorted(Path(FOLDER).glob("*.whl")) if FOLDER else []


def wheel_without_compiler(folder: Path) -> Path:
    """Builds a source distribution, and has pip build a wheel from it without a C compiler."""
    copy = folder / "copy"
    left_out = shutil.ignore_patterns("__pycache__")
    shutil.copytree(ROOT / "src" / "petcd", copy / "src" / "petcd", ignore=left_out)
    for name in ("pyproject.toml", "README.md", "LICENSE", "NOTICE"):
        shutil.copy(ROOT / name, copy)
    script = "from petcd.tools.compiling.backend import build_sdist; build_sdist('..')"
    subprocess.run([sys.executable, "-c", script], cwd=copy, check=True, capture_output=True)
    [sdist] = folder.glob("petcd-*.tar.gz")
    build = ["wheel", "--no-deps", "--no-build-isolation", "--no-cache-dir", "-w", str(folder)]
    env = {**os.environ, "CC": "missing-cc", "PETCD_COMPILE": ""}
    subprocess.run([*PIP, *build, str(sdist)], env=env, check=True)
    [wheel] = folder.glob("petcd-*-py3-none-any.whl")
    return wheel


def installed(wheel: Path, env: Path) -> Path:
    """Installs it in a new environment, and returns where its commands are.

    What petcd needs comes from the environment of the tests, so that no network is asked."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(env)], check=True)
    python = ["--python", str(env / "bin" / "python")]
    subprocess.run([*PIP, *python, "install", "--no-deps", "--no-index", str(wheel)], check=True)
    [packages] = env.glob("lib/python*/site-packages")
    (packages / "needed.pth").write_text(sysconfig.get_paths()["purelib"])
    return env / "bin"


@pytest.mark.parametrize("made", MADE or [None], ids=lambda made: made.name if made else "plain")
def test_a_wheel_serves_outside_the_checkout(made: Path | None, tmp_path: Path) -> None:
    wheel = made or wheel_without_compiler(tmp_path)
    programs = installed(wheel, tmp_path / "env")
    version = subprocess.run(
        [programs / "etcd", "--version"], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    is_plain = wheel.name.endswith("-none-any.whl")
    modules = "plain Python; faster after `petcd compile`" if is_plain else "compiled"
    assert version.stdout.startswith("etcd Version: 3.5.")
    assert version.stdout.endswith(f"Modules: {modules}{'' if made else f' ({REASON})'}\n")
    own = subprocess.run(
        [programs / "petcd", "version"], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert (REASON in own.stderr and "petcd compile" in own.stderr) == (not made)
    for name in ("index.html", "main.js"):
        assert list(programs.parent.glob(f"lib/*/site-packages/petcd/api/console/web/{name}"))
    for name in ("host_setup.sh", "host_unit.sh"):
        assert list(programs.parent.glob(f"lib/*/site-packages/petcd/doctor/{name}"))
    [notice] = programs.parent.glob("lib/*/site-packages/petcd-*.dist-info/licenses/NOTICE")
    assert "The etcd Authors" in notice.read_text()
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    urls = [f"--{side}-client-urls={client}" for side in ("listen", "advertise")]
    urls += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    command = [programs / "etcd", *urls, f"--initial-cluster=default={peer}"]
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as member:
        try:
            assert member.stderr
            log = "".join(takewhile(lambda line: "ready to serve" not in line, member.stderr))
            assert (REASON in log) == (not made), log
            put = [programs / "etcdctl", f"--endpoints={client}", "put", "hello", "world"]
            answer = subprocess.run(put, cwd=tmp_path, capture_output=True, text=True, check=False)
            assert answer.stdout == "OK\n", answer.stderr
        finally:
            member.terminate()
            member.communicate()
