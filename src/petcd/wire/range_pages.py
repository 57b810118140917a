"""The requests that read a key range in pages. The caller sends them, and sizes the pages."""

from petcd.wire.kv import RangeRequest, RangeResponse


class RangePages:
    """Send `request` and pass its response to `received`, until `is_done`.

    With `pins_revision`, all pages have the revision of the first page, so a compaction can fail
    the read. Otherwise, each page has the latest revision.
    """

    def __init__(self, request: RangeRequest, *, pins_revision: bool) -> None:
        self.request = request
        self.is_done = False
        self._pins_revision = pins_revision

    def received(self, page: RangeResponse) -> None:
        """Move `request` past a page."""
        last_key = page.kvs[-1].key if page.kvs else None
        revision = 0 if page.header is None else page.header.revision
        self.advance(last_key, revision, has_more=page.more)

    def advance(self, last_key: bytes | None, revision: int, *, has_more: bool) -> None:
        """Move `request` past a page that ends with `last_key`, which is None if it is empty."""
        self.is_done = not has_more or last_key is None
        if last_key is not None:
            self.request.key = last_key + b"\0"
        if self._pins_revision and not self.request.revision:
            self.request.revision = revision
