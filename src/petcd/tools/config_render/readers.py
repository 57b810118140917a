"""Reads the keys that the template resources need, and waits for those keys to change.

The v3 reader reads all keys in pages, at one revision. It waits on one stream that has a watch for
each key range. After a change, it asks the cluster which ranges differ from its copy, and reads
only those. It does not apply the watches' events, as the client's cache of one prefix does: the
events of a transaction reach separate watches at different times, and a file must never have only
a part of a transaction.

The v2 reader sends one request for each configured key. It waits by long-polling the common parent
directory of all configured keys. The long poll starts after the etcd index that the first read
response reported.
The v2 responses can come from different moments, so a change between them causes another read.

Both readers recover from lost connections, lost members and compacted history: `wait` returns, and
the caller reads all keys again.
"""

import posixpath
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import batched
from typing import Final, NamedTuple, Protocol

from petcd.client import methods
from petcd.client.blocking.calls import Calls
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.watcher import Watcher, is_stop
from petcd.client.codecs import BYTES
from petcd.client.errors import TRANSIENT, ClientError, Compacted, InvalidArgument, PermissionDenied
from petcd.client.history import History
from petcd.client.requests.call import Call
from petcd.client.requests.scan import Scan
from petcd.client.requests.view import View
from petcd.client.results import KeyValue
from petcd.client.transactions import Get
from petcd.client.v2.errors import (
    ClusterUnavailable,
    DeadlinePassed,
    KeysError,
    V2Failure,
    is_connecting,
)
from petcd.client.v2.keys import Keys, Node
from petcd.client.watch_session import WatchUpdate
from petcd.tools.config_render.resources import is_below
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import RangeResponse, SortOrder, SortTarget, TxnRequest, TxnResponse
from petcd.wire.ranges import prefix_end
from petcd.wire.walking import bytes_text
from petcd.wire.watch import WatchCreateRequest

NOT_FOUND: Final = 100
"""The v2 error code for a key that does not exist."""
UNAUTHORIZED: Final = 110
"""The v2 error code for a request that the user has no permission for."""
INDEX_CLEARED: Final = 401
"""The v2 error code for a watch that starts before the retained event history."""
RETRY_S: Final = 1.0
POLL_S: Final = 2.0
"""The interval for polling the keys through the v2 API. Polling replaces watching if the user may
read the keys but has no permission to watch their common parent directory."""
TICK_S: Final = 2.0
V2_SILENT_TICKS: Final = 15
"""A v2 watch cannot tell a dead member from quiet keys, so it compares the keys after this many
ticks."""
PROBES_MAX: Final = 100
"""How many ranges one transaction checks for changes. The default `--max-txn-ops` is 128."""

type _Range = tuple[bytes, bytes]
"""The `key` and `range_end` of a request."""


class Unreachable(Exception):
    """No member responds. The message gives the reason."""


class OutageTooLong(Exception):
    """No member has responded for longer than the configured limit."""


class ReadFailed(Exception):
    """The server rejected a read."""


class WatchCanceled(Exception):
    """The server canceled the watch for a reason that retrying cannot fix."""


class Reader(Protocol):
    """The source of the values that templates see."""

    revisions: dict[str, int]
    """The modification revision of each key that the last `read` returned."""

    def read(self) -> dict[str, str]:
        """Return all keys with their values. Raises Unreachable, ReadFailed, ClientError."""

    def wait(self, tick: Callable[[], bool]) -> None:
        """Block until a key has changed since `read`, or may have changed during an outage.

        `tick` is called about every `TICK_S` seconds, and ends the wait by returning True.
        Raises WatchCanceled if changes can no longer be detected.
        """


class Outage:
    """Tracks the periods in which no member responds, and calls `report` when one starts or ends.

    `begin` raises OutageTooLong once an outage has lasted `limit_s` seconds. A limit of 0 means no
    limit.
    """

    def __init__(self, limit_s: float, report: Callable[[str], None]) -> None:
        self._limit_s = limit_s
        self._report = report
        self._since: float | None = None

    def begin(self, why: str = "") -> None:
        """Record that no member responds. Raises OutageTooLong once the limit has passed."""
        now = time.monotonic()
        if self._since is None:
            self._since = now
            self._report("no member responds; the files may become outdated" + (why and f": {why}"))
        if self._limit_s and now - self._since >= self._limit_s:
            raise OutageTooLong(f"no member has responded for {self._limit_s:g} s")

    def end(self) -> None:
        """Record that a member responds."""
        if self._since is not None:
            self._report("the cluster is reachable again")
        self._since = None


