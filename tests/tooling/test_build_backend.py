"""When the build backend compiles, falls back to plain Python or fails. No test here compiles.

CI's `build` phase compiles through the backend, and conformance/test_wheel.py installs a fallback.
"""

import sys
import zipfile
from importlib.metadata import Distribution, MetadataPathFinder
from pathlib import Path

import pytest

from petcd.tools.compiling import backend, build, fallback
from petcd.tools.compiling.build import TOOLS, CannotCompile
from petcd.tools.compiling.wheel import write_wheel

PLAIN = "petcd-1.0-py3-none-any.whl"
RECORD = "petcd-1.0.dist-info/RECORD"


def build_plain_wheel(folder: str, *_: object) -> str:
    files = {"petcd/one.py": b"", "petcd-1.0.dist-info/METADATA": b"Name: petcd\n"}
    write_wheel(Path(folder, PLAIN), files, RECORD)
    return PLAIN


def pretend_to_compile(source: Path, work: Path) -> None:
    source.rename(work / "petcd")
    (work / "ab__mypyc.so").touch()


def fail_to_compile(source: Path, work: Path) -> None:
    raise CannotCompile("cannot compile: x.c:1: error")


@pytest.fixture(autouse=True)
def machine_that_can_compile(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PETCD_COMPILE", raising=False)
    monkeypatch.setattr(backend.build_meta, "build_wheel", build_plain_wheel)
    monkeypatch.setattr(backend.build_meta, "get_requires_for_build_wheel", lambda _: [])
    monkeypatch.setattr(backend, "check_compiler", lambda: None)
    monkeypatch.setattr(backend, "compile_copy", pretend_to_compile)


def built(folder: Path) -> dict[str, str]:
    """Runs the backend, and returns the files of the wheel."""
    name = backend.build_wheel(str(folder))
    assert [path.name for path in folder.iterdir()] == [name]
    with zipfile.ZipFile(folder / name) as archive:
        files = {name: archive.read(name).decode() for name in archive.namelist()}
    assert {line.partition(",")[0] for line in files[RECORD].splitlines()} == set(files)
    assert (name == PLAIN) == ("ab__mypyc.so" not in files)
    return files


@pytest.mark.parametrize(("choice", "compiles"), [("", True), ("1", True), ("0", False)])
def test_the_variable_chooses_the_build_and_its_requirements(
    choice: str, compiles: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PETCD_COMPILE", choice)
    assert backend.get_requires_for_build_wheel() == (list(TOOLS) if compiles else [])
    files = built(tmp_path)
    assert ("ab__mypyc.so" in files) == compiles
    assert "petcd/one.py" in files and fallback.PATH_IN_WHEEL not in files


@pytest.mark.parametrize(
    ("name", "replacement", "reason"),
    [
        ("check_compiler", build.check_compiler, "no C compiler found"),
        ("tools_installed", lambda: False, "lacks mypy"),
        ("compile_copy", fail_to_compile, "x.c:1: error"),
    ],
)
def test_an_obstacle_gives_plain_python_with_the_reason_unless_compiling_is_required(
    name: str, replacement: object, reason: str, tmp_path: Path, monkeypatch, capsys
) -> None:
    monkeypatch.setenv("CC", "missing-cc")
    monkeypatch.setattr(backend, name, replacement)
    assert reason in built(tmp_path)[fallback.PATH_IN_WHEEL]
    assert reason in capsys.readouterr().err
    monkeypatch.setenv("PETCD_COMPILE", "1")
    with pytest.raises(SystemExit, match=reason):
        backend.build_wheel(str(tmp_path))


def test_a_build_with_a_profile_needs_the_runtime_dependencies_and_never_falls_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PETCD_COMPILE", "profile")
    monkeypatch.chdir(tmp_path)
    Path("pyproject.toml").write_text('project.dependencies = ["lmdb"]')
    assert backend.get_requires_for_build_wheel() == ["lmdb", *TOOLS]
    monkeypatch.setattr(backend, "compile_copy", fail_to_compile)
    with pytest.raises(SystemExit, match="PETCD_COMPILE=profile requires compiling"):
        backend.build_wheel(str(tmp_path))


def test_an_unknown_choice_gives_plain_python_with_the_reason(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("PETCD_COMPILE", "yes")
    assert "PETCD_COMPILE was set to 'yes'" in built(tmp_path)[fallback.PATH_IN_WHEEL]


def test_another_compiler_replaces_the_missing_one_that_built_python(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "clang").symlink_to(sys.executable)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("CC", raising=False)
    monkeypatch.setattr("sysconfig.get_config_var", lambda name: "missing-cc -pthread")
    assert build.compiler_command() == "clang"


def test_the_reason_is_no_longer_reported_after_petcd_compile(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / fallback.FILE_NAME).write_text("no C compiler found\n")
    monkeypatch.setattr(fallback, "__file__", str(tmp_path / "fallback.py"))
    assert fallback.fallback_reason() == "no C compiler found"
    monkeypatch.setattr(fallback, "are_compiled", lambda: True)
    assert fallback.fallback_reason() == ""


def test_mypy_is_found_although_pip_offers_petcd_for_every_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class BackendFinder(MetadataPathFinder):
        """Like the finder that pip 26 installs for `backend-path`, it ignores the wanted name."""

        def find_distributions(self, context: object) -> list[Distribution]:
            return [Distribution.at(tmp_path)]

        def find_spec(self, *_: object) -> None:
            return None

    (tmp_path / "PKG-INFO").write_text("Name: petcd\nVersion: 0.1.0\n")
    monkeypatch.setattr(sys, "meta_path", [BackendFinder(), *sys.meta_path])
    assert build.tools_installed()
    monkeypatch.setattr(build, "TOOLS", ("mypy~=1.0.0",))
    assert not build.tools_installed()
