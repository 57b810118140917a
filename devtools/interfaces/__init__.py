"""Lists the public interfaces of a release, and finds what the current code no longer offers.

    ./dev exec python -m devtools.interfaces VERSION    writes tests/stored/interfaces/VERSION.txt

Each line of a list is `SUBJECT` or `SUBJECT: PROPERTY ...`. Later code may add subjects and
properties, but must not remove any. The modules `names`, `commands` and `routes` each print one
part of the list for the petcd on PYTHONPATH. They use only what a user can see, so they work with
the package layout of every release.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
STORED = ROOT / "tests" / "stored" / "interfaces"


def list_interfaces(source: Path, http_paths: Iterable[str]) -> list[str]:
    """Return the interfaces of the package in `source`. Only `http_paths` are tried as routes."""
    environment = {"PYTHONPATH": f"{source}{os.pathsep}{ROOT}"}
    lines: set[str] = set()
    for part, text in (("names", ""), ("commands", ""), ("routes", "\n".join(http_paths))):
        command = [sys.executable, "-m", f"devtools.interfaces.{part}"]
        output = subprocess.check_output(command, input=text, env=environment, text=True)
        lines.update(output.splitlines())
    return sorted(lines)


def documented(lines: Iterable[str], manual: str) -> list[str]:
    """Keep the commands, the routes, and those Python names that the text `manual` mentions.

    A class's constructor counts only if the manual shows a call of it.
    """
    words = set(re.findall(r"\w+", manual))
    called = set(re.findall(r"(?:petcd\.|etcd3\.|(?<![\w.]))(\w+)\(", manual))
    kept = []
    for line in lines:
        kind, name, *_ = line.partition(":")[0].split()
        parts = name.split(".")
        is_named = all(part in words or part.startswith("__") for part in parts)
        has_private_constructor = parts[-1][:1].isupper() and parts[-1] not in called
        if kind not in ("name", "parameter") or (is_named and not has_private_constructor):
            kept.append(line)
        elif is_named and kind == "name":
            kept.append(line.replace(" callable", "").rstrip(":"))
    return kept


def incompatibilities(released: Iterable[str], current: Iterable[str]) -> list[str]:
    """Describe each difference that would break a user of the `released` interfaces."""
    before, after = _properties(released), _properties(current)
    found = [f"{subject} is gone" for subject in before.keys() - after.keys()]
    for subject, properties in after.items():
        if lost := before.get(subject, set()) - properties:
            found.append(f"{subject} lost {' '.join(sorted(lost))}")
        kind, name, *_ = subject.split()
        is_new = kind == "parameter" and subject not in before
        if is_new and "optional" not in properties and "callable" in before.get(f"name {name}", ()):
            found.append(f"{subject} is new and required")
    return sorted(found)


def _properties(lines: Iterable[str]) -> dict[str, set[str]]:
    """Merge the lines of each subject. A function with overloads has several."""
    found: dict[str, set[str]] = {}
    for subject, _, properties in (line.partition(":") for line in lines):
        found.setdefault(subject, set()).update(properties.split())
    return found