class _Contents(NamedTuple):
    """The value and the modification revision of each key in a range."""

    values: dict[str, str]
    revisions: dict[str, int]

    def newest(self) -> int:
        """Return the highest modification revision, or 0 if there are no keys."""
        return max(self.revisions.values(), default=0)

    def matches(self, probed: RangeResponse) -> bool:
        """Return whether the range still has this many keys, and the same newest key.

        A put adds a newer key, and a delete alone lowers the count. A restore from a backup removes
        the newest key, or undoes a delete.
        """
        if probed.count != len(self.values) or not probed.kvs:
            return probed.count == len(self.values) == 0
        key, revision = bytes_text(probed.kvs[0].key), probed.kvs[0].mod_revision
        return revision == self.revisions.get(key) == self.newest()


class _Snapshot:
    """Reads several key ranges as one consistent snapshot. The first response determines the
    revision, and all later requests read at that revision."""

    def __init__(self, calls: Calls, page_timeout_s: float) -> None:
        self._calls = calls
        self._page_timeout_s = page_timeout_s
        self._timeout_s = calls.timeout_s
        self.revision = 0
        self.values: dict[str, str] = {}
        self.revisions: dict[str, int] = {}
        self.ranges: dict[_Range, _Contents] = {}
        """Each range that the user was permitted to read."""
        self._unchanged: dict[_Range, _Contents] = {}

    def reuse(self, ranges: dict[_Range, _Contents], revision: int) -> None:
        """Find out which of the `ranges`, as read at `revision`, need not be read again."""
        # A rejection, for example of so many operations, only means that the ranges are read.
        with suppress(InvalidArgument, PermissionDenied):
            for batch in batched(ranges.items(), PROBES_MAX, strict=False):
                response = self._probe(batch)
                self.revision = self.revision or (response.header or ResponseHeader()).revision
                if self.revision < revision:  # The cluster was restored.
                    return
                for (each, known), result in zip(batch, response.responses, strict=True):
                    if result.response_range and known.matches(result.response_range):
                        self._unchanged[each] = known

    def _probe(self, ranges: Sequence[tuple[_Range, _Contents]]) -> TxnResponse:
        """Request the count of each range, and its newest key unless that is older than before."""
        newest = {"limit": 1, "revision": self.revision, "keys_only": True}
        newest |= {"sort_order": SortOrder.DESCEND, "sort_target": SortTarget.MOD}
        reads = [
            {"key": key, "range_end": end, **newest, "min_mod_revision": known.newest()}
            for (key, end), known in ranges
        ]
        probes = [{"request_range": read} for read in reads]
        request = TxnRequest.encode_fields({"success": probes})
        return self._send(Call(methods.TXN, request, TxnResponse.decode, True, "find changes"))

    def _send[T](self, call: Call[T]) -> T:
        timeout_s, self._timeout_s = self._timeout_s, self._page_timeout_s
        return self._calls.send(call, timeout_s)

    def read(self, root: str, *, children: bool) -> bool:
        """Read the key `root` into `values` or, if `children` is set, the keys under `root/`.

        Returns False if permission is denied, and True otherwise.
        """
        key = (root.rstrip("/") + "/" if children else root).encode("utf-8", "surrogateescape")
        end = prefix_end(key) if children else b""
        try:
            contents = self._unchanged.get((key, end)) or self._scan(key, is_prefix=children)
        except PermissionDenied:
            return False
        self.values |= contents.values
        self.revisions |= contents.revisions
        self.ranges[key, end] = contents
        return True

    def _scan(self, key: bytes, *, is_prefix: bool) -> _Contents:
        wanted, contents = Get(prefix=key) if is_prefix else Get(key), _Contents({}, {})
        scan = Scan(View(BYTES), replace(wanted, revision=self.revision))
        while scan.call is not None:
            page = self._send(scan.call)
            scan.received(page)
            self.revision = self.revision or page.revision
            contents.values.update(map(_decoded, page))
            contents.revisions.update((pair.key, pair.revision) for pair in page)
        return contents


