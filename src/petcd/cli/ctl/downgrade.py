"""`etcdctl downgrade validate`, `enable` and `cancel`.

These commands downgrade a cluster of etcd 3.6 or later toward 3.5, whose data petcd can convert.
"""

from __future__ import annotations

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.client import methods
from petcd.wire.maintenance import DowngradeAction, DowngradeRequest, DowngradeResponse


def _target(session: Session) -> str:
    if not session.args or not session.args[0]:
        raise CommandError(BAD_ARGUMENTS, "TARGET_VERSION not provided")
    if len(session.args) > 1:
        raise CommandError(BAD_ARGUMENTS, "too many arguments")
    return session.args[0]


def _ask(session: Session, name: str, action: int, version: str) -> None:
    request = DowngradeRequest(action=action, version=version)
    answer = session.call(methods.DOWNGRADE, request, DowngradeResponse)
    done = f"Downgrade {name} success, cluster version {answer.version}"
    session.printer.downgraded(done, answer)


def run_validate(session: Session) -> None:
    _ask(session, "validate", DowngradeAction.VALIDATE, _target(session))


def run_enable(session: Session) -> None:
    _ask(session, "enable", DowngradeAction.ENABLE, _target(session))


def run_cancel(session: Session) -> None:
    _ask(session, "cancel", DowngradeAction.CANCEL, "")


VALIDATE = Command(
    "validate <TARGET_VERSION>",
    run_validate,
    """
Whether the cluster could go down to this version, one minor version below its own.""",
    (("% downgrade validate 3.5", "of a cluster of etcd 3.6"),),
)
ENABLE = Command(
    "enable <TARGET_VERSION>",
    run_enable,
    """
Makes the cluster ready for members of this version, one minor version below its own.  Then they
can be exchanged one after another.  petcd itself is at 3.5, and goes no further down.""",
    (
        ("% downgrade enable 3.5", "first, on a cluster of etcd 3.6"),
        ("% endpoint status --cluster -w json", "until all have the storageVersion 3.5.0"),
    ),
)
CANCEL = Command(
    "cancel",
    run_cancel,
    """
Ends what `downgrade enable` began.""",
    (("% downgrade cancel", "the members keep their version"),),
)
