"""The modules that the docstrings in src/ name in backticks exist.

Two forms count as references: a dotted name that starts with one of petcd's packages, and a
snake_case name in a module docstring. A reference may omit leading packages. The sources are
scanned with regular expressions, because parsing or importing all of them takes seconds.
"""

import re
from collections import defaultdict
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2] / "src"
DOCSTRING = re.compile(r'"""(.*?)"""', re.DOTALL)
# These look like references, but name attributes, files, JSON fields or other libraries.
NOT_MODULES = re.compile(
    r"(client|login|watch)\.\w+$|server\.(clock|ca)\b|grpc\.[A-Z]|member\.(py|etcd)\b"
    r"|key_base64$|stored_$|bio_|crypto_"
)


def missing_references(sources: dict[str, str]) -> list[str]:
    """Returns `path: reference` for each unresolved reference in the sources, given by path."""
    words = defaultdict(set)  # the words in a module's code, by each suffix of its dotted name
    for path, source in sources.items():
        parts = path.removesuffix(".py").removesuffix("/__init__").split("/")
        code = re.sub(r"(?m)^ *from \S+|#.*", "", DOCSTRING.sub("", source))
        found = set(re.findall(r"\w+", code))
        for start in range(len(parts)):
            words[".".join(parts[start:])] |= found
    packages = {package for path in sources for package in path.split("/")[:-1]}
    known = set(words).union(*words.values())

    def is_missing(name: str, is_in_header: bool) -> bool:
        first, *rest = parts = name.split(".")
        if name in known or NOT_MODULES.match(name):
            return False
        if not rest:
            return is_in_header and "_" in name
        return first in packages and not any(
            set(parts[end:]) <= words.get(".".join(parts[:end]), set())
            for end in range(1, len(parts))
        )

    return [
        f"{path}: {name}"
        for path, source in sources.items()
        for docstring in DOCSTRING.finditer(source)
        for name in re.findall(r"`([a-z]\w*(?:\.\w+)*)`", docstring[1])
        if is_missing(name, is_in_header=docstring.start() <= len("r"))
    ]


def test_every_module_that_a_docstring_names_exists() -> None:
    sources = {
        path.relative_to(SOURCE).as_posix(): path.read_text(encoding="utf-8")
        for path in sorted(SOURCE.rglob("*.py"))
    }
    missing = missing_references(sources)
    assert sources and not missing, "\n".join(missing)


@pytest.mark.parametrize(
    ("reference", "is_reported"),
    [
        ("storage.wal.torn_tail", False),
        ("wal.torn_tail.find_end", False),
        ("torn_tail", False),
        ("os.fsync", False),
        ("storage.torn_tail", True),
        ("wal.torn_tail.removed", True),
        ("wal_tail", True),
    ],
)
def test_only_a_moved_or_removed_name_is_reported(reference: str, is_reported: bool) -> None:
    sources = {
        "storage/wal/torn_tail.py": "def find_end(): ...",
        "storage/disk.py": f'"""See `{reference}`."""',
    }
    assert bool(missing_references(sources)) == is_reported