def _is_in_trees(key: str, trees: set[str]) -> bool:
    """Return whether `key` is one of `trees`, or is under one of them."""
    while key not in trees:
        if (parent := posixpath.dirname(key)) == key:
            return False
        key = parent
    return True


def _decoded(pair: KeyValue[bytes]) -> tuple[str, str]:
    return bytes_text(pair.raw_key), bytes_text(pair.raw_value)


class V3Reader:
    """Reads and watches keys through the v3 API.

    For a configured key such as `/app`, the key `/app` and the keys under `/app/` are requested
    separately, because a role usually grants access to only one of the two. A configured key counts
    as readable if the user may read the keys under it, or if the key itself exists and the user may
    read it. Otherwise `read` raises ReadFailed, so that a missing permission cannot produce an
    empty file.
    """

    def __init__(
        self,
        channel: Channel,
        keys: Sequence[Sequence[str]],
        *,
        timeout_s: float,
        page_timeout_s: float,
        on_empty: Callable[[], None] = lambda: None,
    ) -> None:
        """Each item of `keys` lists the names under which one configured key may be stored.

        For example, `("/app", "app")` is one key with and without its leading slash. At least one
        name of each key must be readable. `timeout_s` limits the first request of a read, and
        `page_timeout_s` limits each later request. `on_empty` is called if the first read finds no
        key, and may raise ReadFailed.
        """
        self.revisions: dict[str, int] = {}
        self._channel = channel
        self._calls = Calls(channel, timeout_s)
        self._page_timeout_s = page_timeout_s
        self._keys = keys
        self._on_empty = on_empty
        self._revision = 0
        self._ranges: dict[_Range, _Contents] = {}
        self._watcher: Watcher | None = None
        self._is_broken = False
        self._retry_at = 0.0

    def read(self) -> dict[str, str]:
        while True:
            try:
                return self._read()
            except Compacted:  # the read's revision was compacted between two requests; start over
                continue
            except ClientError as error:
                if isinstance(error, TRANSIENT) or is_stop(error):
                    raise Unreachable(str(error)) from None
                raise

    def _read(self) -> dict[str, str]:
        snapshot = _Snapshot(self._calls, self._page_timeout_s)
        if self._watcher is not None:  # Without an unbroken watch, a restore may go unnoticed.
            snapshot.reuse(self._ranges, self._revision)
        trees: set[str] = set()
        for root in sorted({root for spellings in self._keys for root in spellings}):
            if not _is_in_trees(root, trees):
                snapshot.read(root, children=False)
                if snapshot.read(root, children=True):
                    trees.add(root)
        for spellings in self._keys:
            if not any(root in snapshot.values or _is_in_trees(root, trees) for root in spellings):
                prefixes = " or ".join([root.rstrip("/") + "/" for root in spellings])
                raise ReadFailed(
                    f"cannot read {spellings[-1]}: permission denied; "
                    f"grant the user read permission on the prefix {prefixes}"
                )
        if not self._revision and not snapshot.values:
            self._on_empty()
        if snapshot.ranges.keys() != self._ranges.keys():  # the user's permissions have changed
            self._close_watcher()
        self._revision, self._ranges = snapshot.revision, snapshot.ranges
        self.revisions = snapshot.revisions
        return snapshot.values

    def _close_watcher(self) -> None:
        if self._watcher is not None:
            self._watcher.close()
        self._watcher = None

    def wait(self, tick: Callable[[], bool]) -> None:
        watcher = self._watcher or self._start_watcher()
        while not tick():
            is_open = watcher.opened() is not None
            updates = watcher.wait(time.monotonic() + TICK_S) if is_open else []
            # The next read reports an outage. It is also correct after a restore, which the watch
            # might not notice.
            if self._is_broken or not is_open:
                self._close_watcher()
                time.sleep(max(self._retry_at - time.monotonic(), 0))
                return
            for update in updates:
                if update.canceled:
                    self._close_watcher()
                    if update.compact_revision:
                        return
                    raise WatchCanceled(update.reason)
            if any(self._has_new_change(update) for update in updates):
                return

    def _has_new_change(self, update: WatchUpdate) -> bool:
        """Return whether `update` contains a change newer than the last `read`."""
        pairs = [event.kv for event in update.events or () if event.kv is not None]
        return any(pair.mod_revision > self._revision for pair in pairs)

    def _broke(self, cause: str) -> None:
        self._is_broken = True
        if self._watcher is not None:
            self._watcher.interrupt()

    def _start_watcher(self) -> Watcher:
        self._is_broken, self._retry_at = False, time.monotonic() + RETRY_S
        self._watcher = Watcher(self._channel, persistent=True, on_break=self._broke)
        for key, end in self._ranges:
            request = WatchCreateRequest(key=key, range_end=end, start_revision=self._revision + 1)
            self._watcher.create(request, History(self._revision, summarizes=False))
        return self._watcher


