"""Draws the requests of a run, and computes the results of ranges with filters and sort orders."""

from operator import attrgetter
from random import Random
from typing import Any

from petcd.wire.kv import RangeRequest, SortOrder, SortTarget
from sim.check import history as h
from sim.check.model import Model, within

LEASES = (1, 2, 3)
LARGE_VALUE_BYTES = 100_000
FILTERS = ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")
_SORT_FIELDS: dict[int, str] = {
    SortTarget.KEY: "key",
    SortTarget.VERSION: "version",
    SortTarget.CREATE: "create_revision",
    SortTarget.MOD: "mod_revision",
    SortTarget.VALUE: "value",
}


class Requests:
    """Draws requests for `model`. A write changes adjacent keys, so most blocks stay unchanged."""

    def __init__(self, random: Random, model: Model, key_count: int, large_share: float) -> None:
        self._random, self._model, self._large_share = random, model, large_share
        self.keys = [b"/%02d/%d/%d" % (n // 100, n // 10 % 10, n % 10) for n in range(key_count)]
        self._spans = (2, 5, 12, key_count // 8, key_count // 3, key_count)
        self._hot_key = random.choice(self.keys)  # has a long history
        self._written = 0  # the position in `keys` of the last write

    def _happens(self, probability: float) -> bool:
        return self._random.random() < probability

    def _adjacent_keys(self) -> list[bytes]:
        span = self._random.randint(1, self._random.choice(self._spans))
        if self._happens(0.7):
            self._written = self._random.randrange(len(self.keys))
        first = max(0, self._written - self._random.randrange(span))
        return self.keys[first : first + span]

    def key_range(self) -> tuple[bytes, bytes]:
        """Return the key and the range end of a read or a watch."""
        key, other = sorted(self._random.sample(self.keys, 2))
        prefix = key[: self._random.randint(1, len(key))]
        past_prefix = prefix[:-1] + bytes([prefix[-1] + 1])
        ranges = ((key, other), (prefix, past_prefix), (b"\0", b"\0"), (key, b"\0"), (key, b""))
        return self._random.choices((*ranges, (self._hot_key, b"")), (3, 3, 3, 1, 0.5, 1))[0]

    def revision(self) -> int:
        """Return a past revision, usually a recent one. It may be compacted."""
        model = self._model
        oldest = max(model.revision - self._random.choice((1, 4, 15, 1000)), model.compact_revision)
        return max(1, self._random.randint(oldest, model.revision) - self._happens(0.03))

    # -- writes ------------------------------------------------------------------------------------

    def write(self) -> Any:
        """Return a put, a delete, a revocation or a transaction."""
        makers = (self._single_put, self._delete, self._revoke, self._puts, self._mixed_txn)
        return self._random.choices(makers, (4, 3, 0.3, 3, 2))[0]()

    def _put(self, key: bytes, lease: int = 0) -> h.Put:
        value = b"%d" % self._random.randrange(20)
        padding = bytes(LARGE_VALUE_BYTES * self._happens(self._large_share))
        return h.Put(key, value + padding, lease, prev_kv=self._happens(0.05))

    def _lease(self) -> int:
        return self._random.choice(LEASES) * self._happens(0.3)

    def _single_put(self) -> h.Put:
        keys = [self._hot_key] if self._happens(0.4) else self._adjacent_keys()
        return self._put(self._random.choice(keys), self._lease())

    def _delete(self) -> h.Delete:
        keys = [self._hot_key] if self._happens(0.2) else self._adjacent_keys()
        keys = keys if self._happens(0.3) else keys[: len(self.keys) // 10]
        return h.Delete(keys[0], keys[-1] + b"\0" if keys[1:] else b"", self._happens(0.3))

    def _revoke(self) -> h.Revoke:
        return h.Revoke(self._random.choice(LEASES))

    def _puts(self) -> h.Txn:
        keys, lease = self._adjacent_keys(), self._lease()
        chosen = self._random.sample(keys, self._random.randint(len(keys) // 2, len(keys)))
        return h.Txn((), tuple(self._put(key, lease) for key in chosen))

    def _mixed_txn(self) -> h.Txn:
        """Return a transaction with a comparison of a range, and reads between its writes."""
        random, delete = self._random, self._delete()
        keys = [k for k in self._adjacent_keys()[:20] if not within(k, delete.key, delete.end)]
        reads = [
            h.Range(*self.key_range(), limit=random.choice((0, 2, 9)), keys_only=self._happens(0.3))
            for _ in range(2)
        ]
        operations = [delete, *reads, *map(self._put, keys)]
        random.shuffle(operations)
        key, end = self.key_range()
        target, result = random.choice(("mod", "create")), random.choice(("less", "greater"))
        compare = h.Compare(key, target, result, self.revision(), end)
        return h.Txn((compare,), tuple(operations), tuple(reversed(operations)))

    # -- reads -------------------------------------------------------------------------------------

    def range(self) -> RangeRequest:
        """Return a range, which may have a past revision, filters, a sort order and a limit."""
        random, (key, end) = self._random, self.key_range()
        request = RangeRequest(key=key, range_end=end, limit=random.choice((0, 1, 1, 2, 9, 60)))
        request.revision = self.revision() * self._happens(0.4)
        request.count_only, request.keys_only = self._happens(0.05), self._happens(0.2)
        if self._happens(0.3):  # as a lock does
            request.sort_target, request.sort_order = SortTarget.CREATE, random.randint(1, 2)
        elif self._happens(0.5):
            request.sort_target = random.choice((SortTarget.KEY, *_SORT_FIELDS))
            request.sort_order = random.randrange(3)
        for name in random.sample(FILTERS, random.choice((0, 0, 1, 1, 2))):
            setattr(request, name, self.revision())
        return request

    def watch(self) -> h.Watch:
        """Return a watch, which usually starts in the history."""
        start = self._random.choice((0, self._model.revision + 2, *[self.revision()] * 8))
        watch = h.Watch(*self.key_range(), start, prev_kv=self._happens(0.4))
        return watch._replace(no_put=self._happens(0.1), no_delete=self._happens(0.1))


def expected_range(model: Model, request: RangeRequest) -> Any:
    """Return what etcd responds to a range request."""
    whole = model.read(h.Range(request.key, request.range_end, request.revision))
    if type(whole) is h.Refused:
        return whole
    if request.count_only:
        return h.RangeResponse((), whole.total)
    low_mod, high_mod, low_create, high_create = filters = attrgetter(*FILTERS)(request)
    kvs = [
        kv
        for kv in whole.kvs
        if low_mod <= kv.mod_revision <= (high_mod or model.revision)
        and low_create <= kv.create_revision <= (high_create or model.revision)
    ]
    if request.limit and request.sort_order == SortOrder.NONE and not any(filters):
        del kvs[request.limit + 1 :]  # etcd applies this limit before it sorts
    is_descending = request.sort_order == SortOrder.DESCEND
    kvs.sort(key=attrgetter(_SORT_FIELDS[request.sort_target]), reverse=is_descending)
    shown = kvs[: request.limit or None]
    if request.keys_only:
        shown = [kv._replace(value=b"") for kv in shown]
    return h.RangeResponse(tuple(shown), whole.total, len(shown) < len(kvs))
