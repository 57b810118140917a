"""Imports the Raft core of petcd 0.6.0 from the repository's history, as `petcd_0_6_0`."""

import re
import sys
from collections.abc import Sequence
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType

from testkit.releases import extract_commit

COMMIT = "33b455f4"
PACKAGE = "petcd_0_6_0"


class _RenamingLoader(SourceFileLoader):
    """Redirects a module's imports of petcd. It caches no bytecode in the shared directory."""

    def get_code(self, fullname: str) -> CodeType:
        source = re.sub(r"\bfrom petcd\b", f"from {PACKAGE}", Path(self.path).read_text("utf-8"))
        return compile(source, self.path, "exec", dont_inherit=True)


class _Finder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name.startswith(f"{PACKAGE}.") else None
        if spec is not None and spec.origin is not None:
            spec.loader = _RenamingLoader(name, spec.origin)
        return spec


@cache
def released_core() -> ModuleType:
    """Return the release's package `core.raft`. Raises MissingCommit."""
    package = ModuleType(PACKAGE)
    package.__path__ = [str(extract_commit(COMMIT, "src") / "src" / "petcd")]
    sys.modules[PACKAGE] = package
    sys.meta_path.insert(0, _Finder())
    import_module(f"{PACKAGE}.core.raft.two_voters")
    return import_module(f"{PACKAGE}.core.raft")
