"""Reads a client's settings from etcdctl's `ETCDCTL_*` environment variables.

A blank, misspelled or contradictory variable is an error if the client would otherwise connect to
another endpoint, with less TLS or without a user. No message quotes a secret.
"""

from collections.abc import Mapping
from typing import Any

from petcd.base.go_text.numbers import NumberFault, parse_bool
from petcd.base.go_text.units import DurationFault, parse_duration
from petcd.base.near_names import nearest
from petcd.base.saved_text import variables
from petcd.client.errors import invalid
from petcd.client.protection import check_path
from petcd.client.settings import DEFAULT_ENDPOINT, SRV, Tls, endpoints_of

PREFIX = "ETCDCTL_"
PROTECTIVE = (
    *("ENDPOINTS", "DISCOVERY_SRV", "USER", "PASSWORD", "CACERT", "CERT", "KEY"),
    *("INSECURE_TRANSPORT", "INSECURE_DISCOVERY"),
)
# The other variables that the client reads. Their defaults are safe, so a blank value is ignored.
HARMLESS = ("INSECURE_SKIP_TLS_VERIFY", "DISCOVERY_SRV_NAME", "COMMAND_TIMEOUT")
# Other names for the same settings, most of which etcdctl reads only for the v2 API.
_OTHER_NAMES = {"USERNAME": "USER", "PEERS": "ENDPOINTS"}


def client_arguments(environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the keyword arguments of a client. Raises InvalidArgument."""
    environment = variables(environment, "")  # `_check_names` also needs the misspelled names.
    _check_names(environment)
    given = {
        name: environment[PREFIX + name]
        for name in (*PROTECTIVE, *HARMLESS)
        if PREFIX + name in environment
    }
    values = {name: value for name, value in given.items() if value.strip()}
    for name in PROTECTIVE:
        if name in given and name not in values:
            raise invalid(f"{PREFIX}{name} is blank; give it a value, or unset it")
    user, password = values.get("USER", ""), values.get("PASSWORD", "")
    if not password:
        user, _, password = user.partition(":")
    if password and not user:
        raise invalid("a password was given without a user; set ETCDCTL_USER")
    if user and not password:
        raise invalid("ETCDCTL_USER has no password; use NAME:PASSWORD, or set ETCDCTL_PASSWORD")
    endpoints = _endpoints(values)
    arguments = {"endpoints": endpoints, "user": user, "password": password}
    if "COMMAND_TIMEOUT" in values:
        return {**arguments, "tls": _tls(values, endpoints), "timeout": _timeout_s(values)}
    return {**arguments, "tls": _tls(values, endpoints)}


def _check_names(environment: Mapping[str, str]) -> None:
    """Reject a variable that is nearly a protective one, unless the right one is set too."""
    for name in environment:
        suffix = name.removeprefix(PREFIX)
        is_known = suffix != name and suffix in (*PROTECTIVE, *HARMLESS)
        if is_known or not name.upper().replace("_", "").startswith("ETCDCTL"):
            continue
        suffix = name.upper().partition("CTL")[2].strip("_")
        meant = _OTHER_NAMES.get(suffix) or nearest(suffix, PROTECTIVE)
        is_replaced = meant == "PASSWORD" and ":" in environment.get(PREFIX + "USER", "")
        if meant and PREFIX + meant not in environment and not is_replaced:
            raise invalid(f"the client does not read {name}; set {PREFIX}{meant}, or unset {name}")


def _endpoints(values: Mapping[str, str]) -> str:
    if "DISCOVERY_SRV" not in values:
        return values.get("ENDPOINTS", DEFAULT_ENDPOINT)
    if "DISCOVERY_SRV_NAME" in values:
        raise invalid("ETCDCTL_DISCOVERY_SRV_NAME is not supported; set ETCDCTL_ENDPOINTS instead")
    return SRV + values["DISCOVERY_SRV"]


def _tls(values: Mapping[str, str], endpoints: str) -> Tls | None:
    files = {name: values.get(name, "") for name in ("CACERT", "CERT", "KEY")}
    for name, path in files.items():
        check_path(PREFIX + name, path)
    ca, cert, key = files.values()
    verify = not _boolean(values, "INSECURE_SKIP_TLS_VERIFY", default=False)
    if bool(cert) != bool(key):
        raise invalid("ETCDCTL_CERT and ETCDCTL_KEY must be set together")
    if ca and not verify:
        raise invalid("ETCDCTL_INSECURE_SKIP_TLS_VERIFY would ignore ETCDCTL_CACERT; unset either")
    requiring = [name for name, path in files.items() if path]
    if not _boolean(values, "INSECURE_TRANSPORT", default=True):
        requiring.append("INSECURE_TRANSPORT")
    if not _boolean(values, "INSECURE_DISCOVERY", default=True) and endpoints.startswith(SRV):
        requiring.append("INSECURE_DISCOVERY")
    tls = Tls(ca=ca, cert=cert, key=key, verify=verify)
    plain = [each.text for each in endpoints_of(endpoints, tls) if not each.tls]
    if requiring and plain:
        raise invalid(
            f"{PREFIX}{requiring[0]} asks for TLS, but endpoint {plain[0]!r} is plaintext; "
            "use https:// in ETCDCTL_ENDPOINTS, or unset the variable"
        )
    is_implied = not plain and endpoints.startswith(("https://", "unixs:"))
    return tls if requiring or is_implied else None


def _boolean(values: Mapping[str, str], name: str, *, default: bool) -> bool:
    try:
        return parse_bool(values[name]) if name in values else default
    except NumberFault:
        raise invalid(f"ETCDCTL_{name}={values[name]!r}: use true or false") from None


def _timeout_s(values: Mapping[str, str]) -> float:
    text = values["COMMAND_TIMEOUT"]
    try:
        nanoseconds = parse_duration(text)
    except DurationFault:
        nanoseconds = 0
    if nanoseconds <= 0:
        raise invalid(f"ETCDCTL_COMMAND_TIMEOUT={text!r}: use a positive duration, such as 5s")
    return nanoseconds / 1e9
