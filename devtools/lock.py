"""`./dev lock`: generates `constraints.txt` for all platforms.

A locked version stays while `pyproject.toml` allows it, unless an argument asks for an upgrade.
"""

import subprocess

from devtools.environment import CACHE, LOCK, PYTHON, ROOT, ensure_venv, pip, project_table

RESOLVER = "uv>=0.9,<1"


def generate(arguments: list[str]) -> int:
    """`arguments` go to `uv pip compile`, for example `--upgrade-package NAME`."""
    groups = project_table()["dependency-groups"]
    assert isinstance(groups, dict)
    resolver = CACHE / "uv" / "bin" / "uv"
    if not resolver.exists():
        ensure_venv()
        pip("--target", str(CACHE / "uv"), RESOLVER, is_locked=False)
    command = [
        *(str(resolver), "pip", "compile", "pyproject.toml", "--all-extras"),
        *(f"--group={name}" for name in groups),
        *("--universal", "--python-version=3.15", f"--python={PYTHON}", "--quiet", "--no-annotate"),
        *("--custom-compile-command=./dev lock", f"--output-file={LOCK.name}"),
    ]
    return subprocess.run([*command, *arguments], cwd=ROOT, check=False).returncode
