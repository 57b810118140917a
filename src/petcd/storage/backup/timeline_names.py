"""Names for different histories that have the same ID: `<stem>`, `<stem>-2`, `<stem>-3`, ...

A stem can repeat, for example after a data directory is cloned, so nothing relies on a name alone.
A writer continues a timeline only after comparing histories, and otherwise takes a number above all
existing ones. If two writers take that number at once, `ancestry` separates their files.
"""

import os

from petcd.storage.backup.names import WATCH_WRITER


def member_stem(timeline_id: int) -> str:
    """Return the stem of the timelines that members write."""
    return f"{timeline_id:016x}"


def watch_stem(cluster_id: int) -> str:
    """Return the stem of the timelines that `petcd backup run` writes."""
    return f"{cluster_id:x}-{WATCH_WRITER}"


def newest_name(directory: str, stem: str) -> str:
    """Return the existing timeline with the highest number, or `stem`. Raises OSError."""
    return max([stem, *os.listdir(directory)], key=lambda name: _number(stem, name))


def next_name(stem: str, name: str) -> str:
    """Return the name for a history that does not continue the timeline `name`."""
    return f"{stem}-{_number(stem, name) + 1}"


def _number(stem: str, name: str) -> int:
    start, _, number = name.rpartition("-")
    if start == stem and number.isascii() and number.isdecimal():
        return int(number)
    return int(name == stem)
