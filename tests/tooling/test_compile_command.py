"""`petcd compile`: what it says, and that an interrupted one leaves nothing behind."""

import os
import signal
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from petcd.tools.compiling.build import TOOLS, error_message, share_done
from petcd.tools.compiling.hot_modules import HOT, HOTTEST, hot_paths
from petcd.tools.compiling.platform_tag import platform_tag
from petcd.tools.compiling.wheel import pack
from tests.support.tools.petcd_commands import run_petcd

ROOT = Path(__file__).parents[2]


def test_a_missing_compiler_is_reported_with_what_to_install(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("CC", raising=False)
    assert run_petcd(["compile", "--into", str(tmp_path / "made")]) == 1
    said = capsys.readouterr().err
    assert "no C compiler" in said and "install" in said and said.count("\n") == 1
    assert not list(tmp_path.iterdir())


def test_a_checkout_is_sent_to_its_own_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_petcd(["compile"]) == 1
    assert "./dev compile" in capsys.readouterr().err


def test_an_interrupted_build_leaves_nothing_that_could_be_loaded(tmp_path: Path) -> None:
    made = tmp_path / "made"
    command = [sys.executable, "-m", "petcd.cli.petcd", "compile", "--into", str(made)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        while not (tmp_path / ".made.part" / "log").exists():
            assert process.poll() is None
            os.sched_yield()
        process.send_signal(signal.SIGINT)
        _, said = process.communicate()
    assert process.returncode == 130 and "interrupted" in said
    assert not list(tmp_path.iterdir())


def test_only_a_previous_build_directory_is_replaced(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "thesis.txt").write_text("years of work")
    assert run_petcd(["compile", "--into", str(tmp_path)]) == 1
    assert "contains other files" in capsys.readouterr().err
    assert (tmp_path / "thesis.txt").exists()


def test_the_bar_follows_the_units() -> None:
    log = "running build_ext\ncompiled 1 of 4\n"
    assert share_done("") == 0
    assert (
        0
        < share_done("running build_ext\n")
        < share_done(log)
        < share_done(f"{log}gcc ...\ncompiled 2 of 4\n")
        < 1
    )


def test_a_failure_is_reported_with_its_first_error() -> None:
    log = "gcc -c x.c\nx.c:1: fatal error: Python.h: No such file\nerror: command failed\n"
    assert error_message(log) == "cannot compile: x.c:1: fatal error: Python.h: No such file"


def test_users_get_the_mypy_that_the_project_is_checked_with() -> None:
    table = tomllib.loads((ROOT / "pyproject.toml").read_text())
    assert all(tool in table["dependency-groups"]["dev"] for tool in TOOLS)


def test_all_hot_modules_exist() -> None:
    assert all(Path(path).exists() for path in hot_paths(str(ROOT / "src" / "petcd")))
    assert all(set(names) <= set(HOT[room]) for room, names in HOTTEST.items())


def test_a_compiled_wheel_can_be_installed(tmp_path: Path) -> None:
    module = tmp_path / "tree" / "petcd" / "one.py"
    module.parent.mkdir(parents=True)
    module.write_text("ONE = 1\n")
    (tmp_path / "tree" / "ab__mypyc.so").write_bytes(b"not looked into")
    described = {
        "petcd-1.0.dist-info/METADATA": b"Metadata-Version: 2.1\nName: petcd\nVersion: 1.0\n"
    }
    wheel = pack(tmp_path / "tree", described, tmp_path)
    command = [sys.executable, "-m", "pip", "install", "--no-deps", "--no-index", "--quiet"]
    subprocess.run([*command, "--target", str(tmp_path / "there"), str(wheel)], check=True)
    assert (tmp_path / "there" / "petcd" / "one.py").read_text() == "ONE = 1\n"
    assert (tmp_path / "there" / "ab__mypyc.so").exists()


@pytest.mark.parametrize(
    ("contents", "expected"),
    [
        (["\0libc.so.6\0GLIBC_2.2.5\0GLIBC_2.14\0", "\0"], "manylinux_2_17_riscv64"),
        (["\0libc.so.6\0GLIBC_2.2.5\0", "\0libm.so.6\0GLIBC_2.38\0"], "manylinux_2_38_riscv64"),
        (["\0libc.so.6\0GLIBC_2.5\0GLIBC_ABI_DT_RELR\0"], "manylinux_2_36_riscv64"),
        (["\0libc.so.6\0GLIBC_2.5\0", "\0libc.musl-riscv64.so.1\0"], "linux_riscv64"),
        (["\0libc.so.6\0libpython3.11.so.1.0\0GLIBC_2.5\0"], "linux_riscv64"),
    ],
)
def test_a_wheel_promises_only_systems_that_have_what_it_needs(
    contents: list[str], expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sysconfig.get_platform", lambda: "linux-riscv64")
    libraries = [tmp_path / str(number) for number in range(len(contents))]
    for library, content in zip(libraries, contents, strict=True):
        library.write_text(content)
    assert platform_tag(libraries) == expected
