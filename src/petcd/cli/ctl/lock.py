"""`etcdctl lock`: acquires a distributed lock, and optionally runs a command while holding it."""

import os
from contextlib import suppress

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.run_command import Failed, check_exit, start_command
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.waiting import Ownership, acquired, ignore_signals
from petcd.cli.ctl.watchdog import Watchdog
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import INT, Flag
from petcd.client.errors import ClientError
from petcd.client.identity import own_identity

DEFAULT_TTL_S = 60  # used if --ttl is zero or negative


def run(session: Session) -> None:
    if not session.args:
        raise CommandError(
            BAD_ARGUMENTS,
            "lock takes a lock name argument and an optional command to execute",
        )

    ttl_s = session.flags.integer("ttl")
    with acquired(
        session, own_identity(), ttl_s if ttl_s > 0 else DEFAULT_TTL_S, "mutex: session is expired"
    ) as ownership:
        if len(session.args) > 1:
            _run_command(session, ownership)
        else:
            _hold(session, ownership)


def _hold(session: Session, ownership: Ownership) -> None:
    found = ownership.waiter.read()
    if not found.kvs:
        raise CommandError(ERROR, "lock lost on init")
    found.kvs[0].value = b""  # Scripts expect the output of etcd's command, which stores no value.
    session.printer.get(found)
    session.console.flush()
    if not ownership.hold():
        raise CommandError(ERROR, "session expired")


def _run_command(session: Session, ownership: Ownership) -> None:
    """Run the user's command while holding the lock, and terminate it if the lock is lost.

    etcdctl ignores SIGINT and SIGTERM meanwhile, so that it does not release the lock before the
    command has exited.
    """
    ignore_signals()
    key = os.fsdecode(ownership.waiter.key)
    variables = {"ETCD_LOCK_KEY": key, "ETCD_LOCK_REV": str(ownership.waiter.revision)}
    watchdog = Watchdog(f"ETCD_LOCK_KEY={key}")
    try:
        process = start_command(session.args[1:], variables)
        watchdog.guard(process.pid)
        if not ownership.hold_during(process.wait):
            watchdog.trigger()
            process.kill()  # The watchdog may have been killed.
            raise CommandError(
                ERROR, "session expired: the lock is lost, so the command was terminated"
            )
        check_exit(process.wait())
    except Failed as failure:
        raise CommandError(failure.code, str(failure)) from None
    finally:
        watchdog.dismiss()
    # After a pause of this process, the other threads may not have noticed a loss yet.
    with suppress(ClientError):
        if not ownership.waiter.has_lease(session.timeout_s):
            raise CommandError(ERROR, "session expired")


LOCK = Command(
    "lock <name> [-- command [args]]",
    run,
    """
Acquires the lock <name>, waiting if another client holds it. Then prints the key that represents
the lock, and holds the lock until Ctrl-C or SIGTERM.

With a command, holds the lock while the command runs and exits with the command's exit code. The
command's environment contains ETCD_LOCK_KEY and ETCD_LOCK_REV. ETCD_LOCK_REV is a fencing token
that increases with each holder: a service that remembers the highest token can reject requests
from a client that has lost the lock without noticing.

If the holder crashes or is disconnected, the lock is released after --ttl seconds. If the lock is
lost in this way, its key is deleted or etcdctl is killed, the command and its child processes get
SIGTERM, and SIGKILL 2 seconds later. The exit code is then 1.

`etcdctl elect -l <name>` shows the holder's host name and process ID.""",
    (
        ("% lock backup", "hold the lock until Ctrl-C"),
        ("% lock backup -- make -C /srv backup", "hold the lock while a command runs"),
    ),
    (Flag("ttl", INT, 10, "TTL of the lock's lease, in seconds", guard=None),),
)
