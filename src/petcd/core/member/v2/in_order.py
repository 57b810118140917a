"""Names the key of a POST in a directory whose in-order names are beyond the store's revision.

Applying a POST names its key after the revision. etcd used its v2 index, which is usually higher,
so the new key would collide with an imported key, or sort before it. In such a directory, the
leader appends a create of a higher name to its log instead of the POST.

Why this is safe:

* One key, one event. The create takes the place of the POST, and nothing is retried or deleted.
* Order. The leader names an entry as it appends it, and Raft commits an entry only after exactly
  the entries that preceded it then. An older key is therefore in the leader's store, or comes from
  an unapplied create or POST in that log. The name exceeds the first two, and is further beyond the
  revision than unapplied POSTs can get. A POST stays a POST only if neither the store nor a create
  has a name beyond the revision, which never decreases. Deletes only remove names.
* No reuse. The name ends with the entry's index, so a late delete cannot remove a newer key.
* No divergence. Every release applies a create alike. A new rule for applying a POST would not be
  safe even behind a feature level, because a member replays its log after a rollback.

The proposer cannot choose the name: a create has no condition on other keys, and a transaction
produces neither a `create` event nor a v2 TTL. A name that a client writes with a `set` or through
v3 counts once the leader has applied that write.

A proposer recognizes its entry by comparing all bytes, so `as_proposed` reverses the change. petcd
0.4.0 cannot do that. The leader therefore changes only the POSTs that `nameable_post` has marked
with `Sorted`, a field that no release reads in a write. An older leader appends them unchanged.
"""

import re
from typing import Final

from petcd.core.member.apply import V2
from petcd.core.member.v2 import paths
from petcd.core.mvcc.store import Store
from petcd.core.raft.core import Raft
from petcd.core.raft.kinds import NO_LIMIT
from petcd.wire.v2request import Request
from petcd.wire.varint import read_varint, uvarint

_NAME_DIGITS: Final = 20
_NAME: Final = re.compile(rb"([0-9]{20})(?:/|\Z)")
_NUMBER_END: Final = 10**15  # No cluster reaches this index, so a higher name was chosen by hand.
# A name is a multiple of this number plus an entry's index. The multiple grows after a restore,
# which resets the index.
_STRIDE: Final = 10**12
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


def as_proposed(data: bytes) -> bytes:
    """Return an entry's payload as its proposer sent it, without a name that the leader added."""
    if not _is_v2(data) or _SORTED not in data or _PUT.match(data) is None:
        return data
    request = _request_of(data)
    if not request.Sorted:
        return data
    request.Method, request.Path = "POST", request.Path.rpartition("/")[0]
    return _with_request(data, request)


class InOrderNames:
    """The leader's choice of names. It examines an entry at most once per term, for a POST."""

    def __init__(self, raft: Raft, store: Store) -> None:
        self._raft = raft
        self._store = store
        self._term = 0
        self._examined_index = 0
        # directory prefix -> (its last unapplied create's index, the highest name), in log order
        self._unapplied: dict[bytes, tuple[int, int]] = {}

    def assign(self, payloads: list[bytes]) -> list[bytes]:
        """Return the payloads to append for a batch of proposals.

        The names are valid only at the current end of this leader's log. The caller must append the
        result immediately or discard it, and never forward it.
        """
        self._examine_log()
        in_batch: dict[bytes, int] = {}
        result: list[bytes] = []
        for index, proposed in enumerate(payloads, self._raft.log.last_index() + 1):
            data = self._named(proposed, index, in_batch)
            prefix, number = _created_name(data)
            if number:
                in_batch[prefix] = max(number, in_batch.get(prefix, 0))
            result.append(data)
        return result

    def _named(self, data: bytes, index: int, in_batch: dict[bytes, int]) -> bytes:
        """Return a create in place of a POST that needs a name, and otherwise `data`."""
        directory = _path_after(_POST, data)
        if not directory:
            return data
        prefix, revision = paths.below(directory), self._store.revision
        _, in_log = self._unapplied.get(prefix, (0, 0))
        taken = max(in_log, in_batch.get(prefix, 0), self._stored_from(prefix, revision + 1))
        if taken <= revision:
            return data
        request = _request_of(data)
        if not request.Sorted:
            return data
        number, taken = 0, max(taken, revision + _STRIDE)
        while taken and (above := _name_above(taken, index)) < _NUMBER_END:
            number, taken = above, self._stored_from(prefix, above)
        if not number:  # Later searches would not find a higher name.
            return data
        request.Method, request.Path = "PUT", f"{request.Path}/{number:020d}"
        return _with_request(data, request)

    def _stored_from(self, prefix: bytes, number: int) -> int:
        """Return a directory's lowest stored name that is at least `number`, or 0."""
        start, end = prefix + b"%020d" % number, prefix + b"%020d" % _NUMBER_END
        for _ in range(_SEARCHED_KEYS_MAX):
            keys = self._store.keys_from(start, end, 1)
            if not keys:
                break
            name = _NAME.match(keys[0], len(prefix))
            if name is not None:
                return int(name[1])
            start = keys[0] + b"\0"
        return 0

    def _examine_log(self) -> None:
        log, unapplied = self._raft.log, self._unapplied
        if self._term != self._raft.term:  # another leader may have replaced uncommitted entries
            self._term, self._examined_index = self._raft.term, 0
            unapplied.clear()
        while unapplied:
            oldest, (index, _) = next(iter(unapplied.items()))
            if index > log.applied:
                break
            del unapplied[oldest]
        for entry in log.entries(max(self._examined_index, log.applied) + 1, NO_LIMIT):
            prefix, number = _created_name(entry.data)
            if number:
                _, highest = unapplied.pop(prefix, (0, 0))
                unapplied[prefix] = entry.index, max(number, highest)
        self._examined_index = log.last_index()


def _name_above(number: int, index: int) -> int:
    """Return the lowest name above `number` that ends with `index`."""
    return number + 1 + (index - number - 1) % _STRIDE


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
