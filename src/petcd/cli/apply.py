"""`petcd apply`: makes the hosts match the directory of `petcd init`."""

import os

from petcd.cli import init
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, STRINGS, Flag, FlagSet
lazy from petcd.tools.apply import disaster, packages, rollout, ssh
lazy from petcd.tools.cluster_files.folder import FOLDER, Folder


def run(session: Session) -> None:
    """Show the steps, ask, and run them."""
    console, flags = session.console, session.flags
    _check_arguments(flags)
    init.reject_empty(flags, "package", "ssh", "backup-dir", "timeline", "discard-writes")
    _check_recovery_flags(flags)

    def report(line: str) -> None:
        console.line(line)
        console.flush()

    def confirm() -> None:
        if not console.stdin.isatty():
            text = "nothing was changed: there is no terminal to ask for confirmation"
            raise CommandError(ERROR, f"{text}; pass --yes to apply these changes")
        console.write_error(b"Apply these changes? [y/N] ")
        if console.stdin.readline().strip().lower() not in (b"y", b"yes"):
            raise CommandError(ERROR, "these changes were not applied")

    may_prompt = ssh.can_prompt(has_terminal=console.stdin.isatty())
    with init.reported_errors("a host finishes its current step; run the same command again"):
        options = rollout.Options(
            login=ssh.Login("", flags.string("ssh"), may_prompt),
            report=report,
            confirm=None if flags.boolean("yes") else confirm,
            package=packages.Package(flags.string("package")) if "package" in flags.given else None,
            is_dry_run=flags.boolean("dry-run"),
            restarts=flags.boolean("restart"),
            is_new_cluster=flags.boolean("new-cluster"),
            discards_edits=flags.boolean("discard-edits"),
            given_up=tuple(flags.strings("discard-writes")),
        )
        folder = Folder(os.path.abspath((flags.args or [FOLDER])[0]), init.now())
        if flags.boolean("recover"):
            selection = disaster.Selection(
                backup_dir=flags.string("backup-dir"),
                timeline=flags.string("timeline"),
                ignores_backups=flags.boolean("ignore-backup"),
            )
            disaster.recover(folder, options, selection)
        else:
            rollout.apply(folder, options)


def _check_arguments(flags: FlagSet) -> None:
    files = [word for word in flags.args if word.endswith((".deb", ".rpm"))]
    if files and "package" in flags.given:
        matches = ", ".join([flags.string("package"), *files])
        raise UsageError(f"--package takes one file, but got {matches}; name the one to install")
    if files:
        raise UsageError(f"{files[0]} is not a directory; pass a package with --package")
    if len(flags.args) > 1:
        raise UsageError(f"expected one directory, got {' '.join(flags.args)}")


def _check_recovery_flags(flags: FlagSet) -> None:
    if not flags.boolean("recover"):
        for name in sorted(flags.given & {"backup-dir", "timeline", "ignore-backup"}):
            raise UsageError(f"--{name} requires --recover")
        return
    for name in sorted(flags.given & {"new-cluster", "restart"}):
        raise UsageError(f"--{name} cannot be combined with --recover")
    if "backup-dir" in flags.given and flags.boolean("ignore-backup"):
        raise UsageError("pass either --backup-dir or --ignore-backup, not both")
    if "backup-dir" in flags.given and not os.path.isabs(flags.string("backup-dir")):
        raise UsageError("--backup-dir must be an absolute path on one of the hosts")


APPLY = Command(
    "apply [directory]",
    run,
    """
Makes the hosts match the directory of `petcd init` (default: ./petcd-tls). The command reads each
host over ssh, as root or with passwordless sudo, shows the differences, and asks. It then changes
one host at a time, and checks that the cluster accepts writes. If a member fails, the command
rolls back that host's files or package, and stops. Run it again to continue.

Before the first change, the command checks all hosts: other software, ports, names, links, clocks,
disk space and settings. It refuses an outdated copy of the directory, a second rollout, and steps
that would cost the quorum. It never creates an empty cluster in place of a lost one. It exits with
code 1 if a setting was edited on a host, or if the hosts have different versions of petcd.

A host's data is set aside only if the cluster has all of its writes. Otherwise the command stops,
and shows how to compare and load them. To continue, name the host with --discard-writes.

--recover is for a cluster that has permanently lost its quorum, or all of its hosts. The command
compares the members' data and the backups, shows what can be lost, and asks. It then makes a new
cluster from the most recent copy, and deletes no data. First describe any new hosts, with
`petcd init --retire NAMES --lost --member NAME=HOST`.""",
    (
        ("% apply --package ./petcd.deb", "install or upgrade the package, and the members"),
        ("% apply --dry-run", "show the differences"),
        ("% apply --ssh admin --yes", "log in as admin, and do not ask"),
        ("% apply --recover --package ./petcd.deb", "recover the cluster after a disaster"),
    ),
    (
        Flag("dry-run", BOOL, False, "only show the differences", guard=None),
        Flag("yes", BOOL, False, "apply the changes without asking", "y", guard=None),
        Flag("package", STRING, "", ".deb or .rpm file to install on the hosts", guard=None),
        init.SSH,
        Flag("restart", BOOL, False, "also restart each member", guard=None),
        Flag("new-cluster", BOOL, False, "confirm that the cluster has never existed", guard=None),
        Flag("discard-edits", BOOL, False, "undo settings that were edited on a host", guard=None),
        Flag(
            "discard-writes",
            STRINGS,
            [],
            "hosts whose data may be set aside although the cluster lacks its writes",
            guard=None,
        ),
        Flag("recover", BOOL, False, "make a new cluster from the most recent copy", guard=None),
        Flag(
            "backup-dir", STRING, "", "with --recover: a copy of the backup on a host", guard=None
        ),
        Flag(
            "timeline", STRING, "", "with --recover: the timeline, if several qualify", guard=None
        ),
        Flag("ignore-backup", BOOL, False, "with --recover: use only members' data", guard=None),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)
