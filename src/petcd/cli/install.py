"""`petcd install DIR`: installs or updates a member of `petcd init` as a systemd service."""

import os

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, Flag
from petcd.cli.render import installed_etcd

_SYSTEMD = "/run/systemd/system"


def run(session: Session) -> None:
    """Install the member, and wait until it runs."""
    if len(session.args) != 1 or not session.args[0]:
        raise UsageError("expected one argument, a copy of members/NAME from petcd init")
    from petcd.tools.cluster_files import installation, service  # slow to import

    def report(line: str) -> None:
        session.console.line(line)
        session.console.flush()

    if os.geteuid():
        raise CommandError(ERROR, "only root can install a member; run this command with sudo")
    if not os.path.isdir(_SYSTEMD):
        text = "this host does not run systemd; start the member with `etcd --config-file`"
        raise CommandError(ERROR, text)
    try:
        with service.exclusive():
            plan = installation.plan(os.path.abspath(session.args[0]))
            is_new = session.flags.boolean("new-cluster")
            service.install(plan, installed_etcd(), report, is_new_cluster=is_new)
    except ValueError as error:
        raise CommandError(ERROR, str(error)) from None
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise CommandError(ERROR, f"{where}{(error.strerror or str(error)).lower()}") from None


INSTALL = Command(
    "install <directory>",
    run,
    """
Installs a member on this host, from a copy of its members/NAME directory of `petcd init`. The
command creates the etcd user and the directories, writes the files below /etc/etcd, enables
etcd.service, and waits until the member runs. It must run as root.

Run the command again to apply renewed certificates or changed settings. It restarts the member only
for a changed setting, and only if the other members keep their quorum. It keeps your edits of the
host's files, and refuses a host that has the data of another member or cluster.

An installed member never creates a cluster by itself: without data, it waits for a cluster to join.
--new-cluster creates the cluster, if all other members are waiting and there is no backup.""",
    (
        ("% install ./m1", "install or update the member m1"),
        ("% install ./m3 --new-cluster", "install the last member, and create the cluster"),
    ),
    (Flag("new-cluster", BOOL, False, "create a new, empty cluster", guard=None),),
)
