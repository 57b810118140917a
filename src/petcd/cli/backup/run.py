"""`petcd backup run`: backs up a petcd or etcd cluster continuously, through its client API.

This module handles flags, signals and the lock on the directory. `backup_agent.loop` does the work.
"""

import os
import re
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Final

from petcd.base.file_systems import lock_if_supported
from petcd.base.go_text.units import SECOND
from petcd.cli.backup.arguments import (
    KEY_FILE,
    SCRATCH_DIR,
    directory_of,
    keys_of,
    period_s,
    reported_errors,
    scratch_of,
)
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import DURATION, STRING, Flag, FlagSet
from petcd.client.errors import ClientError, PermissionDenied
from petcd.storage.backup.hook import Hook, parse_command
from petcd.storage.backup.housekeeping import Housekeeper
from petcd.storage.backup.space import (
    AUTO_RETENTION_COUNT,
    AUTO_RETENTION_S,
    LIMIT_BYTES_MIN,
    Guarantee,
)
from petcd.storage.backup.unencrypted import is_unencrypted_backup
from petcd.tools.backup_agent.loop import BackupLoop, Log, Settings
from petcd.tools.backup_agent.source import Source

CALLER: Final = "backup/run.py"
LOCK_FILE: Final = ".run.lock"
HOOK_DRAIN_S: Final = 30.0
"""After a request to stop, the command waits this long for the hook to handle the last files."""
_MINUTE: Final = 60 * SECOND


def run(session: Session) -> None:
    directory, flags = directory_of(session), session.flags
    hook_command = _check_flags(flags)
    write_line = session.log()

    retention_s, count = _retention(flags)
    limit_bytes = _number_or_auto(flags, "max-bytes", LIMIT_BYTES_MIN)

    def log(level: str, message: str, **fields: str | int) -> None:
        write_line(level, CALLER, message, fields)

    with reported_errors(), ExitStack() as stack:
        keys = keys_of(session)
        if keys is None:
            _check_no_key_was_meant(session, directory)
        source = Source(session.channel, session.timeout_s)
        stack.enter_context(_locked(directory))
        stop = stack.enter_context(_stop_on_signal())
        finished = stack.enter_context(_hook(hook_command, flags.seconds("hook-timeout"), log))
        housekeeper = Housekeeper(
            retention_s=AUTO_RETENTION_S if retention_s is None else retention_s,
            retention_count=count or AUTO_RETENTION_COUNT,
            finished=finished,
            report=lambda message: log("error", message),
            guarantee=Guarantee(retention_s is not None, count or 1),
            limit_bytes=limit_bytes or 0,
            warn=partial(log, "warn"),
        )
        housekeeper.start()
        stack.callback(housekeeper.close)
        settings = Settings(
            directory=directory,
            # The disk of an encrypted backup must not receive the unencrypted download.
            scratch=scratch_of(session) or (None if keys else directory),
            keys=keys,
            snapshot_interval_s=period_s(flags, "snapshot-interval"),
            hash_interval_s=flags.seconds("hash-interval"),
            finished=finished,
        )
        try:
            BackupLoop(source, settings, housekeeper, log=log, stop=stop).run()
        except ClientError as error:  # Some client errors are also instances of OSError.
            hint = "; use a user with the root role" if isinstance(error, PermissionDenied) else ""
            where = ",".join(session.endpoint_texts)
            raise CommandError(ERROR, f"cannot back up {where}: {error.explain()}{hint}") from None


def _check_no_key_was_meant(session: Session, directory: str) -> None:
    """Raise UsageError instead of beginning an unencrypted backup by mistake."""
    flags, variable = session.flags, "ETCD_BACKUP_KEY_FILE"
    if session.env.get(variable):
        flags.note_mistake(KEY_FILE, f"only a member reads {variable}; use --key-file")
        session.report_mistakes()
    if any(flag is KEY_FILE for flag, _ in flags.mistakes) and not is_unencrypted_backup(directory):
        raise UsageError("--key-file names no key file, so the backup would not be encrypted")


def _retention(flags: FlagSet) -> tuple[float | None, int | None]:
    """Return the retention's period and count, each None for `auto`. Raises UsageError."""
    retention_s = None if flags.string("retention") == "auto" else period_s(flags, "retention")
    return retention_s, _number_or_auto(flags, "retention-count", 1)


