"""Formats help in cobra's default layout, which `etcd gateway` and `etcd grpc-proxy` use.

--name type   description (default value)
"""

from collections.abc import Sequence

from petcd.base.go_text.quoting import quote
from petcd.cli.framework.flags import BOOL, DURATION, INT, STRING, STRING_ARRAY, STRINGS, UINT, Flag

_TYPES = {
    STRING: " string",
    BOOL: "",
    INT: " int",
    UINT: " uint",
    DURATION: " duration",
    STRINGS: " strings",
    STRING_ARRAY: " stringArray",
}


def usage_of(command: str, flags: Sequence[Flag]) -> str:
    """Return a command's `Usage:` and `Flags:` sections, with the flags sorted by name."""
    rows = [(f"      --{flag.name}{_TYPES[flag.kind]}", _meaning(flag)) for flag in flags]
    rows.append(("  -h, --help", f"help for {command.rpartition(' ')[2]}"))
    rows.sort(key=lambda row: row[0].partition("--")[2])
    width = max(len(left) for left, _ in rows) + 3
    lines = "".join(f"{left.ljust(width)}{meaning}\n" for left, meaning in rows)
    return f"Usage:\n  {command} [flags]\n\nFlags:\n{lines}"


def _meaning(flag: Flag) -> str:
    if not flag.default:
        return flag.usage
    shown = flag.shown(flag.default)
    return f"{flag.usage} (default {quote(shown) if flag.kind == STRING else shown})"


def group_help(group: str, summary: str, start: str) -> str:
    """Return the help of a group whose only command is `start`."""
    return f"""{summary}

Usage:
  etcd {group} [command]

Available Commands:
  start       {start}

Flags:
  -h, --help   help for {group}

Use "etcd {group} [command] --help" for more information about a command.
"""
