"""`etcdctl auth enable`, `disable` and `status`."""

from __future__ import annotations

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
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


def _refuse_arguments(session: Session, name: str) -> None:
    if session.args:
        text = f"auth {name} command does not accept any arguments"
        raise CommandError(BAD_ARGUMENTS, text)


def run_enable(session: Session) -> None:
    _refuse_arguments(session, "enable")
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
    _refuse_arguments(session, "disable")
    session.call(methods.AUTH_DISABLE, AuthDisableRequest(), AuthDisableResponse)
    session.console.line("Authentication Disabled")


def run_status(session: Session) -> None:
    _refuse_arguments(session, "status")
    answer = session.call(
        methods.AUTH_STATUS, AuthStatusRequest(), AuthStatusResponse, repeatable=True
    )
    session.printer.auth_status(answer)


ENABLE = Command(
    "enable",
    run_enable,
    """
From now on every call needs a user, and the user's roles say which keys it may read and write.
The user root must be there; it gets the role root if it does not have it.""",
    (
        ("% user add root", "first the user that may do everything"),
        ("% auth enable", "then turn authentication on"),
        ("% --user root user list", "and log in from then on"),
    ),
)
DISABLE = Command(
    "disable",
    run_disable,
    """
Everybody may read and write everything again.  Users and roles stay for the next time.""",
    (("% --user root auth disable", "only a user with the role root may do it"),),
)
STATUS = Command(
    "status",
    run_status,
    """
Shows whether authentication is on, and the revision of users and roles, which every change of them
raises.""",
    (("% auth status", "on or off"),),
)
