r"""Helpers for the end of a key range. A range [key, end) includes `key` and excludes `end`. An end
of `\0` means that the range has no upper bound."""

FROM_KEY = b"\0"


def prefix_end(prefix: bytes) -> bytes:
    """The end of the range that holds exactly the keys starting with `prefix`."""
    head = prefix.rstrip(b"\xff")
    if not head:
        return FROM_KEY
    return head[:-1] + bytes((head[-1] + 1,))
