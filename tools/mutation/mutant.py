"""A mutant, and the error for a mutant that cannot be judged."""

import difflib
from pathlib import Path
from typing import NamedTuple


class MutationError(Exception):
    """The mutant is invalid, or a check could not run. This never counts as a catch."""


class Mutant(NamedTuple):
    """`sources` has the new text of each changed file, by its path in the checkout.

    `caught_by` names the simulator runs to try first, each as "SUITE SEED".
    """

    name: str
    sources: dict[str, str]
    caught_by: tuple[str, ...] = ()

    def diff(self, root: Path) -> str:
        """Returns the mutant as a patch against the checkout `root`."""
        lines: list[str] = []
        for path, source in self.sources.items():
            before = (root / path).read_text().splitlines(keepends=True)
            after = source.splitlines(keepends=True)
            lines += difflib.unified_diff(before, after, f"a/{path}", f"b/{path}")
        return "".join(lines)
