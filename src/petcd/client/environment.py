"""Reads a client's settings from etcdctl's `ETCDCTL_*` environment variables."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from petcd.base.go_text.numbers import NumberFault, parse_bool
from petcd.base.go_text.units import DurationFault, parse_duration
from petcd.client.errors import invalid
from petcd.client.settings import DEFAULT_ENDPOINT, SRV, Tls


def client_arguments(environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the keyword arguments of a client. Raises InvalidArgument.

    A variable that is empty counts as unset.
    """
    values = {
        name.removeprefix("ETCDCTL_"): value
        for name, value in environment.items()
        if name.startswith("ETCDCTL_") and value
    }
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


def _endpoints(values: Mapping[str, str]) -> str:
    if "DISCOVERY_SRV" not in values:
        return values.get("ENDPOINTS", DEFAULT_ENDPOINT)
    if "DISCOVERY_SRV_NAME" in values:
        raise invalid("ETCDCTL_DISCOVERY_SRV_NAME is not supported; set ETCDCTL_ENDPOINTS instead")
    return SRV + values["DISCOVERY_SRV"]


def _tls(values: Mapping[str, str], endpoints: str) -> Tls | None:
    ca, cert, key = (values.get(name, "") for name in ("CACERT", "CERT", "KEY"))
    verify = not _boolean(values, "INSECURE_SKIP_TLS_VERIFY", default=False)
    is_required = not _boolean(values, "INSECURE_TRANSPORT", default=True)
    if ca or cert or key or is_required or endpoints.startswith(("https://", "unixs:")):
        return Tls(ca=ca, cert=cert, key=key, verify=verify)
    return None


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
