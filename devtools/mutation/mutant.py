"""A mutant, and the error for a mutant that cannot be judged."""

import difflib
import re
from pathlib import Path
from typing import NamedTuple


class MutationError(Exception):
    """The mutant is invalid, or a check could not run. This never counts as a catch."""


def suggests_stale_patch(failure: str) -> bool:
    """Returns whether code used a name or a signature that does not exist.

    An error about None is a real effect of a mutation, such as a dropped check.
    """
    return bool(re.search(r"\b(Attribute|Name|Type)Error\b", failure)) and "NoneType" not in failure


class Mutant(NamedTuple):
    """`sources` has the new text of each changed file, by its path in the checkout.

    `caught_by` names the simulator runs to try first, each as "SUITE SEED".
    """

    name: str
    sources: dict[str, str]
    caught_by: tuple[str, ...] = ()
    is_patch: bool = False

    def modules(self) -> list[str]:
        """Returns the names of the changed modules."""
        paths = [Path(path).with_suffix("") for path in self.sources if path.endswith(".py")]
        return [".".join(path.parts[1:]).removesuffix(".__init__") for path in paths]

    def diff(self, root: Path) -> str:
        """Returns the mutant as a patch against the checkout `root`."""
        lines: list[str] = []
        for path, source in self.sources.items():
            before = (root / path).read_text().splitlines(keepends=True)
            after = source.splitlines(keepends=True)
            lines += difflib.unified_diff(before, after, f"a/{path}", f"b/{path}")
        return "".join(lines)
