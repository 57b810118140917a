"""`user add`, `get`, `list`, `remove`, `grant`, `revoke`, `passwd`."""

from petcd.base.go_text.strings import trim_space
from petcd.base.placeholders import PLACEHOLDER, is_placeholder
from petcd.base.terminal_text import escaped
from petcd.cli.ctl.password import BLANK_PASSWORD
from petcd.cli.ctl2.exits import CommandFailed
from petcd.cli.ctl2.session import Session, plain_errors
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import STRINGS, Flag

ROLES = Flag("roles", STRINGS, [], "role to grant or revoke; can be repeated", guard=None)


def _check_password(session: Session, password: str) -> None:
    if not trim_space(password):
        raise CommandFailed(BLANK_PASSWORD)
    if is_placeholder(password):
        session.console.error_line(f"Warning: the new password {PLACEHOLDER}")


def run_add(session: Session) -> None:
    text = _name(session)
    auth = session.auth()
    name, password = session.name_and_password(text, is_new=True)
    _check_password(session, password)
    with plain_errors():
        auth.add_user(name, password)
    session.console.line(f"User {name} created")


def run_get(session: Session) -> None:
    name = _name(session)
    with plain_errors():
        roles = session.auth().roles_of(name)
    session.console.line(f"User: {name}")
    # etcd's etcdctl prints one extra space per role before the list of roles. Match that output.
    session.console.line(f"Roles: {' ' * len(roles)}{escaped(' '.join(roles))}")


def run_list(session: Session) -> None:
    session.check_no_arguments()
    with plain_errors():
        for name in session.auth().users():
            session.console.line(escaped(name))


def run_remove(session: Session) -> None:
    name = _name(session)
    with plain_errors():
        session.auth().remove_user(name)
    session.console.line(f"User {name} removed")


def run_grant(session: Session) -> None:
    roles, name = _roles(session), _name(session)
    with plain_errors():
        session.auth().grant_roles(name, roles)
    session.console.line(f"User {name} updated")


def run_revoke(session: Session) -> None:
    roles, name = _roles(session), _name(session)
    with plain_errors():
        session.auth().revoke_roles(name, roles)
    session.console.line(f"User {name} updated")


def run_passwd(session: Session) -> None:
    name = _name(session)
    auth = session.auth()
    _, password = session.name_and_password(name, is_new=True)
    _check_password(session, password)
    with plain_errors():
        auth.change_password(name, password)
    session.console.line("Password updated")


def _name(session: Session) -> str:
    if len(session.args) != 1:
        raise CommandFailed("Please provide a username")
    return session.args[0]


def _roles(session: Session) -> list[str]:
    roles = session.flags.strings("roles")
    if not roles:
        raise CommandFailed("No roles specified; please use `--roles`")
    return roles


ADD = Command("<user>[:<password>]", run_add)
GET = Command("<user>", run_get)
LIST = Command(" ", run_list)
REMOVE = Command("<user>", run_remove)
GRANT = Command("<user>", run_grant, flags=(ROLES,))
REVOKE = Command("<user>", run_revoke, flags=(ROLES,))
PASSWD = Command("<user>", run_passwd)
