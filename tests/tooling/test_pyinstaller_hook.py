"""The PyInstaller hook lists what PyInstaller cannot find by itself."""

import pkgutil
import runpy
import tomllib
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

from petcd.tools.pyinstaller import hidden_imports

ROOT = Path(__file__).resolve().parents[2]


def test_the_entry_point_leads_to_the_lazy_modules_and_the_console():
    points = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]
    (directory,) = pkgutil.resolve_name(points["pyinstaller40"]["hook-dirs"])()
    hook = runpy.run_path(f"{directory}/hook-petcd.py")
    assert {"petcd.embedded.server", "petcd.errors"} <= {*hook["hiddenimports"]}
    assert "petcd.pytest_plugin" not in hook["hiddenimports"]
    assert Path(hook["datas"][0][0], "usage.js").exists()
    assert {"petcd/doctor", "petcd/tools/apply/scripts"} <= {target for _, target in hook["datas"]}


def test_a_compiled_module_brings_its_imports_and_only_its_own_library(tmp_path):
    package, suffix = tmp_path / "petcd", EXTENSION_SUFFIXES[0]
    package.mkdir()
    (package / "hot.py").write_text("import lmdb\nfrom heapq import merge")
    (package / f"hot{suffix}").write_bytes(b"\0ours__mypyc\0")
    for library in ("ours", "foreign"):
        (tmp_path / f"{library}__mypyc{suffix}").touch()
    assert hidden_imports(package) == ["heapq", "lmdb", "ours__mypyc", "petcd.hot"]
