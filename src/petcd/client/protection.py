"""Checks the client's arguments that protect something: TLS, the credentials and the namespace.

A client never connects with less protection than its arguments ask for. A value that is malformed,
that has only whitespace, or that another argument would override is an error that names the
argument. An argument's documented default, such as `namespace=""`, means that it was omitted.

No message quotes a value, because a secret may have been passed in the wrong place.

The commands do not use these checks, because they must accept what etcdctl accepts.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from petcd.client.endpoint import Endpoint
from petcd.client.errors import invalid
from petcd.client.settings import Tls, endpoints_of, url_credentials

Password = str | Callable[[], str]


class Access(NamedTuple):
    """Where a client connects, and as whom. `user` is empty for an anonymous client."""

    endpoints: list[Endpoint]
    user: str
    password: Password


def checked_access(
    endpoints: str | Sequence[str], *, tls: Tls | None, user: str | None, password: Password | None
) -> Access:
    """Parse the endpoints, and choose the credentials. Raises InvalidArgument."""
    if tls is not None:
        _check_tls(tls)
    members = endpoints_of(endpoints, tls)
    if user is not None:
        check_text("user", user)
    if not (password is None or isinstance(password, str) or callable(password)):
        raise invalid(f"password must be a str or a function, not {type(password).__name__}")
    if not user:
        user, url_password = url_credentials(endpoints)
        password = password or url_password
    if password and not user:
        raise invalid("a password was given without a user; pass user= as well")
    if user and not password:
        raise invalid("a user was given without a password, and cannot log in; pass password=")
    _check_schemes(members, has_tls=tls is not None)
    return Access(members, user, password or "")


def check_text(name: str, value: object) -> None:
    """Raise InvalidArgument unless `value` is a `str` that is empty or has more than whitespace."""
    if not isinstance(value, str):
        raise invalid(f"{name} must be a str, not {type(value).__name__}")
    if value.isspace():
        raise invalid(f"{name} is blank; give it a value, or omit it")


def check_namespace(namespace: object) -> None:
    """Raise InvalidArgument for a namespace that is neither bytes nor a text."""
    if not isinstance(namespace, bytes | bytearray | memoryview):
        check_text("namespace", namespace)


def _check_tls(tls: object) -> None:
    if not isinstance(tls, Tls):
        raise invalid(f"tls must be a petcd.Tls or None, not {type(tls).__name__}; use petcd.Tls()")
    if tls.server_name is not None:  # Released versions treat None as omitted.
        check_text("tls: server_name", tls.server_name)
    for name, path in (("ca", tls.ca), ("cert", tls.cert), ("key", tls.key)):
        check_path(f"tls: {name}", path)
    if not isinstance(tls.verify, bool):
        raise invalid(f"tls: verify must be True or False, not {type(tls.verify).__name__}")
    if bool(tls.cert) != bool(tls.key):
        raise invalid("tls: cert and key must be given together")
    if tls.ca and not tls.verify:
        raise invalid("tls: verify=False would ignore ca; remove verify=False, or remove ca")


def check_path(name: str, path: str) -> None:
    """Raise InvalidArgument if the path of a PEM file is blank, or is the file's content."""
    check_text(name, path)
    if "-----BEGIN" in path:
        raise invalid(f"{name} must be the path of a PEM file, not its content")


def _check_schemes(members: Sequence[Endpoint], *, has_tls: bool) -> None:
    plain = [each for each in members if not each.tls]
    if has_tls and plain:
        raise invalid(
            f"tls was given, but endpoint {plain[0].text!r} is plaintext; "
            "use https:// or unixs://, or remove tls"
        )
    for each in plain if len(plain) < len(members) else ():
        if each.text == each.address:
            raise invalid(
                f"endpoint {each.text!r} would be plaintext although other endpoints use TLS; "
                "write https:// or http:// before it"
            )
