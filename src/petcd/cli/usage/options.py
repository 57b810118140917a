"""The argument and flags that `petcd usage` and `petcd top` share."""

import os
from typing import NamedTuple

from petcd.api.usage.tally import DEPTH_MAX, LIMIT_DEFAULT, LIMIT_MAX
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import UsageError
from petcd.cli.framework.flags import STRING, UINT, Flag
from petcd.cli.framework.listings import WRITE_OUT, wants_json


class Options(NamedTuple):
    """The validated options."""

    prefix: bytes
    separator: bytes
    depth: int
    limit: int
    is_json: bool


def shared_flags(depth: int) -> tuple[Flag, ...]:
    """Return the flags, with `depth` as the default of `--depth`."""
    return (
        Flag("depth", UINT, depth, "number of path segments by which keys are grouped", guard=None),
        Flag(
            "max",
            UINT,
            LIMIT_DEFAULT,
            f"maximum number of rows per table (up to {LIMIT_MAX})",
            guard=None,
        ),
        Flag(
            "separator", STRING, "/", "string that separates the path segments of a key", guard=None
        ),
        WRITE_OUT,
    )


def options_of(session: Session) -> Options:
    """Read and check the options. Raises UsageError."""
    flags = session.flags
    if len(session.args) > 1:
        raise UsageError(f"expected at most one prefix, got {len(session.args)} arguments")
    if not flags.string("separator"):
        raise UsageError("--separator cannot be empty")
    for name, most in (("depth", DEPTH_MAX), ("max", LIMIT_MAX)):
        if not 1 <= flags.integer(name) <= most:
            raise UsageError(f"--{name} must be between 1 and {most}, not {flags.integer(name)}")
    return Options(
        prefix=os.fsencode(session.args[0]) if session.args else b"",
        separator=os.fsencode(flags.string("separator")),
        depth=flags.integer("depth"),
        limit=flags.integer("max"),
        is_json=wants_json(flags),
    )
