"""Formats log lines like etcd's Go client: one JSON object per line.

`{"level":"warn","ts":"2026-01-02T03:04:05.678Z","logger":"etcd-client","caller":...,"msg":...}`

A `Log` is a plain function, so that callers can route the lines anywhere and tests can collect
them.
"""

import time
from collections.abc import Callable

from petcd.base.go_text.json_strings import json_string

Log = Callable[[str, str, str, dict[str, str | int]], None]
"""Called as `log(level, caller, message, fields)`."""


def timestamp(seconds: float) -> str:
    """Format a Unix time in UTC with milliseconds: 2026-01-02T03:04:05.678Z."""
    whole = int(seconds)
    date = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(whole))
    return f"{date}.{int((seconds - whole) * 1000):03d}Z"


def log_line(
    level: str,
    logger: str,
    caller: str,
    message: str,
    fields: dict[str, str | int],
    seconds: float | None = None,
) -> str:
    """Format one line, without a newline. `seconds` is a Unix time, or None for now."""
    now = time.time() if seconds is None else seconds
    pairs: list[tuple[str, str | int]] = [("level", level), ("ts", timestamp(now))]
    if logger:
        pairs.append(("logger", logger))
    pairs += [("caller", caller), ("msg", message), *fields.items()]
    shown = [
        f"{json_string(name)}:{json_string(value) if isinstance(value, str) else value}"
        for name, value in pairs
    ]
    return "{" + ",".join(shown) + "}"


def silent(level: str, caller: str, message: str, fields: dict[str, str | int]) -> None:
    """A `Log` that discards every message."""
