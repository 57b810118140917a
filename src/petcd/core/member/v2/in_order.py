"""Names the key of a POST in a directory whose in-order names are beyond the store's revision.

Applying a POST names its key after the revision. etcd used its v2 index, which is usually higher,
so the new key would collide with an imported key, or sort before it. In such a directory, the
leader appends a create of the next higher name to its log instead of the POST.

Why this is safe:

* One key, one event. The create takes the place of the POST, and nothing is retried or deleted.
* Order. The leader names an entry as it appends it, and Raft commits an entry only after exactly
  the entries that preceded it then. An older key is therefore in the leader's store, or comes from
  an unapplied create or POST in that log. The name exceeds all three. A POST stays a POST only if
  neither the store nor a create has a name beyond the revision, which never decreases.
* No reuse, so a late delete cannot remove a newer key. Every member stores the range of names that
  leaders have given in a directory, which outlasts compactions, restarts and the directory itself.
  A name exceeds that range, and a POST that could fall into the range gets a name. A name also
  exceeds the deleted keys in the history. Two cases remain: a POST that stays a POST can repeat a
  deleted imported name, and a continuous backup restores the range only as of its last snapshot.
* Naming ends. A POST adds one to both the name and the revision, and any other write adds only to
  the revision. Once the revision has caught up, every release names the directory's keys alike.
* No divergence. Every release applies a create alike, and no result depends on the stored range. A
  new rule for applying a POST, or an entry that raises the revision, would not be safe even behind
  a feature level, because a member replays its log after a rollback.
* Mixed clusters. The leader names nothing while a member runs etcd, and v2 writes are rejected.

The proposer cannot choose the name: a create has no condition on other keys, and a transaction
produces neither a `create` event nor a v2 TTL. A name that a client writes with a `set` or through
v3 counts once the leader has applied that write.

A proposer recognizes its entry by comparing all bytes, so `note_applied` reverses the change. The
leader changes only the POSTs that `nameable_post` has marked with `Sorted`, which no write
otherwise uses, so that every member can tell a named POST from a client's create.
"""

import re
from collections.abc import Callable
from hashlib import sha256
from struct import Struct
from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.member.apply import V2, Applier
from petcd.core.member.meta import META
from petcd.core.member.v2 import paths
from petcd.core.raft.state import State
from petcd.wire.v2request import Request
from petcd.wire.varint import read_varint, uvarint

KeysFrom = Callable[[bytes, bytes, int], list[bytes]]

_NAME_DIGITS: Final = 20
_NAME: Final = re.compile(rb"([0-9]{20})(?:/|\Z)")
_NUMBER_END: Final = 2**49  # No cluster reaches this index, so a higher name was chosen by hand.
_RANGE: Final = Struct(">QQ")  # the first and the last name that leaders have given in a directory
# A search looks past this many keys that only start like a name, such as `<name>.bak`.
_SEARCHED_KEYS_MAX: Final = 256

# The following encodings spare nearly all entries from being decoded.
_V2_TAG: Final = V2 << 3 | 2
# An entry up to its path: the request's length, ID and method.
_HEAD: Final = rb"\x12[\x80-\xff]*[\0-\x7f]\x08[\x80-\xff]*[\0-\x7f]\x12%b\x1a"
_POST: Final = re.compile(_HEAD % b"\x04POST")
_PUT: Final = re.compile(_HEAD % b"\x03PUT")
_SORTED: Final = b"\x60\x00\x68\x01\x70\x00"  # Recursive unset, Sorted set, Quorum unset


def nameable_post(request: Request) -> Request:
    """Mark a POST as one that the leader may name, and return it.

    The options that a POST ignores get the values that a create needs.
    """
    request.Sorted, request.PrevExist = True, False
    request.PrevValue, request.PrevIndex, request.Recursive, request.Refresh = "", 0, False, None
    return request


def is_post(data: bytes) -> bool:
    """Return whether an entry's payload is a v2 POST."""
    return _is_v2(data) and _POST.match(data) is not None


