"""The arguments, flags and error handling that the `petcd backup` commands share."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from petcd.base.durations import seconds_of
from petcd.base.go_text.units import DurationFault, parse_duration
from petcd.base.guards import LENIENT
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import UsageError
from petcd.cli.framework.flags import STRING, Flag, FlagSet
from petcd.cli.installed_member import (
    become_owner,
    check_backup_volume,
    find_member,
    find_readable_member,
    is_member_path,
)
from petcd.storage.backup.candidates import explain
from petcd.storage.backup.encryption import Keys, load_keys
from petcd.storage.backup.errors import Ambiguous, BackupError
from petcd.storage.service_links import check_tree
from petcd.tools.cluster_files.installed import InstalledMember
from petcd.tools.cluster_files.systemd_files import STATE_DIR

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
    with reported_errors():
        check_tree(session.args[0])
    return session.args[0]


def use_installed_backup(session: Session, member: InstalledMember | None) -> bool:
    """Default the directory and --key-file to those of `member`. Return whether that applied."""
    backup = member.config.backup if member else None
    if backup is None:
        return False
    if backup.key_file and "key-file" not in session.flags.given:
        session.flags.set(KEY_FILE, os.path.join(STATE_DIR, backup.key_file))
    if session.args:
        return False
    session.args.append(os.path.join(STATE_DIR, backup.directory))
    check_backup_volume(session.args[0])
    return True


def directory_or_installed(session: Session) -> str:
    """Return the backup directory. Without one, continue as this host's member, with its backup."""
    member = None if session.args else find_member()
    if member and use_installed_backup(session, member):
        become_owner(member)
    return directory_of(session)


def as_owner_of_backup(directory: str) -> str:
    """Continue as this host's member if `directory` is its backup, and return the path to use.

    The running member could replace a subdirectory with a link while root changes files.
    """
    with suppress(CommandError):
        if (member := find_member()) and (backup := member.config.backup):
            path = os.path.join(STATE_DIR, backup.directory)
            if os.path.realpath(path) == os.path.realpath(directory):
                become_owner(member)
                return path
    return directory


def keys_of(session: Session) -> Keys | None:
    """Return the keys of `--key-file` or of this host's own backup, or None. Raises KeyRejected."""
    path = session.flags.string("key-file") or _installed_key_file(directory_of(session))
    return load_keys(path) if path else None


def _installed_key_file(directory: str) -> str:
    member = find_readable_member()
    backup = member.config.backup if member else None
    if backup and backup.key_file and is_member_path(directory, backup.directory):
        return os.path.join(STATE_DIR, backup.key_file)
    return ""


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