def _number_or_auto(flags: FlagSet, name: str, least: int) -> int | None:
    """Return the value of a flag, or None for `auto`. Raises UsageError."""
    if (text := flags.string(name)) == "auto":
        return None
    if not re.fullmatch("0*[0-9]{1,18}", text) or int(text) < least:
        raise UsageError(f"--{name} must be a number of at least {least}, or auto")
    return int(text)


def _check_flags(flags: FlagSet) -> tuple[str, ...]:
    """Validate the flags, and return the words of `--hook`. Raises UsageError."""
    for name in ("hash-interval", "hook-timeout"):
        if flags.integer(name) <= 0:
            raise UsageError(f"--{name} must be greater than 0")
    if not period_s(flags, "snapshot-interval"):
        raise UsageError("--snapshot-interval must be greater than 0")
    try:
        return parse_command(flags.string("hook")) if flags.string("hook") else ()
    except ValueError as error:
        raise UsageError(f"invalid --hook: {error}") from None


@contextmanager
def _locked(directory: str) -> Iterator[None]:
    """Create `directory` if necessary, and keep other `backup run` processes out of it."""
    os.makedirs(directory, 0o700, exist_ok=True)
    fd = os.open(os.path.join(directory, LOCK_FILE), os.O_RDWR | os.O_CREAT, 0o600)
    try:
        try:
            lock_if_supported(fd)
        except BlockingIOError:
            text = f"another `petcd backup run` is writing to {directory}"
            raise CommandError(ERROR, f"{text}; stop it, or use another directory") from None
        yield
    finally:
        os.close(fd)


@contextmanager
def _stop_on_signal() -> Iterator[threading.Event]:
    """Yield an event that SIGTERM or SIGINT sets. A second signal interrupts the command."""
    stop = threading.Event()

    def handle(*_: object) -> None:
        for number in before:
            signal.signal(number, signal.default_int_handler)
        # The interrupted code may hold the event's lock, so another thread must set the event.
        threading.Thread(target=stop.set).start()

    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    for number in before:
        signal.signal(number, handle)
    try:
        yield stop
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def _hook(command: tuple[str, ...], timeout_s: float, log: Log) -> Iterator[Callable[[str], None]]:
    """Yield a function that passes a finished file to the hook command, if there is one."""
    if not command:
        yield lambda path: None
        return
    hook = Hook(command, timeout_s=timeout_s, report=lambda message: log("error", message))
    try:
        yield hook.submit
    finally:
        hook.close(HOOK_DRAIN_S)


RUN = Command(
    "run <directory>",
    run,
    """
Backs up the petcd or etcd cluster at --endpoints to <directory> until SIGTERM or Ctrl-C: periodic
snapshots, and every change of a key in between. If authentication is enabled, the user needs the
root role. A restarted command continues where it stopped.

Between snapshots, the client API does not report:

  - changes of members
  - leases without keys, and lease revocations (the deletes of their keys are recorded)
  - v2 directories and v2 TTLs on petcd (v2 files are recorded as keys)

etcd's v2 data is never backed up. If the cluster compacts changes before this command has read
them, the command logs the gap and takes a snapshot. A petcd member with --backup-dir has none of
these limits.

The retention `auto` keeps 72 hours and 2 snapshots, but removes the oldest files at --max-bytes.
With any other --retention, that limit pauses the backup.""",
    (
        ("% backup run --endpoints 10.0.0.1:2379,10.0.0.2:2379 /backup", "back up a cluster"),
        ("% backup run --key-file backup.key --retention 7d /backup", "encrypt; keep a week"),
    ),
    (
        Flag("snapshot-interval", STRING, "12h", "time between full snapshots", guard=None),
        Flag(
            "hash-interval",
            DURATION,
            10 * _MINUTE,
            "time between hashes for `backup verify`",
            guard=None,
        ),
        Flag("retention", STRING, "auto", "keep every state of this period restorable", guard=None),
        Flag(
            "retention-count",
            STRING,
            "auto",
            "keep at least this many snapshots, however old",
            guard=None,
        ),
        Flag(
            "max-bytes",
            STRING,
            "auto",
            "size limit; auto is 80% of the disk space that other programs leave",
            guard=None,
        ),
        Flag("hook", STRING, "", "command to run with the path of each finished file", guard=None),
        Flag("hook-timeout", DURATION, 5 * _MINUTE, "time limit for one run of --hook", guard=None),
        KEY_FILE,
        SCRATCH_DIR,
    ),
)
