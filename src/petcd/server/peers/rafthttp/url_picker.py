"""Selects a peer's URL: keeps the current URL until it fails, then moves to the next."""

from collections.abc import Sequence


class UrlPicker:
    """The URLs of one peer, shared by all connections to that peer."""

    def __init__(self, urls: Sequence[str]) -> None:
        self.update(urls)

    def update(self, urls: Sequence[str]) -> None:
        """Replace the URLs. etcd allows a member without URLs; such a peer is unreachable."""
        self._urls = [url.rstrip("/") for url in urls] or [""]
        self._picked = 0
        self._refusing: set[str] = set()

    @property
    def is_refused(self) -> bool:
        """Whether the latest attempt to open a stream was refused at every URL."""
        return self._refusing.issuperset(self._urls)

    def dialed(self, url: str, *, is_refused: bool) -> None:
        """Record whether `url` refused the connection for a stream."""
        if is_refused:
            self._refusing.add(url)
        else:
            self._refusing.discard(url)

    def pick(self) -> str:
        """Return the current URL."""
        return self._urls[self._picked]

    def unreachable(self, url: str) -> None:
        """Report that `url` failed, and move to the next URL. A report about any URL other than the
        current URL is ignored, so several connections that fail on one URL cause only one move."""
        if url == self._urls[self._picked]:
            self._picked = (self._picked + 1) % len(self._urls)
