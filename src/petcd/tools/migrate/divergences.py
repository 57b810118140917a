"""The etcd releases that apply Raft entries which petcd rejects.

petcd members keep serving beside these releases, because each divergence needs an alarm, and an
upgrade of petcd must not stop a running cluster. `petcd.server.membership.old_members` has the
releases that petcd refuses.

Source: the differences between the releases of etcd's server.
"""

from dataclasses import dataclass
from typing import Final

from petcd.core.cluster.versions import Minor


@dataclass(frozen=True, slots=True)
class Divergence:
    """What some etcd releases do, and the first patch release of each minor version that does not.

    Minor versions before those in `fixed_in` count as affected, and later ones do not.
    """

    behavior: str
    fixed_in: dict[Minor, int]

    def affects(self, series: Minor, patch: int) -> bool:
        """Return whether the etcd release with this minor version and patch number is affected."""
        if series in self.fixed_in:
            return patch < self.fixed_in[series]
        return series < min(self.fixed_in)


DIVERGENCES: Final = (
    Divergence(
        "applies puts in nested transactions during a NOSPACE alarm",
        {(3, 5): 33, (3, 6): 14, (3, 7): 1},
    ),
    Divergence("skips the permission checks of writes during an alarm", {(3, 5): 36}),
)
