"""Parses the flag values that are specific to etcd: lists, URLs and the compaction retention.

`petcd.base.go_text` parses numbers, booleans and durations by Go's rules, because existing systemd
units and scripts were written for etcd, which is a Go program. For an invalid value, the functions
here raise ValueError with a message for the user.
"""

import ipaddress
from urllib.parse import urlsplit

from petcd.base.durations import seconds_of
from petcd.base.go_text.numbers import NumberFault, parse_int
from petcd.base.go_text.strings import trim_space
from petcd.base.go_text.units import parse_duration

# The default of a retention flag, which keeps less than usual only if space is short.
AUTO = "auto"


def read_duration_s(text: str) -> float:
    """Parse a Go duration such as 1h30m or 250ms into seconds. "0" needs no unit."""
    return seconds_of(parse_duration(text))


def read_retention(mode: str, text: str) -> float | None:
    """Parse --auto-compaction-retention into revisions ("revision" mode) or seconds.

    In "periodic" mode, a number without a unit means hours. A result of 0 disables automatic
    compaction, and None stands for `auto`.
    """
    if text == AUTO:
        return None
    try:
        number = parse_int(text or "0")
    except NumberFault:
        if mode == "revision":
            raise ValueError(f'"{text}" is not a number of revisions') from None
        kept = read_duration_s(text)
    else:
        kept = number if mode == "revision" else number * 3600.0
    if kept < 0:
        raise ValueError(f'"{text}" is negative')
    return kept


def read_list(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list. An empty string gives an empty list."""
    return tuple(trim_space(part) for part in text.split(",")) if text else ()


def read_urls(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of URLs. Each needs a known scheme, a port, and no path."""
    return tuple(_checked_url(part) for part in read_list(text))


def _checked_url(text: str) -> str:
    scheme, separator, _ = text.partition("://")
    if not separator:
        raise ValueError(f'parse "{text}": missing scheme; use the form http://HOST:PORT')
    if scheme in ("unix", "unixs"):
        return text
    if scheme not in ("http", "https"):
        raise ValueError(f"URL scheme must be http, https, unix, or unixs: {text}")
    parts = urlsplit(text)
    try:
        port = parts.port
    except ValueError:
        port = None
    if port is None:
        raise ValueError(f'URL address does not have the form "host:port": {text}')
    if parts.path not in ("", "/"):
        raise ValueError(f"URL must not contain a path: {text}")
    return text.removesuffix("/")


def check_bindable(urls: tuple[str, ...]) -> None:
    """Raise ValueError if a listen URL has a host name, other than localhost, instead of an IP."""
    for url in urls:
        parts = urlsplit(url)
        host = parts.hostname or ""
        if parts.scheme in ("unix", "unixs") or host in ("", "localhost"):
            continue
        try:
            ipaddress.ip_address(host)
        except ValueError:
            raise ValueError(f"expected IP in URL for binding ({url})") from None


def is_secure(url: str) -> bool:
    """Whether a listen URL requires TLS."""
    return url.startswith(("https:", "unixs:"))
