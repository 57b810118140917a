"""`petcd init`: generates the certificates and configuration files of a cluster.

This module validates the flags. The module `init_actions` does the work that the flags request, and
is imported only when needed.
"""

import contextlib
import datetime
from collections.abc import Iterator

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, INT, STRING, STRING_ARRAY, STRINGS, Flag, FlagSet
from petcd.tools import ToolError
from petcd.tools.cluster_files.application_users import GRANT_FLAGS
lazy from petcd.cli.init_actions import act

DAYS_MAX = 3650
SSH = Flag("ssh", STRING, "", "user to log in as (default: from ssh's configuration)", guard=None)
SSH_ADDRESS = Flag(
    "ssh",
    STRING_ARRAY,
    [],
    "SSH address of a member, as NAME=DESTINATION; or USER for --rebuild",
    guard=None,
)
REBUILD = Flag("rebuild", STRING, "", "restore the directory from this member's host", guard=None)

FLAGS = (
    Flag(
        "member",
        STRINGS,
        [],
        "member to add, as NAME=HOST[:PORT][,HOST...] (repeatable)",
        guard=None,
    ),
    Flag(
        "client",
        STRINGS,
        [],
        "comma-separated names of clients to issue certificates for",
        guard=None,
    ),
    Flag(
        "grant",
        STRINGS,
        [],
        "comma-separated key prefixes that the --client may read and write",
        guard=None,
    ),
    Flag(
        "grant-read",
        STRINGS,
        [],
        "comma-separated key prefixes that the --client may only read",
        guard=None,
    ),
    Flag(
        "backup-dir",
        STRING,
        "",
        "members' backup directory; selects the production setup",
        guard=None,
    ),
    Flag(
        "set",
        STRING_ARRAY,
        [],
        "etcd flag for all members, as NAME=VALUE; NAME= removes it",
        guard=None,
    ),
    Flag("retire", STRINGS, [], "comma-separated members to take out of the cluster", guard=None),
    Flag("lost", BOOL, False, "with --retire: the hosts are destroyed or stolen", guard=None),
    Flag("forget", STRINGS, [], "retired members whose hosts will never return", guard=None),
    Flag("days", INT, 365, "certificate lifetime in days; renewals keep it", guard=None),
    Flag(
        "config-dir",
        STRING,
        "",
        "directory of members' files (remote default: /etc/etcd)",
        guard=None,
    ),
    Flag(
        "data-dir",
        STRING,
        "",
        "directory for members' data (remote default: /var/lib/etcd)",
        guard=None,
    ),
)
ACTIONS = (
    Flag(
        "list",
        BOOL,
        False,
        "list the certificates with their subjects and expiry dates",
        guard=None,
    ),
    Flag(
        "renew",
        BOOL,
        False,
        "renew certificates with less than a third of their lifetime left",
        guard=None,
    ),
    Flag(
        "all",
        BOOL,
        False,
        "with --renew, renew every certificate regardless of its expiry date",
        guard=None,
    ),
    Flag(
        "new-ca",
        BOOL,
        False,
        "CA rotation step 1: sign with new CAs, and trust old and new CAs",
        guard=None,
    ),
    Flag("end-old-ca", BOOL, False, "CA rotation step 2: stop trusting the old CAs", guard=None),
    Flag("new-backup-key", BOOL, False, "encrypt new backup files with a new key", guard=None),
    Flag("history", BOOL, False, "list the versions of the description", guard=None),
    Flag("commands", BOOL, False, "print commands that install each member by hand", guard=None),
)


def run(session: Session) -> None:
    """Carry out the action that the flags select, and print the next steps."""
    action = selected_action(session.flags)

    def warn(text: str) -> None:
        session.console.error_line(f"Warning: {text}")

    with reported_errors("no file is partially written, so you can run the command again"):
        text = act(action, session.flags, now(), warn)
        session.console.line(text.removesuffix("\n"))


@contextlib.contextmanager
def reported_errors(after_interrupt: str) -> Iterator[None]:
    """Turn the failures of `petcd init` and `petcd apply` into a message and an exit code."""
    try:
        yield
    except (ValueError, ToolError) as error:
        raise CommandError(ERROR, str(error)) from None
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise CommandError(ERROR, f"{where}{(error.strerror or str(error)).lower()}") from None
    except KeyboardInterrupt:
        raise CommandError(130, f"interrupted; {after_interrupt}") from None


def reject_empty(flags: FlagSet, *names: str) -> None:
    """Raise UsageError for an empty value, which usually comes from an unset shell variable."""
    for name in names:
        value = flags.get(name)
        items = value if isinstance(value, list) else [value]
        if name in flags.given and not (items and all(items)):
            raise UsageError(f"--{name} is empty")


def now() -> datetime.datetime:
    """Return the current time, which determines when certificates expire and need renewal."""
    return datetime.datetime.now(datetime.UTC)