class V2Reader:
    """Reads and watches keys through the v2 API."""

    def __init__(self, api: Keys, timeout_s: float, keys: Sequence[str]) -> None:
        self.revisions: dict[str, int] = {}
        self._api = api
        self._timeout_s = timeout_s
        self._keys = outermost(keys)
        self._folder = posixpath.commonpath(self._keys) if self._keys else "/"
        self._index = 0
        """The etcd index that the first response reported during the most recent call of `read`.
        `wait` watches for changes after this index."""
        self._values: dict[str, str] = {}

    def read(self) -> dict[str, str]:
        found: dict[str, str] = {}
        self._index, self.revisions = 0, {}
        for key in self._keys:
            found |= self._below(key)
        self._values = found
        return found

    def _below(self, key: str) -> dict[str, str]:
        try:
            event = self._api.get(
                key, time.monotonic() + self._timeout_s, recursive=True, quorum=True
            )
        except KeysError as error:
            if error.code != NOT_FOUND:
                raise ReadFailed(str(error)) from None
            self._index = self._index or error.index
            return {}
        except V2Failure as error:
            # Treat ClusterUnavailable as an outage too. It is also raised when members respond but
            # have no leader.
            if is_connecting(error) or isinstance(error, ClusterUnavailable):
                raise Unreachable(str(error).strip()) from None
            raise ReadFailed(str(error)) from None
        self._index = self._index or event.index
        found: dict[str, str] = {}
        rest = [event.node]
        while rest:
            node = rest.pop()
            rest += node.nodes or []
            if not node.is_dir and self._is_wanted(node):
                found[node.key] = node.value
                self.revisions[node.key] = node.modified_index
        return found

    def _is_wanted(self, node: Node) -> bool:
        return any(is_below(node.key, key) or is_below(key, node.key) for key in self._keys)

    def wait(self, tick: Callable[[], bool]) -> None:
        index, silent_ticks = self._index + 1, 0
        while not tick():
            try:
                event = self._api.next_event(self._folder, index, True, time.monotonic() + TICK_S)
            except DeadlinePassed:
                silent_ticks += 1
                if silent_ticks % V2_SILENT_TICKS:
                    continue
                if not self._is_unchanged():
                    return
                index = self._index + 1
                continue
            except KeysError as error:
                if error.code == INDEX_CLEARED:
                    return
                if error.code == UNAUTHORIZED:
                    time.sleep(POLL_S)
                    return
                raise WatchCanceled(str(error)) from None
            except V2Failure:
                # Return, so that the caller reads all keys again. While the cluster is unavailable,
                # it may be restored from a backup that has a lower etcd index. A watch that
                # continued from `index` would then miss changes.
                time.sleep(RETRY_S)
                return
            index = event.node.modified_index + 1
            if self._is_wanted(event.node):
                return

    def _is_unchanged(self) -> bool:
        before = self._values
        try:
            return self.read() == before
        except Unreachable:
            return False


def outermost(keys: Sequence[str]) -> list[str]:
    """Return `keys` in sorted order, omitting each key that lies under another key in the list.

    For example, `/app/db` is omitted if `/app` is in the list.
    """
    found: list[str] = []
    for key in sorted(set(keys), key=len):
        if not any(is_below(key, above) for above in found):
            found.append(key)
    return sorted(found)
