"""Connects a `petcd` command without connection settings to the member installed on this host.

Two rules keep this default safe:

* It applies only if nothing suggests another cluster. An endpoint, a discovery domain, a CA or an
  unknown `ETCDCTL_` variable, which may be a misspelled endpoint, turns it off, even if blank. So
  the host's root certificate never goes to an endpoint that the user chose.
* A user who names an identity gets the endpoints and the CA, but not the root certificate. So a
  missing password cannot turn that user into root.
"""

import os
import shlex

from petcd.base.saved_text import decode
from petcd.cli.ctl.environment import PREFIX, variable_of
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
lazy from petcd.cli.installed_member import find_readable_member

DIRECTORY = "/etc/etcd"
_IDENTITY = frozenset(map(variable_of, ("cert", "key", "user", "password", "auth-jwt-token")))
_UNRELATED = frozenset(
    variable_of(name)
    for name in (
        *("api", "debug", "write-out", "hex", "dial-timeout", "command-timeout"),
        *("keepalive-time", "keepalive-timeout", "max-request-bytes", "max-recv-bytes"),
    )
)
_DEFAULT_URLS = frozenset(
    f"http://{host}:2379" for host in ("127.0.0.1", "localhost", "0.0.0.0", "[::]")
)


def use_installed_member(session: Session) -> None:
    """Set the connection flags, and say so, if the default applies. Raises CommandError."""
    flags = session.flags
    given = {name for name in session.env if name.startswith(PREFIX)}
    given |= {variable_of(flag.name) for flag in session.inherited if flag.name in flags.given}
    if given - _UNRELATED - _IDENTITY or not os.path.isdir(DIRECTORY):
        return
    path = os.path.join(DIRECTORY, "etcdctl.env")
    try:
        values = _read_shell_file(path) if os.path.exists(path) else _read_configuration()
        if given & _IDENTITY:
            values.update(cert="", key="")
        for name in filter(values.get, ("cacert", "cert", "key")):
            os.close(os.open(values[name], os.O_RDONLY))
    except PermissionError as error:
        session.warn(
            f"cannot use the installed member, because only root can read {error.filename}; "
            "use sudo, or pass --endpoints and your certificate"
        )
        return
    except (OSError, ValueError) as error:
        text = f"cannot use the member that is installed in {DIRECTORY}: {error}"
        raise CommandError(ERROR, f"{text}; pass --endpoints and the TLS flags") from None
    if not values.get("endpoints"):
        return
    for name in filter(values.get, values):
        flags.set(flags.flags[name], values[name])
    identity = f", with the certificate {values['cert']}" if values.get("cert") else ""
    session.console.error_line(
        f"Using the cluster of this host's installed member: {values['endpoints']}{identity}"
    )


def _read_shell_file(path: str) -> dict[str, str]:
    """Return the flag values in the file that `petcd install` writes, without running it."""
    with open(path, "rb") as file:
        words = shlex.split(decode(file.read()), comments=True)
    variables = dict(word.split("=", 1) for word in words if "=" in word)
    names = ("endpoints", "cacert", "cert", "key")
    return {name: variables.get(variable_of(name), "") for name in names}


def _read_configuration() -> dict[str, str]:
    """Return the flag values for the unit's member, unless the default endpoint reaches it."""
    member = find_readable_member()  # Every host with the package has a file that only root reads.
    if member is None or not _DEFAULT_URLS.isdisjoint(member.config.listen_client_urls):
        return {}
    urls = member.config.advertise_client_urls
    secure = [url for url in urls if url.startswith("https://")]
    if not secure:
        return {"endpoints": ",".join(urls)}
    return {"endpoints": ",".join(secure), "cacert": member.config.client_tls.trusted_ca_file}
