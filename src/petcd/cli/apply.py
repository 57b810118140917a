"""`petcd apply`: makes the hosts match the directory of `petcd init`."""

import os

from petcd.cli import init
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, Flag


def run(session: Session) -> None:
    """Show the steps, ask, and run them."""
    console, flags = session.console, session.flags
    if len(flags.args) > 1 or any(each.endswith((".deb", ".rpm")) for each in flags.args):
        raise UsageError(f"expected one directory and one --package, got {' '.join(flags.args)}")
    init.reject_empty(flags, "package", "ssh")
    from petcd.tools.apply import packages, rollout, ssh  # slow to import
    from petcd.tools.cluster_files.folder import FOLDER, Folder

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

    with init.reported_errors("a host finishes its current step; run petcd apply again"):
        options = rollout.Options(
            login=ssh.Login("", flags.string("ssh"), may_prompt=console.stdin.isatty()),
            report=report,
            confirm=None if flags.boolean("yes") else confirm,
            package=packages.Package(flags.string("package")) if "package" in flags.given else None,
            is_dry_run=flags.boolean("dry-run"),
            restarts=flags.boolean("restart"),
            is_new_cluster=flags.boolean("new-cluster"),
        )
        rollout.apply(Folder(os.path.abspath((flags.args or [FOLDER])[0]), init.now()), options)


APPLY = Command(
    "apply [directory]",
    run,
    """
Makes the hosts match the directory of `petcd init` (default: ./petcd-tls). The command reads each
host over ssh, as root or with passwordless sudo, shows the differences, and asks. It then changes
one host at a time, and checks that the cluster takes writes. If a host's new files fail, the host
gets its previous files back, and the command stops. Run it again to continue.

The command refuses an outdated copy of the directory, a second rollout, and steps that would cost
the quorum. It never creates an empty cluster in place of a lost one.""",
    (
        ("% apply --package ./petcd.deb", "install or upgrade the package, and the members"),
        ("% apply --dry-run", "show the differences"),
        ("% apply --ssh admin --yes", "log in as admin, and do not ask"),
    ),
    (
        Flag("dry-run", BOOL, False, "only show the differences", guard=None),
        Flag("yes", BOOL, False, "apply the changes without asking", "y", guard=None),
        Flag("package", STRING, "", ".deb or .rpm file to install on the hosts", guard=None),
        init.SSH,
        Flag("restart", BOOL, False, "also restart each member", guard=None),
        Flag("new-cluster", BOOL, False, "confirm that the cluster has never existed", guard=None),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)
