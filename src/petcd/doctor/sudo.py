"""Converts printed commands for an operator who is not root, but uses sudo. No I/O."""

import re
from collections.abc import Mapping
from shlex import quote

from petcd.doctor.steps import Command, Kind

# These commands need the operator's own files, run sudo themselves, or are comments.
_AS_THE_OPERATOR = (Kind.INIT, Kind.APPLY, Kind.KUBERNETES, Kind.EDIT, Kind.KEEP_RUNNING)
_NEEDS_SHELL = re.compile(r"^\w+=|^\. |&&|\|\||>>|\$\(|\| xargs ")
_VARIABLE = re.compile(r"\$\{?([A-Z_]+)")
_QUOTED_COMMAND = re.compile(
    r"`((?:\. /|(?:etcdutl|journalctl|mount|petcd(?! apply| init)|systemctl) )[^`]*)`"
)


def is_used(environment: Mapping[str, str]) -> bool:
    """Return whether a user other than root has started this process with sudo."""
    return environment.get("SUDO_USER", "root") not in ("", "root")


def for_step(command: Command) -> str:
    """Return the line with which the operator runs a command of doctor's advice."""
    return command.text if command.kind in _AS_THE_OPERATOR else as_root(command.text)


def as_root(line: str) -> str:
    """Return a command line that runs `line` as root."""
    command, mark, comment = line.partition("  # ")
    if not _NEEDS_SHELL.search(command):
        return f"sudo {line}"
    # sudo clears the environment, and the operator may not have exported a variable.
    names = dict.fromkeys(_VARIABLE.findall(command))
    assignments = [f'{name}="${name}"' for name in names]
    words = ["sudo", "env", *assignments] if assignments else ["sudo"]
    return f"{' '.join(words)} sh -c {quote(command)}{mark}{comment}"


def in_text(text: str) -> str:
    """Return a message in which each command in backquotes runs as root."""
    return _QUOTED_COMMAND.sub(lambda match: f"`{as_root(match[1])}`", text)
