"""`etcdctl downgrade validate`, `enable` and `cancel`.

These commands downgrade a cluster of version 3.6 or later by one minor version at a time.
"""

from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.client import methods
from petcd.wire.maintenance import DowngradeAction, DowngradeRequest, DowngradeResponse


def _target(session: Session) -> str:
    if not session.args or not session.args[0]:
        raise CommandError(BAD_ARGUMENTS, "TARGET_VERSION not provided")
    if len(session.args) > 1:
        raise CommandError(BAD_ARGUMENTS, "too many arguments")
    return session.args[0]


def _send(session: Session, name: str, action: int, version: str) -> None:
    request = DowngradeRequest(action=action, version=version)
    response = session.call(methods.DOWNGRADE, request, DowngradeResponse)
    done = f"Downgrade {name} success, cluster version {response.version}"
    session.printer.downgraded(done, response)


def run_validate(session: Session) -> None:
    _send(session, "validate", DowngradeAction.VALIDATE, _target(session))


def run_enable(session: Session) -> None:
    _send(session, "enable", DowngradeAction.ENABLE, _target(session))


def run_cancel(session: Session) -> None:
    _send(session, "cancel", DowngradeAction.CANCEL, "")


VALIDATE = Command(
    "validate <TARGET_VERSION>",
    run_validate,
    """
Checks whether the cluster can be downgraded to <TARGET_VERSION>, which must be one minor
version below the cluster version. Changes nothing.""",
    (("% downgrade validate 3.5", "check whether an etcd 3.6 cluster can be downgraded to 3.5"),),
)
ENABLE = Command(
    "enable <TARGET_VERSION>",
    run_enable,
    """
Prepares the cluster to run members of <TARGET_VERSION>, which must be one minor version below
the cluster version. You can then restart the etcd members on the older version, one at a time.
petcd members follow the cluster version without a restart. The lowest target is 3.5.""",
    (
        ("% downgrade enable 3.5", "start downgrading an etcd 3.6 cluster"),
        (
            "% endpoint status --cluster -w json",
            "repeat until every member reports storageVersion 3.5.0",
        ),
    ),
)
CANCEL = Command(
    "cancel",
    run_cancel,
    """
Cancels a downgrade that was started with `downgrade enable`.""",
    (("% downgrade cancel", "cancel the downgrade and keep the current version"),),
)
