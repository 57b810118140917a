"""Counts the cancelled requests that a handler still holds.

A reset or a deadline frees a request's stream at once, while its handler may keep waiting, for
example for a leader. A client could thereby start unlimited work on a few streams (CVE-2023-44487).
Such a request therefore counts as an open stream until nothing refers to it any more. Cancelling a
request then costs the server no more than leaving it open, and needs no limit of its own.
"""


class Tally:
    """The number of `Abandoned` objects of one connection."""

    __slots__ = ("count",)

    def __init__(self) -> None:
        self.count = 0


class Abandoned:
    """Counts in a tally for as long as it exists. Only the cancelled request refers to it."""

    __slots__ = ("_tally",)

    def __init__(self, tally: Tally) -> None:
        self._tally = tally
        tally.count += 1

    def __del__(self) -> None:
        self._tally.count -= 1
