"""The arguments, flags and error handling that the `petcd backup` commands share."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

from petcd.base.durations import seconds_of
from petcd.base.go_text.units import DurationFault, parse_duration
from petcd.base.guards import LENIENT
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import UsageError
from petcd.cli.framework.flags import STRING, Flag, FlagSet
from petcd.storage.backup.candidates import explain
from petcd.storage.backup.encryption import Keys, load_keys
from petcd.storage.backup.errors import Ambiguous, BackupError

KEY_FILE = Flag(
    "key-file", STRING, "", "encryption key file, from `petcd backup keygen`", guard=LENIENT
)
SCRATCH_DIR = Flag(
    "scratch-dir", STRING, "", "directory for temporary files (default: $TMPDIR)", guard=None
)


def directory_of(session: Session) -> str:
    """Return the backup directory, which is the only argument. Raises UsageError."""
    if len(session.args) != 1 or not session.args[0]:
        raise UsageError("expected one argument, the backup directory")
    return session.args[0]


def keys_of(session: Session) -> Keys | None:
    """Return the keys from `--key-file`, or None without that flag. Raises KeyRejected."""
    path = session.flags.string("key-file")
    return load_keys(path) if path else None


def scratch_of(session: Session) -> str | None:
    """Return `--scratch-dir`, or None for the system's temporary directory. Raises UsageError."""
    path = session.flags.string("scratch-dir")
    if path and not os.path.isdir(path):
        raise UsageError(f"--scratch-dir {path} is not a directory")
    return path or None


def period_s(flags: FlagSet, name: str) -> float:
    """Return a duration flag that may also be in days or weeks. Raises UsageError."""
    try:
        seconds = seconds_of(parse_duration(flags.string(name), days=True))
    except DurationFault as error:
        raise UsageError(f"invalid --{name}: {error}; use a form such as 12h or 7d") from None
    if seconds < 0:
        raise UsageError(f"--{name} must not be negative")
    return seconds


@contextmanager
def explained_choices(session: Session) -> Iterator[None]:
    """Convert Ambiguous to a CommandError that lists the candidates."""
    try:
        yield
    except Ambiguous as error:
        text = explain(error, directory_of(session), keys_of(session), scratch_of(session))
        raise CommandError(ERROR, text) from None


@contextmanager
def reported_errors() -> Iterator[None]:
    """Convert BackupError and OSError to CommandError."""
    try:
        yield
    except BackupError as error:
        raise CommandError(ERROR, str(error)) from None
    except BrokenPipeError:
        raise
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise CommandError(ERROR, f"{where}{error.strerror or error}") from None
