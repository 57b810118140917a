"""Protects a revision from compaction for as long as a response that needs the revision exists.

Members that did not propose a write discard its response without reading the response. The pin must
therefore end when the last reference to the pin disappears. This module is not compiled, so that it
can rely on Python's finalizers.
"""

from __future__ import annotations


class Pin:
    """Keeps one revision in `pins`, the list of revisions that compaction must leave readable."""

    __slots__ = ("_pins", "_revision")

    def __init__(self, pins: list[int], revision: int) -> None:
        self._pins = pins
        self._revision = revision
        pins.append(revision)

    def extend_to(self, revision: int) -> None:
        """Also protect `revision`, which must not have been compacted."""
        if revision < self._revision:
            self._pins.append(revision)
            self._pins.remove(self._revision)
            self._revision = revision

    def __del__(self) -> None:
        self._pins.remove(self._revision)