class InOrderNames:
    """The leader's choice of names, and every member's record of them."""

    def __init__(self, raft: State, applier: Applier, backend: Buckets) -> None:
        self._raft = raft
        self._applier = applier
        self._store = applier.store
        self._backend = backend
        self._term = 0
        self._examined_index = 0
        # directory prefix -> (its last entry's index, the highest name, its last POST's index),
        # in log order. A discarded batch leaves values that are too high, which only skips names.
        self._unapplied: dict[bytes, tuple[int, int, int]] = {}

    def assign(self, payloads: list[bytes]) -> list[bytes]:
        """Return the payloads to append for a batch of proposals.

        The names are valid only at the current end of this leader's log. The caller must append the
        result immediately or discard it, and never forward it.
        """
        if self._applier.membership.has_started_etcd:
            return payloads
        self._examine_log()
        result: list[bytes] = []
        for index, proposed in enumerate(payloads, self._raft.log.last + 1):
            result.append(self._named(proposed, index))
            self._note_unapplied(result[-1], index)
        return result

    def note_applied(self, data: bytes) -> bytes:
        """Record a name that a leader added to an entry, and return the payload as proposed."""
        if not _is_v2(data) or _SORTED not in data or _PUT.match(data) is None:
            return data
        request = _request_of(data)
        if not request.Sorted:
            return data
        prefix, number = _created_name(data)
        if self._store.any_below(prefix + b"%020d" % number):  # A rejected create uses no name.
            first, _ = self._given(prefix)
            self._backend.put(META, _range_key(prefix), _RANGE.pack(first or number, number))
        request.Method, request.Path = "POST", request.Path.rpartition("/")[0]
        return _with_request(data, request)

    def _named(self, data: bytes, index: int) -> bytes:
        """Return a create in place of a POST that needs a name, and otherwise `data`."""
        directory = _path_after(_POST, data)
        number = self._name(paths.below(directory), index) if directory else 0
        if not 0 < number < _NUMBER_END:
            return data
        request = _request_of(data)
        if not request.Sorted:
            return data
        request.Method, request.Path = "PUT", f"{request.Path}/{number:020d}"
        return _with_request(data, request)

    def _name(self, prefix: bytes, index: int) -> int:
        """Return the name for the POST at `index`, or 0 if its revision is a correct name."""
        store = self._store
        _, in_log, post_index = self._unapplied.get(prefix, (0, 0, 0))
        first, last = self._given(prefix)
        taken = max(in_log, last if first <= self._revision_max(index) else 0)
        if taken <= store.revision and not _lowest(store.keys_from, prefix, store.revision + 1):
            return 0
        taken = max(taken, last, self._revision_max(post_index))
        taken = _highest(store.keys_from, prefix, taken)
        return _highest(store.deleted_keys_from, prefix, taken) + 1

    def _given(self, prefix: bytes) -> tuple[int, int]:
        """Return the range of names that leaders have given in a directory, or (0, 0)."""
        row = self._backend.get(META, _range_key(prefix))
        first, last = (0, 0) if row is None else _RANGE.unpack(row)
        return first, last

    def _revision_max(self, index: int) -> int:
        """Return an upper bound for the revision of the POST at `index`.

        An entry adds at most one revision and one node with a TTL. Only a SYNC adds more revisions,
        one for each node that expires.
        """
        entries_before = index - self._raft.log.applied - 1
        if entries_before < 0:
            return self._store.revision
        expiring = len(self._applier.v2.expiries) if entries_before else 0
        return self._store.revision + 2 * entries_before + expiring + 1

    def _examine_log(self) -> None:
        log, unapplied = self._raft.log, self._unapplied
        if self._term != self._raft.term:  # another leader may have replaced uncommitted entries
            self._term, self._examined_index = self._raft.term, 0
            unapplied.clear()
        while unapplied:
            oldest, (index, _, _) = next(iter(unapplied.items()))
            if index > log.applied:
                break
            del unapplied[oldest]
        for entry in log.between(max(self._examined_index, log.applied), log.last):
            self._note_unapplied(entry.data, entry.index)
        self._examined_index = log.last

    def _note_unapplied(self, data: bytes, index: int) -> None:
        directory = _path_after(_POST, data)
        prefix, number = (paths.below(directory), 0) if directory else _created_name(data)
        if prefix:
            _, taken, post_index = self._unapplied.pop(prefix, (0, 0, 0))
            self._unapplied[prefix] = index, max(number, taken), index if directory else post_index


def _range_key(prefix: bytes) -> bytes:
    return b"petcdNames/" + sha256(prefix).digest()  # A path can be too long for a row's key.


def _lowest(keys_from: KeysFrom, prefix: bytes, number: int) -> int:
    """Return a directory's lowest name that is at least `number`, or 0."""
    start, end = prefix + b"%020d" % number, prefix + b"%020d" % _NUMBER_END
    for _ in range(_SEARCHED_KEYS_MAX):
        keys = keys_from(start, end, 1)
        if not keys:
            break
        name = _NAME.match(keys[0], len(prefix))
        if name is not None:
            return int(name[1])
        start = keys[0] + b"\0"
    return 0


def _highest(keys_from: KeysFrom, prefix: bytes, number: int) -> int:
    """Return a directory's highest name by bisection, or `number` if no name is higher."""
    probe, end = number + 1, _NUMBER_END
    while probe < end:
        found = _lowest(keys_from, prefix, probe)
        number, end = (found, end) if found else (number, probe)
        probe = (number + end + 1) // 2
    return number


def _created_name(data: bytes) -> tuple[bytes, int]:
    """Return the directory prefix and the in-order name that an entry creates, or (b"", 0)."""
    path = _path_after(_PUT, data)
    prefix, name = path[:-_NAME_DIGITS], path[-_NAME_DIGITS:]
    is_name = prefix.endswith(b"/") and name.isdigit() and int(name) < _NUMBER_END
    return (prefix, int(name)) if is_name and _request_of(data).PrevExist is False else (b"", 0)


def _is_v2(data: bytes) -> bool:
    return len(data) > 0 and data[0] == _V2_TAG


def _path_after(head: re.Pattern[bytes], data: bytes) -> bytes:
    """Return the client's path in an entry that starts with `head`, or b"" for other entries."""
    match = head.match(data) if _is_v2(data) else None
    if match is None:
        return b""
    size, start = read_varint(data, match.end())
    return data[start + len(paths.LOG_PREFIX) : start + size] or paths.ROOT


def _request_of(data: bytes) -> Request:
    size, start = read_varint(data, 1)
    return Request.decode(data[start : start + size])


def _with_request(data: bytes, request: Request) -> bytes:
    """Replace an entry's request, and keep its header and stamp."""
    size, start = read_varint(data, 1)
    body = request.encode()
    return b"".join((data[:1], uvarint(len(body)), body, data[start + size :]))
