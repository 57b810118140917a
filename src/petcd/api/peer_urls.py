"""Validates the peer URLs in client requests with the same rules as etcd."""

import re
from collections.abc import Sequence
from urllib.parse import urlsplit

from petcd.base.go_text.strings import trim_space

# Every member stores, lists and dials all peer URLs in one step. etcd has no such limits.
PEER_URLS_MAX = 64
URL_CHARACTERS_MAX = 1024
_SCHEMES = ("http", "https", "unix", "unixs")
# Characters and escapes that Go's URL parser rejects in a host name.
_BAD_HOST = re.compile(r"[\x00-\x20\x7f^`{|}\\]|%(?!25|[89a-fA-F][0-9a-fA-F])")


class BadPeerUrls(ValueError):
    """The peer URLs are invalid. The message matches etcd's."""


def read_peer_urls(urls: Sequence[str]) -> list[str]:
    """Validate and normalize peer URLs. Raises BadPeerUrls.

    The result is sorted and has lowercase schemes. A member's ID is derived from its peer URLs, so
    the order and case that the client used must not affect the result.
    """
    if len(urls) > PEER_URLS_MAX or any(len(url) > URL_CHARACTERS_MAX for url in urls):
        raise BadPeerUrls(
            f"too many or too long peer URLs: the limit is {PEER_URLS_MAX} URLs "
            f"of {URL_CHARACTERS_MAX} characters each"
        )
    texts = []
    for url in urls:
        scheme, separator, rest = trim_space(url).partition(":")
        texts.append(scheme.lower() + separator + rest)
        _check(texts[-1])
    if not texts:
        raise BadPeerUrls("no valid URLs given")
    return sorted(texts)


def _check(url: str) -> None:
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        raise BadPeerUrls(f'parse "{url}": invalid URL') from None
    if _BAD_HOST.search(parts.netloc) or not url.isprintable():
        raise BadPeerUrls(f'parse "{url}": invalid character in host name')
    if parts.scheme not in _SCHEMES:
        raise BadPeerUrls(f"URL scheme must be http, https, unix, or unixs: {url}")
    if parts.scheme.startswith("unix"):
        return
    if port is None:
        raise BadPeerUrls(f'URL address does not have the form "host:port": {url}')
    if parts.path:
        raise BadPeerUrls(f"URL must not contain a path: {url}")