def selected_action(flags: FlagSet) -> str:
    """Return the name of the action flag that is set, such as "renew". Raises UsageError.

    Returns "" if no action flag is set. The command then creates the directory, or adds members and
    clients to an existing directory.
    """
    selected = [flag.name for flag in ACTIONS if flag.name != "all" and flags.boolean(flag.name)]
    if "rebuild" in flags.given:
        selected.append("rebuild")
    if len(selected) > 1:
        raise UsageError(f"--{selected[0]} cannot be combined with --{selected[1]}")
    if len(flags.args) > 1:
        raise UsageError(f"expected one directory, got {' '.join(flags.args)}")
    if not 0 < flags.integer("days") <= DAYS_MAX:
        raise UsageError(f"--days must be from 1 to {DAYS_MAX}")
    action = selected[0] if selected else ""
    reject_empty(flags, "backup-dir", "retire", "forget", "rebuild", "ssh")
    _check_combination(action, flags)
    if flags.given & GRANT_FLAGS.keys():
        _check_grant(flags)
    return action


def _check_combination(action: str, flags: FlagSet) -> None:
    if flags.boolean("all") and action != "renew":
        raise UsageError("--all requires --renew")
    if "lost" in flags.given and "retire" not in flags.given:
        raise UsageError("--lost requires --retire")
    changes = {flag.name for flag in (*FLAGS, SSH_ADDRESS)} - {"days"}
    if action == "rebuild":
        changes.remove("ssh")
    elif not all("=" in text for text in flags.strings("ssh")):
        raise UsageError("expected --ssh NAME=DESTINATION; pass --ssh USER to petcd apply")
    if action and (conflicting := sorted(flags.given & changes)):
        raise UsageError(f"--{conflicting[0]} cannot be combined with --{action}")
    if "forget" in flags.given and (others := sorted(flags.given - {"forget"})):
        raise UsageError(f"--{others[0]} cannot be combined with --forget")
    others = sorted(flags.given - {"retire", "member", "lost", "ssh"})
    if "member" in flags.given and "backup-dir" in others:
        others.remove("backup-dir")
    if "retire" in flags.given and others:
        raise UsageError(f"--{others[0]} cannot be combined with --retire")


def _check_grant(flags: FlagSet) -> None:
    given = sorted(flags.given & GRANT_FLAGS.keys())
    if others := sorted(flags.given - {*given, "client", "days"}):
        raise UsageError(f"--{others[0]} cannot be combined with --{given[0]}")
    if len(flags.strings("client")) != 1 or "root" in flags.strings("client"):
        raise UsageError(f"--{given[0]} requires one --client other than root")
    for name in given:
        for prefix in flags.strings(name) or [""]:
            if not prefix:
                raise UsageError(f"--{name} is empty; pass key prefixes, such as /app/,/shared/")
            if prefix != prefix.strip():
                raise UsageError(f"--{name} has a space around {prefix!r}; remove it")
    if both := set(flags.strings("grant")) & set(flags.strings("grant-read")):
        raise UsageError(f"{min(both)} is in both --grant and --grant-read")


INIT = Command(
    "init [directory]",
    run,
    """
Describes a cluster in the directory (default: ./petcd-tls): one CA for client connections, one CA
for peer connections, certificates, and a configuration file for each member. Each run prints the
next command.

With --backup-dir, the cluster gets the production setup: authentication, an encrypted continuous
backup, and members that replace themselves after a disk loss. `petcd apply` installs those
members. Without --backup-dir, the cluster has only TLS; you can pass the flag later.

A member advertises the first host in its --member value. Its certificates cover all listed hosts.
Your own edits of a member's etcd.yaml are kept. A new member gets the settings that all members
have, with the majority's values; --backup-dir gives it another backup directory.""",
    (
        ("% init", "one member on this machine, and a client certificate for the user root"),
        (
            "% init --member m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3 --backup-dir /mnt/backup/etcd",
            "a three-member cluster for production",
        ),
        ("% init --client alice", "add a client certificate to an existing directory"),
        ("% init --client app --grant /app/", "add an application that reads and writes /app/"),
        ("% init --client web --grant-read /app/,/shared/", "add one that only reads two prefixes"),
        ("% init --member m4=10.0.0.4", "add a member that will join the running cluster"),
        ("% init --retire m3 --member m4=10.0.0.4", "replace a host"),
        ("% init --retire m2,m3 --lost --member m4=10.0.0.4,m5=10.0.0.5", "replace lost hosts"),
        ("% init --member m3=10.0.0.13", "give a member another address"),
        ("% init --forget m2,m3", "stop contacting the hosts of retired members"),
        ("% init --ssh m1=admin@etcd1", "reach a member's host by another SSH address"),
        ("% init --rebuild 10.0.0.1", "restore a lost or outdated directory from the hosts"),
        ("% init --set backup-retention=7d", "change a setting of all members"),
        ("% init --renew", "renew certificates; running members reload them without a restart"),
    ),
    (*FLAGS, *ACTIONS, REBUILD, SSH_ADDRESS),
    flag_error_code=UsageError.EXIT_CODE,
)
