"""The v2 view: reads v2 nodes from the v3 store and applies v2 requests to that store.

    Raft entry -> Request -> checks on the tree -> store rows + v2 metadata -> Event
                                   |
                               V2Rejected

    createdIndex    file: the revision of the last `set` or `create`
    modifiedIndex   file: the revision of the last write
    both indexes    directory: the revision that created its marker (see below)
    X-Etcd-Index    the store's revision

How v2 and v3 interact (docs/reference/v2.md):

* v2 reads a key that was written through v3 as if a v2 `set` had written it.
* If both `/a` and `/a/b` exist as keys, `/a` is a file. v2 can still read `/a/b` by its own path,
  but does not list it and cannot create or set keys under `/a`.
* A directory created through v2, including an implicit parent, has a marker (the key `<path>/` with
  an empty value), so it still exists after its children are deleted. A directory without a marker
  disappears when the last key under it is deleted.

Invariants: the result depends only on the entry and the replicated state. A rejected request
changes nothing. Each request that changes something creates one revision and sends watchers one
event.

The view does not handle HTTP, check permissions or read a clock. Source: etcd 3.5's v2 store.
"""

from collections.abc import Generator, Iterator
from typing import Final

from petcd.base.buckets import Buckets
from petcd.base.steps import StepBudget, finish
from petcd.core.lease import Lessor
from petcd.core.member.v2 import nodes, paths
from petcd.core.member.v2.errors import (
    CompareFailed,
    DirectoryNotEmpty,
    NodeExists,
    NodeNotFound,
    NotADirectory,
    NotAFile,
    RootReadOnly,
)
from petcd.core.member.v2.expiry import EXPIRATION_NS_MIN, LEASE_BASE, Expiries, lease_ttl_s
from petcd.core.member.v2.markers import note_old_markers
from petcd.core.member.v2.nodes import Event, Node
from petcd.core.member.v2.notes import Note, Notes
from petcd.core.member.v2.stats import StoreStats
from petcd.core.mvcc.store import Store
from petcd.wire.fast.hot import decode_kv
from petcd.wire.fast.v2hot import parse_plain_set
from petcd.wire.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRangeRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import LeaseRevokeRequest
from petcd.wire.v2request import Request

# The error message for a v2 request with an unsupported method. `apply` returns the error instead
# of raising it, so that every member rejects the Raft entry and keeps running.
_UNKNOWN_METHOD: Final = "v2 method {} is not served"
# The work units for one lease that has lost a key. This covers the expiry of the lease's node.
_LEASE_WORK: Final = 8
# About what a v2 write stores besides its key and value.
_ROW_BYTES: Final = 64
_REJECTED_MAX: Final = 10_000


