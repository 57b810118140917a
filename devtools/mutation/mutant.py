"""A mutant, and the error for a mutant that cannot be judged."""

import difflib
import re
from pathlib import Path
from typing import NamedTuple

from sim.campaign import Run


class MutationError(Exception):
    """The mutant is invalid, or a check could not run. This never counts as a catch."""


def suggests_stale_patch(failure: str) -> bool:
    """Returns whether code used a name or a signature that does not exist.

    An error about None is a real effect of a mutation, such as a dropped check.
    """
    return bool(re.search(r"\b(Attribute|Name|Type)Error\b", failure)) and "NoneType" not in failure


class Mutant(NamedTuple):
    """`sources` has the new text of each changed file, by its path in the checkout.

    `caught_by` names the simulator runs to try first, each as "SUITE SEED". `runs`, if there
    are any, replace CI's runs. If there are `violations`, a run's failure must contain one of them.
    """

    name: str
    sources: dict[str, str]
    caught_by: tuple[str, ...] = ()
    is_patch: bool = False
    runs: tuple[Run, ...] = ()
    violations: tuple[str, ...] = ()

    def expects(self, failure: str) -> bool:
        """Returns whether a run's failure counts. Another failure may reveal an unrelated bug."""
        return bool(failure) and any(each in failure for each in self.violations or [""])

    def modules(self) -> list[str]:
        """Returns the names of the changed modules."""
        paths = [Path(path).with_suffix("") for path in self.sources if path.endswith(".py")]
        return [".".join(p.parts).removeprefix("src.").removesuffix(".__init__") for p in paths]

    def diff(self, root: Path) -> str:
        """Returns the mutant as a patch against the checkout `root`."""
        lines: list[str] = []
        for path, source in self.sources.items():
            before = (root / path).read_text().splitlines(keepends=True)
            after = source.splitlines(keepends=True)
            lines += difflib.unified_diff(before, after, f"a/{path}", f"b/{path}")
        return "".join(lines)
