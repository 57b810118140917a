"""`etcdctl auth enable`, `disable` and `status`."""

from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.client import methods
from petcd.client.errors import ROOT_ROLE_NOT_GRANTED, ClientError
from petcd.wire.auth import (
    AuthDisableRequest,
    AuthDisableResponse,
    AuthEnableRequest,
    AuthEnableResponse,
    AuthRoleAddRequest,
    AuthRoleAddResponse,
    AuthStatusRequest,
    AuthStatusResponse,
    AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse,
)

ROOT = "root"
"""The name of the user, and of the role, that has all permissions."""


def _reject_arguments(session: Session, name: str) -> None:
    if session.args:
        text = f"auth {name} command does not accept any arguments"
        raise CommandError(BAD_ARGUMENTS, text)


def run_enable(session: Session) -> None:
    _reject_arguments(session, "enable")
    try:
        _enable(session)
    except ClientError as error:
        if error.message != ROOT_ROLE_NOT_GRANTED:
            raise
        _grant_root(session)
        _enable(session)
    session.console.line("Authentication Enabled")


def _enable(session: Session) -> None:
    session.call(methods.AUTH_ENABLE, AuthEnableRequest(), AuthEnableResponse)


def _grant_root(session: Session) -> None:
    """Create the root role and grant it to the root user, who must already exist."""
    session.call(methods.ROLE_ADD, AuthRoleAddRequest(name=ROOT), AuthRoleAddResponse)
    grant = AuthUserGrantRoleRequest(user=ROOT, role=ROOT)
    session.call(methods.USER_GRANT_ROLE, grant, AuthUserGrantRoleResponse)


def run_disable(session: Session) -> None:
    _reject_arguments(session, "disable")
    session.call(methods.AUTH_DISABLE, AuthDisableRequest(), AuthDisableResponse)
    session.console.line("Authentication Disabled")


def run_status(session: Session) -> None:
    _reject_arguments(session, "status")
    response = session.call(
        methods.AUTH_STATUS, AuthStatusRequest(), AuthStatusResponse, repeatable=True
    )
    session.printer.auth_status(response)


ENABLE = Command(
    "enable",
    run_enable,
    """
After this command, requests must be authenticated, and a user's roles determine which keys the
user can read and write. The user root must already exist. It is granted the root role if
necessary.""",
    (
        ("% user add root", "create the root user"),
        ("% auth enable", "enable authentication"),
        ("% --user root user list", "pass --user with every later command"),
    ),
)
DISABLE = Command(
    "disable",
    run_disable,
    """
After this command, any client can read and write all keys. Users and roles are retained, and
apply again when authentication is re-enabled.""",
    (("% --user root auth disable", "disable authentication, which requires the root role"),),
)
STATUS = Command(
    "status",
    run_status,
    """
Prints whether authentication is enabled, and the auth revision, which increases with every
change to users or roles.""",
    (("% auth status", "check whether authentication is enabled"),),
)
