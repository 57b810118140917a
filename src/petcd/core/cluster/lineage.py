"""What a member claims about the history of its data, and which claims conflict.

The claim has two parts, which travel as text. The first concerns the timeline ID
(`core.member.timeline`), and is a `Basis` followed by the ID. The second covers the time in which a
timeline is pending and has no ID to compare (`core.member.directory_ids`):

    "?M:D"         the timeline of the member M is pending, and its directory has the ID D
    "M:D,M:D,..."  any other member: the directories that have run in its history
"""

import re
from enum import StrEnum
from typing import NamedTuple

_TIMELINE = re.compile(r"([=~!])([0-9a-f]{1,16})")
_DIRECTORY = re.compile(r"([0-9a-f]{16}):([0-9a-f]{16})")


class Basis(StrEnum):
    """How a member relates to the timeline ID that it names."""

    UNKNOWN = ""  # also for etcd, which makes no claim
    SHARED = "="  # Every member has this timeline, because only petcd 0.3.0 or later has run in it.
    OWN = "~"  # This member has this timeline, which an older release started. Its peers may not.
    RESTORED = "!"  # This member was restored from this timeline, and its own timeline is pending.


class Lineage(NamedTuple):
    """A member's claim. The default claims nothing.

    Attributes:
        directories: Pairs of a member ID and its directory ID.
        is_pending: No member has started yet, and `directories` has only this member's own pair.
    """

    basis: Basis = Basis.UNKNOWN
    timeline: int = 0
    directories: frozenset[tuple[int, int]] = frozenset()
    is_pending: bool = False

    @staticmethod
    def parse(timeline: str, directories: str = "") -> Lineage:
        """Parse the two parts of a claim. A malformed part claims nothing."""
        found = _TIMELINE.fullmatch(timeline)
        basis, timeline_id = (Basis(found[1]), int(found[2], 16)) if found else (Basis.UNKNOWN, 0)
        pairs = frozenset((int(m, 16), int(d, 16)) for m, d in _DIRECTORY.findall(directories))
        return Lineage(basis, timeline_id, pairs, directories.startswith("?"))

    @property
    def timeline_text(self) -> str:
        """The first part of the claim."""
        return f"{self.basis}{self.timeline:016x}" if self.basis else ""

    @property
    def directories_text(self) -> str:
        """The second part of the claim."""
        pairs = ",".join(f"{m:016x}:{d:016x}" for m, d in sorted(self.directories))
        return f"?{pairs}" if self.is_pending else pairs

    def has_run_in(self, other: Lineage) -> bool:
        """Whether this pending member's ID has run from another directory in `other`."""
        known = dict(other.directories)
        return self.is_pending and any(known.get(m, d) != d for m, d in self.directories)

    def conflicts_with(self, other: Lineage) -> bool:
        """Whether the two claims prove that their members have different histories."""
        if self.has_run_in(other) or other.has_run_in(self):
            return True
        bases = {self.basis, other.basis}
        if self.timeline == other.timeline:
            return bases in ({Basis.RESTORED, Basis.SHARED}, {Basis.RESTORED, Basis.OWN})
        return bases in ({Basis.SHARED}, {Basis.SHARED, Basis.OWN})


NO_LINEAGE = Lineage()