class V2View:
    """The v2 tree on top of a v3 store. Create it after the store and the leases are loaded."""

    def __init__(self, store: Store, lessor: Lessor, backend: Buckets) -> None:
        self.store = store
        self.notes = Notes(backend)
        self.expiries = Expiries()
        self.stats = StoreStats()
        self.rejected: set[int] = set()  # see `written_bytes_at`; differs between members
        self._backend = backend
        self._lessor = lessor
        self._now_s = 0.0
        self._trimming: Iterator[None] | None = None
        self.load()

    def load(self) -> None:
        """Restore the in-memory v2 state from the stored v2 metadata.

        This rebuilds the nodes' expiration times, and hides the keys that represent v2 directories
        (`<path>/`) from v3 clients.
        """
        self.expiries.clear()
        self.rejected.clear()
        self.notes.load()
        note_old_markers(self.store, self.notes, self._backend)
        for revision, note in self.notes.scan():
            for key in note.keys_put():
                if key.endswith(b"/"):
                    self.store.hide_loaded(key, revision)
            kv = self.store.get(note.key) if note.expiration_ns else None
            if kv is None:
                continue
            _, _, modified, _, _, lease = decode_kv(kv)
            if modified == revision and self._lessor.exists(lease):
                self.expiries.add(lease, note.expiration_ns, note.key)

    def take_written_bytes(self) -> int:
        """Return about how many bytes of rows v2 requests have written since the last call."""
        written_bytes, self.stats.written_bytes = self.stats.written_bytes, 0
        return written_bytes

    def note_rejected(self, body: bytes) -> None:
        """Record the path of an encoded v2 write that was rejected for lack of space."""
        path = path_in_log(Request.decode(body).Path)
        if path is not None and len(self.rejected) < _REJECTED_MAX:
            self.rejected.add(self._group_of(path))

    def written_bytes_at(self, revision: int) -> int:
        """Return about how many bytes a revision has, or 0 without evidence that v2 wrote it.

        A `set` without options looks like a v3 put. Such a row counts only if a v2 client has
        since failed to write the same key, or into the same directory that v2 has created.
        """
        kv = self.store.kv_at(revision, 0)
        if kv is None:
            return 0
        is_noted = self.notes.get(revision) is not None
        is_v2 = is_noted or self._group_of(decode_kv(kv)[0]) in self.rejected
        return _ROW_BYTES + len(kv) if is_v2 else 0

    def _group_of(self, key: bytes) -> int:
        marker = key[: key.rfind(b"/") + 1]
        return hash(marker if self.store.hides(marker) else key)

    def trim_step(self) -> bool:
        """Spend a few milliseconds deleting the v2 metadata of compacted revisions.

        Returns False when nothing is left to delete.
        """
        if self._trimming is None:
            self._trimming = self.notes.trim_steps(self.store)
        for _ in self._trimming:
            return True
        self._trimming = None
        return False

    # -- reading ------------------------------------------------------------------------------

    def node_of(self, kv: bytes) -> Node:
        """Convert an encoded KeyValue to a file node, or a directory if its key ends in "/"."""
        key, create, modified, version, value, lease = decode_kv(kv)
        return self._node_of(key, create, modified, version, value, lease)

    def _node_of(
        self, key: bytes, create: int, modified: int, version: int, value: bytes, lease: int
    ) -> Node:
        note = None
        if version > 1 or lease:
            note = self.notes.get(modified)
            if note is not None and note.key != key:
                note = None
        expiration_ns = note.expiration_ns if note is not None and lease else 0
        if key.endswith(b"/"):
            return Node(key[:-1], None, True, create, create, expiration_ns)
        created = (note.created if note is not None else 0) or modified
        return Node(key, value, False, modified, created, expiration_ns)

    def file(self, path: bytes) -> Node | None:
        """Return the file at `path`, or None."""
        kv = self.store.get(path)
        return None if kv is None or path == paths.ROOT else self.node_of(kv)

    def directory(self, path: bytes) -> Node | None:
        """Return the directory at `path` without its children, or None."""
        if path == paths.ROOT:
            return Node(b"", None, True, 0, 0)
        marker = self.store.get(path + b"/")
        if marker is not None:
            return self.node_of(marker)
        return Node(path, None, True, 0, 0) if self.is_directory(path) else None

    def is_directory(self, path: bytes) -> bool:
        """Return whether `path` is the root or has keys under `<path>/`, which makes it a
        directory.

        The result is the same whether or not a file also exists at `path`.
        """
        return path == paths.ROOT or self.store.any_below(path + b"/")

    def node(self, path: bytes) -> Node:
        """Return the node at `path` without its children. Raises NodeNotFound, NotADirectory."""
        found = self.file(path) or self.directory(path)
        if found is None:
            raise self._missing(path)
        return found

    def _missing(self, path: bytes) -> NodeNotFound | NotADirectory:
        """Return the error for a path that does not exist.

        The error names the first missing component, or the ancestor that is a file.
        """
        index = self.store.revision
        for directory in paths.ancestors(path):
            if self.store.has(directory):
                return NotADirectory(paths.text_of(directory), index)
            if not self.is_directory(directory):
                return NodeNotFound(paths.text_of(directory), index)
        return NodeNotFound(paths.text_of(path), index)

    # -- applying -----------------------------------------------------------------------------

    def apply(self, body: bytes, now_s: float) -> Event | ValueError | None:
        """Run `apply_steps` to completion without yielding."""
        return finish(self.apply_steps(body, now_s))

    def apply_steps(
        self, body: bytes, now_s: float
    ) -> Generator[None, None, Event | ValueError | None]:
        """Apply an encoded v2 Request in steps. Return its Event, or None for a SYNC request.

        An unsupported path or method returns a ValueError as the result. `now_s` is the monotonic
        time from which the leader computes the expiry of a new lease; it does not affect replicated
        state. Raises V2Rejected or DecodeError.
        """
        self._now_s = now_s
        plain = parse_plain_set(body)
        if plain is not None and plain[0] != paths.ROOT:
            return self._counted_set(plain[0], plain[1])
        request = Request.decode(body)
        if request.Method == "SYNC":
            yield from self._sync(request.Time)
            return None
        path = path_in_log(request.Path)
        if path is None:
            return ValueError(f"v2 path {request.Path} is not served")
        if request.Method == "PUT":
            return self._put(path, request)
        if request.Method == "POST":
            return self.stats.counted("create", lambda: self._post(path, request))
        if request.Method == "DELETE":
            action, prev = self._check_delete_or_compare(path, request)
            return (yield from self._remove(action, prev, 0, StepBudget(self.store.step_work)))
        return ValueError(_UNKNOWN_METHOD.format(request.Method))

    def _counted_set(self, path: bytes, value: bytes) -> Event:
        try:
            event = self._set_file(path, value)
        except Exception:
            self.stats.sets_fail += 1
            raise
        self.stats.sets_success += 1
        return event

    def _put(self, path: bytes, request: Request) -> Event:
        compares = bool(request.PrevIndex or request.PrevValue)
        counted = self.stats.counted
        if request.PrevExist is False:
            return counted("create", lambda: self._create(path, request))
        if compares:
            return counted("compareAndSwap", lambda: self._compare_and_swap(path, request))
        if request.PrevExist:
            return counted("update", lambda: self._update(path, request))
        return counted("sets", lambda: self._set(path, request))

    def _check_delete_or_compare(self, path: bytes, request: Request) -> tuple[str, Node]:
        """Return the action and the node of a delete request. Raises V2Rejected."""
        counted = self.stats.counted
        if request.PrevIndex or request.PrevValue:
            prev = counted("compareAndDelete", lambda: self._check_compared_delete(path, request))
            return nodes.COMPARE_AND_DELETE, prev
        return nodes.DELETE, counted("delete", lambda: self._check_delete(path, request))

    # -- set and create -----------------------------------------------------------------------

    def _set_file(self, path: bytes, value: bytes) -> Event:
        """Apply a `set` without options. Overwriting an existing file is the fast path."""
        store = self.store
        prev_kv = store.get(path)
        if prev_kv is None:
            return self._place(nodes.SET, path, value, False, 0, 0, False)
        self._check_ancestors(path)
        prev = self.node_of(prev_kv)
        revision = store.put_plain(path, value)
        self.stats.written_bytes += _ROW_BYTES + len(path) + len(value)
        return Event(nodes.SET, Node(path, value, False, revision, revision), prev, revision)

    def _set(self, path: bytes, request: Request) -> Event:
        value = _bytes(request.Val)
        self._check_not_root(path)
        if request.Refresh:
            found = self.node(path)
            value = found.value or b""
        expiration_ns = _expiration(request)
        return self._place(
            nodes.SET,
            path,
            value,
            request.Dir,
            expiration_ns,
            request.Time,
            bool(request.Refresh),
        )

    def _create(self, path: bytes, request: Request) -> Event:
        self._check_not_root(path)
        self._check_ancestors(path)
        if self.store.has(path) or self.is_directory(path):
            raise NodeExists(paths.text_of(path), self.store.revision)
        expiration_ns = _expiration(request)
        return self._place(
            nodes.CREATE, path, _bytes(request.Val), request.Dir, expiration_ns, request.Time, False
        )

    def _post(self, path: bytes, request: Request) -> Event:
        """Apply a v2 POST, which creates a node with a generated name in the directory `path`.

        The generated names sort in creation order, so etcd calls these nodes in-order keys.
        """
        return self._create(self.next_in_order(path), request)

    def next_in_order(self, path: bytes) -> bytes:
        """Return the path that a POST to `path` would create, named after the next revision.

        Revisions only increase, so no two POSTs create the same name. If another kind of write or
        an import has taken the name, the entry fails instead of overwriting that node. The leader
        prevents that by choosing the name itself (see `in_order`).
        """
        return paths.below(path) + b"%020d" % (self.store.revision + 1)

    def _place(
        self,
        action: str,
        path: bytes,
        value: bytes,
        is_dir: bool,
        expiration_ns: int,
        requested_ns: int,
        refresh: bool,
    ) -> Event:
        """Create a node and its parent directories, replacing any file at `path`."""
        self._check_ancestors(path)
        prev = self.file(path)
        if prev is None and self.is_directory(path):
            raise NotAFile(paths.text_of(path), self.store.revision)
        revision = self.store.revision + 1
        puts = [
            (marker, b"", 0)
            for marker in (directory + b"/" for directory in paths.ancestors(path))
            if not self.store.has(marker)
        ]
        note = Note(action, path, is_dir, 0, expiration_ns, refresh)
        lease = self._grant(note, revision, requested_ns)
        puts.append((note.key, b"" if is_dir else value, lease))
        self._write([path] if is_dir and prev is not None else [], puts, note)
        node = Node(path, None if is_dir else value, is_dir, revision, revision, expiration_ns)
        return Event(action, node, prev, revision)

    # -- update and compare -------------------------------------------------------------------

    def _update(self, path: bytes, request: Request) -> Event:
        self._check_not_root(path)
        prev = self.node(path)
        if prev.is_dir and request.Val:
            raise NotAFile(paths.text_of(path), self.store.revision)
        return self._rewrite(nodes.UPDATE, prev, request)

    def _compare_and_swap(self, path: bytes, request: Request) -> Event:
        self._check_not_root(path)
        prev = self.node(path)
        if prev.is_dir:
            raise NotAFile(paths.text_of(path), self.store.revision)
        self._compare(prev, request)
        return self._rewrite(nodes.COMPARE_AND_SWAP, prev, request)

    def _compare(self, node: Node, request: Request) -> None:
        """Check prevValue and prevIndex, if they are set. Raises CompareFailed."""
        wanted = _bytes(request.PrevValue)
        value_holds = not wanted or node.value == wanted
        index_holds = not request.PrevIndex or node.modified == request.PrevIndex
        if value_holds and index_holds:
            return
        causes = []
        if not value_holds:
            causes.append(f"[{request.PrevValue} != {paths.text_of(node.value or b'')}]")
        if not index_holds:
            causes.append(f"[{request.PrevIndex} != {node.modified}]")
        raise CompareFailed(" ".join(causes), self.store.revision)

    def _rewrite(self, action: str, prev: Node, request: Request) -> Event:
        """Update a node in place, preserving its created index."""
        path, is_dir = prev.path, prev.is_dir
        value = (prev.value or b"") if request.Refresh else _bytes(request.Val)
        expiration_ns = _expiration(request)
        revision = self.store.revision + 1
        note = Note(action, path, is_dir, prev.created, expiration_ns, bool(request.Refresh))
        lease = self._grant(note, revision, request.Time)
        self._write([], [(note.key, b"" if is_dir else value, lease)], note)
        created = prev.created
        node = Node(path, None if is_dir else value, is_dir, revision, created, expiration_ns)
        return Event(action, node, prev, revision)

    # -- delete and expire --------------------------------------------------------------------

    def _check_delete(self, path: bytes, request: Request) -> Node:
        self._check_not_root(path)
        prev = self.node(path)
        if not prev.is_dir or request.Recursive:
            return prev
        if not request.Dir:
            raise NotAFile(paths.text_of(path), self.store.revision)
        if self.store.keys_from(path + b"/", path + b"0", 2) != [path + b"/"]:
            raise DirectoryNotEmpty(paths.text_of(path), self.store.revision)
        return prev

    def _check_compared_delete(self, path: bytes, request: Request) -> Node:
        prev = self.node(path)
        if prev.is_dir:
            cause = "" if path == paths.ROOT else paths.text_of(path)
            raise NotAFile(cause, self.store.revision)
        self._compare(prev, request)
        return prev

    def _remove(
        self, action: str, prev: Node, lease: int, budget: StepBudget
    ) -> Generator[None, None, Event]:
        """Delete a file, or a directory recursively, together with all keys of `lease`."""
        path, is_dir = prev.path, prev.is_dir
        key, range_end = (path + b"/", path + b"0") if is_dir else (path, b"")
        yield from self.store.delete_keys_steps(key, range_end, lease, budget)
        revision = self.store.revision
        self.notes.put(revision, Note(action, path, is_dir, prev.created))
        return Event(action, Node(path, None, is_dir, revision, prev.created), prev, revision)

    def _sync(self, cutoff_ns: int) -> Generator[None]:
        """Expire the nodes that are due by `cutoff_ns`, earliest first, one per revision."""
        budget = StepBudget(self.store.step_work)
        while (lease := self.expiries.first_due(cutoff_ns)) is not None:
            yield from self.end_lease_steps(lease, False, budget)
            while self.revoke_orphaned_leases(budget):
                yield

    def end_lease_steps(
        self, lease: int, own_keys_only: bool, budget: StepBudget
    ) -> Generator[None]:
        """Revoke a v2 node's lease and delete the node, so that v2 watchers see one `expire` event.

        If `own_keys_only` is true, only the keys attached to the lease are deleted, and a
        directory's children remain. etcd members apply a LeaseRevoke in that way, so a cluster with
        etcd members needs this option to stay consistent.
        """
        if self._lessor.exists(lease):
            own = self._owned_key(lease)
            kv = self.store.get(own) if own else None
            if kv is None or (own_keys_only and own.endswith(b"/")):
                yield from self.store.delete_keys_steps(b"", b"", lease, budget)
            else:
                yield from self._remove(nodes.EXPIRE, self.node_of(kv), lease, budget)
                self.stats.expire_count += 1
            self._lessor.revoke(lease)
        self.expiries.discard(lease)

    def expiry_requests_for_etcd(self, cutoff_ns: int) -> Iterator[TxnRequest | LeaseRevokeRequest]:
        """Yield v3 requests that delete the v2 nodes that have expired by `cutoff_ns`.

        A cluster with etcd members needs these requests instead of a v2 SYNC entry. etcd members do
        not apply SYNC to the v3 store, whereas v3 requests have the same effect on all members. The
        requests are idempotent.
        """
        for lease in self.expiries.due(cutoff_ns):
            key = self._owned_key(lease)
            if key.endswith(b"/"):
                is_same = Compare(
                    target=CompareTarget.LEASE, result=CompareResult.EQUAL, key=key, lease=lease
                )
                all_below = DeleteRangeRequest(key=key, range_end=key[:-1] + b"0")
                ops = [RequestOp(request_delete_range=all_below)]
                yield TxnRequest(compare=[is_same], success=ops)
            yield LeaseRevokeRequest(ID=lease)

    def revoke_orphaned_leases(self, budget: StepBudget) -> bool:
        """Revoke the v2 leases whose node was deleted or overwritten. Call after each change.

        Returns True if `budget` ran out, and the caller must then yield and call again. If v3
        clients have attached other keys to such a lease, the lease is not revoked. It becomes an
        ordinary v3 lease and expires normally.
        """
        candidates = self._lessor.with_detached_keys
        while candidates:
            lease = candidates.pop()
            if lease in self.expiries and not self._owned_key(lease):
                self.expiries.discard(lease)
                if not self._lessor.keys_from(lease, b"", 1):
                    self._lessor.revoke(lease)
            if budget.spend(_LEASE_WORK):
                return True
        candidates.clear()  # release the set's table, which does not shrink by itself
        return False

    def _owned_key(self, lease: int) -> bytes:
        """Return the key for which the v2 API granted `lease`, or b"" if the node is gone."""
        key = self.expiries.key_of(lease)
        return key if self._own_lease(key) == lease else b""

    # -- helpers -----------------------------------------------------------------------------------

    def _check_not_root(self, path: bytes) -> None:
        if path == paths.ROOT:
            raise RootReadOnly("/", self.store.revision)

    def _check_ancestors(self, path: bytes) -> None:
        for directory in paths.ancestors(path):
            if self.store.has(directory):
                raise NotADirectory(paths.text_of(directory), self.store.revision)

    def _own_lease(self, key: bytes) -> int:
        """Return the lease that the v2 API granted for a key.

        Returns 0 if there is no such lease or a v3 client has overwritten the key.
        """
        kv = self.store.get(key)
        if kv is None:
            return 0
        _, _, modified, _, _, lease = decode_kv(kv)
        note = self.notes.get(modified) if lease else None
        return lease if note is not None and note.key == key and note.expiration_ns > 0 else 0

    def _grant(self, note: Note, revision: int, requested_ns: int) -> int:
        """Grant a lease for a node written at `revision`. Return 0 if the node does not expire."""
        expiration_ns = note.expiration_ns
        if not expiration_ns:
            return 0
        lease = LEASE_BASE | revision
        # Try another ID if a client has already granted a lease with this one.
        while self._lessor.exists(lease):
            lease += 1 << 40
            if lease >> 63:
                lease = LEASE_BASE | (lease & 0xFFFFFFFFFF)
        self._lessor.grant(lease, lease_ttl_s(expiration_ns, requested_ns), self._now_s)
        self.expiries.add(lease, expiration_ns, note.key)
        return lease

    def _write(
        self, deletes: list[bytes], puts: list[tuple[bytes, bytes, int]], note: Note
    ) -> None:
        """Apply `deletes` and `puts` to the store in one revision, and store its v2 metadata,
        `note`.

        Any key in `puts` that represents a directory (`<path>/`) is hidden from v3 clients.
        """
        if len(puts) == 1 and not deletes:
            self.store.put(*puts[0])
        else:
            ops = [RequestOp(request_delete_range=DeleteRangeRequest(key=key)) for key in deletes]
            ops += [
                RequestOp(request_put=PutRequest(key=key, value=value, lease=lease))
                for key, value, lease in puts
            ]
            self.store.txn(TxnRequest(success=ops))
        for key, value, _ in puts:
            self.stats.written_bytes += _ROW_BYTES + len(key) + len(value)
        markers = [key for key, _, _ in puts if key.endswith(b"/")]
        self.store.hide(markers)
        self.notes.put(self.store.revision, note, proves=bool(markers))


def path_in_log(path: str) -> bytes | None:
    """Convert a path in a Raft entry to the client's path, by removing etcd's `/1` prefix.

    Return None for a path without that prefix, which etcd uses for internal data.
    """
    prefix = paths.LOG_PREFIX
    if path != prefix and not path.startswith(prefix + "/"):
        return None
    return paths.clean(_bytes(path[len(prefix) :]))


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def _expiration(request: Request) -> int:
    """Return the expiration in Unix nanoseconds, or 0 for never (any time before the year 2000)."""
    return request.Expiration if request.Expiration >= EXPIRATION_NS_MIN else 0
