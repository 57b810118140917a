"""Lists the direct children of a prefix without fetching the keys in its folders.

```
keys under app/             children of app/
app/a                       app/a         a key
app/log/1  ... app/log/9    app/log/      a folder of 9 keys
app/z                       app/z         a key
```

Keys are read in small pages. If a page ends inside a folder, the next request counts the folder's
keys, and the request after that continues past the folder. Even a very large folder therefore costs
only these two requests. The two requests are not combined in a transaction, because etcd 3.5.1
crashes when a read-only transaction times out.

A separator that directly follows the listed prefix does not end a folder name. For example, when
the empty prefix is listed, the key `/a/b` is in the folder `/a/`, not in a folder `/`.

Each request reads the latest revision, because counting keys at a past revision would make the
server look up every key in the range. The key counts of different folders may therefore come from
different revisions.
"""

from dataclasses import replace

from petcd.client.codecs import to_bytes, to_text
from petcd.client.errors import invalid
from petcd.client.requests.call import Call
from petcd.client.requests.kv import page as kv_page
from petcd.client.requests.view import Text, View
from petcd.client.results import Child, Children, KeyValue, Page
from petcd.client.transactions import Get
from petcd.wire.ranges import FROM_KEY, prefix_end

PAGE_KEYS = 100
"""The number of keys in the first page of a listing. The server reads this many keys in about the
time of one network round trip."""
PAGE_KEYS_MAX = 5_000
"""The maximum number of keys per page. The page size doubles, up to this limit, after each page
whose last key is not inside a folder."""


class Listing[V]:
    """The state of one listing.

    The caller sends the request in `call` and passes the result to `received`, until `call` is
    None.
    """

    def __init__(
        self,
        view: View[V],
        prefix: Text,
        *,
        separator: Text = "/",
        limit: int = 0,
        cursor: bytes | None = None,
    ) -> None:
        """Start a listing. `limit` 0 means no limit. Raises InvalidArgument or TypeError."""
        self._view = view
        self._prefix = to_bytes(prefix)
        self._separator = to_bytes(separator)
        if not self._separator or self._separator.endswith(b"\xff"):
            raise invalid(f"separator={separator!r}: must not be empty or end in \\xff")
        if limit < 0:
            raise invalid(f"limit={limit}: must not be negative")
        self._limit = limit
        end = prefix_end(self._prefix)
        self._end = None if end == FROM_KEY else end
        self._found: list[Child[V]] = []
        self._page_keys = PAGE_KEYS
        self._revision = 0
        self._cursor: bytes | None = None
        self._is_counting = False
        self.call: Call[Page[V]] | None = None
        start = max(cursor or b"", self._prefix)
        if self._end is None or start < self._end:
            self.call = self._read(Get(start=start, end=self._end))

    @property
    def children(self) -> Children[V]:
        """The children found so far."""
        return Children(self._found, cursor=self._cursor, revision=self._revision)

    def received(self, page: Page[V]) -> None:
        """Process a page and prepare the next request."""
        self._revision = self._revision or page.revision
        self.call = None
        if self._is_counting:
            self._is_counting = False
            start = _key_after(self._found[-1])
            self._recount(page.count)
            self.call = self._read(Get(start=start, end=self._end))
            return
        for kv in page:
            if not self._add(kv):
                return
        if not page.more:
            return
        last = self._found[-1]
        if last.is_folder:
            self._is_counting = True
            self._page_keys = PAGE_KEYS
            self.call = self._read(Get(prefix=last.raw_key, count_only=True))
        else:
            self._page_keys = min(2 * self._page_keys, PAGE_KEYS_MAX)
            self.call = self._read(Get(start=_key_after(last), end=self._end))

    def _read(self, wanted: Get) -> Call[Page[V]]:
        if not wanted.count_only:
            wanted = replace(wanted, limit=self._page_keys, keys_only=True)
        return kv_page(self._view, wanted)._replace(what=f"children {self._prefix!r:.80}")

    def _recount(self, count: int) -> None:
        """Set the number of keys in the most recently listed folder. If `count` is 0, remove that
        folder from the listing."""
        last = self._found.pop()
        if count:
            self._found.append(Child(last.raw_key, last.name, count, None))

    def _add(self, kv: KeyValue[V]) -> bool:
        """Add a key to the listing, and return True.

        If the key is inside the most recently listed folder, only increase that folder's key count.
        If the key would add a child beyond the listing's limit, do not add it: record the key at
        which a later listing can continue (the cursor), and return False.
        """
        last = self._found[-1] if self._found else None
        if last is not None and last.is_folder and kv.raw_key.startswith(last.raw_key):
            self._recount(last.count + 1)
            return True
        if last is not None and len(self._found) == self._limit:
            self._cursor = _key_after(last)
            return False
        folder = folder_of(kv.raw_key, len(self._prefix), self._separator)
        raw_key = folder or kv.raw_key
        name = to_text(raw_key[len(self._prefix) :])
        self._found.append(Child(raw_key, name, 1, None if folder else kv))
        return True


def folder_of(key: bytes, start: int, separator: bytes) -> bytes:
    """Return the prefix of the folder that contains `key`, or b"" if `key` is a direct child.

    `start` is the length of the listed prefix. Separators that directly follow that prefix are part
    of the folder's name. The next separator after them ends the name.
    """
    step = len(separator)
    while key.startswith(separator, start):
        start += step
    found = key.find(separator, start)
    return b"" if found < 0 else key[: found + step]


def _key_after[V](child: Child[V]) -> bytes:
    """Return the key at which the listing continues after `child`. If `child` is a folder, this
    skips all keys in the folder."""
    return prefix_end(child.raw_key) if child.is_folder else child.raw_key + b"\0"
