"""Validates user-supplied peer URLs before they are sent to the server. The error messages match
those of etcd's Go client."""

from collections.abc import Sequence

from petcd.base.go_text.numbers import is_digits
from petcd.base.go_text.strings import trim_space

_SCHEMES = ("http", "https", "unix", "unixs")


class BadPeerUrl(ValueError):
    """A peer URL is invalid. The message gives the reason."""


def checked_peer_urls(texts: Sequence[str]) -> list[str]:
    """Return the URLs, sorted. Raises BadPeerUrl unless each is scheme://host:port."""
    urls = [trim_space(text) for text in texts]
    for url in urls:
        _check(url)
    return sorted(urls)


def _check(url: str) -> None:
    scheme, colon, rest = url.partition("://")
    if not colon or scheme not in _SCHEMES:
        raise BadPeerUrl(f"URL scheme must be http, https, unix, or unixs: {url}")
    if scheme not in ("http", "https"):
        return
    host, _, path = rest.partition("#")[0].partition("?")[0].partition("/")
    name, colon, port = host.rpartition(":")
    in_brackets = name.startswith("[") and name.endswith("]")
    if not colon or not port or (":" in name and not in_brackets):
        raise BadPeerUrl(f'URL address does not have the form "host:port": {url}')
    if not is_digits(port):
        raise BadPeerUrl(f'parse "{url}": invalid port ":{port}" after host')
    if path:
        raise BadPeerUrl(f"URL must not contain a path: {url}")
