"""`etcdctl user add`, `delete`, `get`, `list`, `passwd`, `grant-role` and `revoke-role`."""

from petcd.base.go_text.strings import trim_space
from petcd.base.guards import LENIENT, LENIENT_SECRET
from petcd.base.placeholders import PLACEHOLDER, is_placeholder
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.password import BLANK_PASSWORD, ask_password, read_new_password
from petcd.cli.ctl.role import role_get
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.client import methods
from petcd.wire.auth import (
    AuthUserAddRequest,
    AuthUserAddResponse,
    AuthUserChangePasswordRequest,
    AuthUserChangePasswordResponse,
    AuthUserDeleteRequest,
    AuthUserDeleteResponse,
    AuthUserGetRequest,
    AuthUserGetResponse,
    AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse,
    AuthUserListRequest,
    AuthUserListResponse,
    AuthUserRevokeRoleRequest,
    AuthUserRevokeRoleResponse,
    UserAddOptions,
)

INTERACTIVE = Flag(
    "interactive",
    BOOL,
    True,
    "prompt for the password; if false, read one line from stdin",
    guard=None,
)


def _name(session: Session, command: str) -> str:
    if len(session.args) != 1:
        text = f"user {command} command requires user name as its argument"
        raise CommandError(BAD_ARGUMENTS, text)
    return session.args[0]


# -- users and their passwords ---------------------------------------------------------------------


def run_add(session: Session) -> None:
    name, password = _new_user(session)
    if not session.flags.boolean("no-password"):
        _check_password(session, password)
    request = AuthUserAddRequest(
        name=name,
        password=password,
        options=UserAddOptions(no_password=session.flags.boolean("no-password")),
    )
    response = session.call(methods.USER_ADD, request, AuthUserAddResponse)
    session.printer.access_changed(f"User {name} created", response)


def _new_user(session: Session) -> tuple[str, str]:
    """Return the new user's name and password.

    The argument is split as `name:password` only if neither `--new-user-password` nor
    `--no-password` is set.
    """
    text = _name(session, "add")
    given = session.flags.string("new-user-password")
    if session.flags.boolean("no-password"):
        return text, ""
    if given:
        return text, given
    name, colon, password = text.partition(":")
    if not colon:
        return name, _new_password(session, name)
    if not name:
        raise CommandError(BAD_ARGUMENTS, "empty user name is not allowed")
    return name, password


def _new_password(session: Session, name: str) -> str:
    if not session.flags.boolean("interactive"):
        return read_new_password(session.console, session.prepare)
    password = ask_password(session.console, f"Password of {name}: ")
    if not password:
        raise CommandError(BAD_ARGUMENTS, "empty password")
    again = f"Type password of {name} again for confirmation: "
    if ask_password(session.console, again) != password:
        raise CommandError(BAD_ARGUMENTS, "given passwords are different")
    return password


def _check_password(session: Session, password: str) -> None:
    if not trim_space(password):
        raise CommandError(BAD_ARGUMENTS, BLANK_PASSWORD)
    if is_placeholder(password):
        session.warn(f"the new password {PLACEHOLDER}")


def run_passwd(session: Session) -> None:
    name = _name(session, "passwd")
    request = AuthUserChangePasswordRequest(name=name, password=_new_password(session, name))
    _check_password(session, request.password)
    response = session.call(methods.USER_CHANGE_PASSWORD, request, AuthUserChangePasswordResponse)
    session.printer.access_changed("Password updated", response)


def run_delete(session: Session) -> None:
    name = _name(session, "delete")
    request = AuthUserDeleteRequest(name=name)
    response = session.call(methods.USER_DELETE, request, AuthUserDeleteResponse)
    session.printer.access_changed(f"User {name} deleted", response)


def run_get(session: Session) -> None:
    name = _name(session, "get")
    request = AuthUserGetRequest(name=name)
    response = session.call(methods.USER_GET, request, AuthUserGetResponse, repeatable=True)
    if not session.flags.boolean("detail"):
        session.printer.user_get(name, response)
        return
    session.console.line(f"User: {name}")
    for role in response.roles:
        session.console.line()
        session.printer.role_get(role, role_get(session, role))


def run_list(session: Session) -> None:
    if session.args:
        raise CommandError(BAD_ARGUMENTS, "user list command requires no arguments")
    response = session.call(
        methods.USER_LIST,
        AuthUserListRequest(),
        AuthUserListResponse,
        repeatable=True,
    )
    session.printer.user_list(response)


# -- their roles -----------------------------------------------------------------------------------


def _user_and_role(session: Session, command: str) -> tuple[str, str]:
    if len(session.args) != 2:
        text = f"user {command} requires user name and role name as its argument"
        raise CommandError(BAD_ARGUMENTS, text)
    return session.args[0], session.args[1]


def run_grant_role(session: Session) -> None:
    user, role = _user_and_role(session, "grant command")
    request = AuthUserGrantRoleRequest(user=user, role=role)
    response = session.call(methods.USER_GRANT_ROLE, request, AuthUserGrantRoleResponse)
    session.printer.access_changed(f"Role {role} is granted to user {user}", response)


def run_revoke_role(session: Session) -> None:
    user, role = _user_and_role(session, "revoke-role")
    request = AuthUserRevokeRoleRequest(name=user, role=role)
    response = session.call(methods.USER_REVOKE_ROLE, request, AuthUserRevokeRoleResponse)
    session.printer.access_changed(f"Role {role} is revoked from user {user}", response)


ADD = Command(
    "add <user name or user:password>",
    run_add,
    """
Prompts for the password unless one is given. A new user has no permissions until it is granted
a role with `user grant-role`.""",
    (
        ("% user add alice", "create a user, prompting twice for the password"),
        ("% user add alice --interactive=false < password.txt", "read the password from a file"),
        (
            "% user add alice --no-password",
            "create a user who authenticates only with a client certificate (CN=alice)",
        ),
    ),
    (
        INTERACTIVE,
        Flag(
            "new-user-password",
            STRING,
            "",
            "password of the new user; the argument is then a name only",
            guard=LENIENT_SECRET,
        ),
        Flag(
            "no-password",
            BOOL,
            False,
            "create a user who authenticates only with a client certificate",
            guard=LENIENT,
        ),
    ),
)
DELETE = Command(
    "delete <user name>", run_delete, "", (("% user delete alice", "delete the user alice"),)
)
GET = Command(
    "get <user name>",
    run_get,
    "",
    (
        ("% user get alice", "list the user's roles"),
        ("% user get alice --detail", "also show the permissions of each role"),
    ),
    (Flag("detail", BOOL, False, "also show the permissions of each role", guard=None),),
)
LIST = Command("list", run_list, "", (("% user list", "list the user names, one per line"),))
PASSWD = Command(
    "passwd <user name>",
    run_passwd,
    "",
    (
        ("% user passwd alice", "change a password, prompting twice for the new one"),
        ("% user passwd alice --interactive=false < password.txt", "read the password from a file"),
    ),
    (INTERACTIVE,),
)
GRANT_ROLE = Command(
    "grant-role <user name> <role name>",
    run_grant_role,
    "",
    (("% user grant-role alice reader", "give alice the permissions of the role reader"),),
)
REVOKE_ROLE = Command(
    "revoke-role <user name> <role name>",
    run_revoke_role,
    "",
    (
        (
            "% user revoke-role alice reader",
            "revoke one role; alice keeps the permissions of other roles",
        ),
    ),
)
