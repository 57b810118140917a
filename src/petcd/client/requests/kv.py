"""Builds the requests that read, write and compact keys."""

from functools import partial
from typing import Any

from petcd.client import methods
from petcd.client.errors import invalid
from petcd.client.requests.call import Call, done
from petcd.client.requests.view import Text, View
from petcd.client.results import DeleteResult, KeyValue, Page, PutResult
from petcd.client.transactions import Delete, Get, HasId, Put
from petcd.wire.fast.hot_client import pair_of, put_pair, range_one, read_range
from petcd.wire.kv import (
    CompactionRequest,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    SortOrder,
    SortTarget,
)

Fields = dict[str, Any]
"""The argument of `Message.encode_fields`."""

_TARGETS = {
    "key": SortTarget.KEY,
    "version": SortTarget.VERSION,
    "create_revision": SortTarget.CREATE,
    "revision": SortTarget.MOD,
    "value": SortTarget.VALUE,
}


def get[V](
    view: View[V], key: Text, revision: int = 0, serializable: bool = False
) -> Call[KeyValue[V] | None]:
    """Read one key."""
    raw = view.key(key)
    if revision or serializable:
        request = RangeRequest(key=raw, revision=revision, serializable=serializable).encode()
    else:
        request = range_one(raw)
    return Call(methods.RANGE, request, view.got, True, "get", serializable, key)


def page[V](view: View[V], wanted: Get) -> Call[Page[V]]:
    """Read a range of keys."""
    request = RangeRequest.encode_fields(range_fields(view, wanted))
    what = f"range {shown(wanted)}"
    return Call(methods.RANGE, request, partial(read_page, view), True, what, wanted.serializable)


def read_page[V](view: View[V], response: bytes) -> Page[V]:
    """Decode a RangeResponse to a `Page`."""
    revision, pairs, more, count = read_range(response)
    return Page([view.kv(pair) for pair in pairs], revision=revision, count=count, more=more)


def range_message(view: View[Any], wanted: Get) -> RangeRequest:
    """Build the RangeRequest for a `Get`. Raises TypeError or InvalidArgument."""
    return RangeRequest(**range_fields(view, wanted))


def range_fields(view: View[Any], wanted: Get) -> Fields:
    """Return the fields of the RangeRequest for a `Get`. Raises TypeError or InvalidArgument."""
    key, end = view.keys(wanted.key, prefix=wanted.prefix, start=wanted.start, end=wanted.end)
    target = _TARGETS.get(wanted.sort)
    if target is None:
        raise TypeError(f"sort={wanted.sort!r}: must be one of {', '.join(_TARGETS)}")
    order = SortOrder.ASCEND if target else SortOrder.NONE  # Results are in key order by default.
    return {
        "key": key,
        "range_end": end,
        "limit": wanted.limit,
        "revision": wanted.revision,
        "sort_order": SortOrder.DESCEND if wanted.descending else order,
        "sort_target": target,
        "serializable": wanted.serializable,
        "keys_only": wanted.keys_only,
        "count_only": wanted.count_only,
        "min_mod_revision": wanted.min_revision,
        "max_mod_revision": wanted.max_revision,
        "min_create_revision": wanted.min_create_revision,
        "max_create_revision": wanted.max_create_revision,
    }


def shown(wanted: Get | Delete) -> str:
    """Format the arguments that select an operation's keys (`key`, or `prefix`, `start` and `end`)
    for an error message."""
    if wanted.key is not None:
        return f"{wanted.key!r:.80}"
    words = ((name, getattr(wanted, name)) for name in ("prefix", "start", "end"))
    return " ".join(f"{name}={text!r:.80}" for name, text in words if text is not None)


def put[V](view: View[V], wanted: Put) -> Call[PutResult[V]]:
    """Build a put request. Unlike `put_value`, this function supports every option of `Put`."""
    if wanted.value is ... or wanted.keep_lease or wanted.previous:
        request = PutRequest.encode_fields(put_fields(view, wanted))
        return Call(methods.PUT, request, view.has_put, False, "put", False, wanted.key)
    return put_value(view, wanted.key, wanted.value, wanted.lease)


def put_value[V](
    view: View[V], key: Text, value: Any, lease: HasId | int | None
) -> Call[PutResult[V]]:
    """Write a key with only a value and an optional lease. This is the fast path for most puts."""
    given = 0 if lease is None else lease_id(lease)
    request = put_pair(view.key(key), view.codec.encode(value), given)
    return Call(methods.PUT, request, view.has_put, False, "put", False, key)


def put_fields(view: View[Any], wanted: Put) -> Fields:
    """Return the fields of the PutRequest for a `Put`. Raises TypeError or InvalidArgument."""
    keeps_value = wanted.value is ...
    if keeps_value and wanted.lease is None and not wanted.keep_lease:
        raise TypeError("a put needs a value, or lease=... to change only the lease")
    if wanted.keep_lease and wanted.lease is not None:
        raise TypeError("a put takes either lease=... or keep_lease=True, not both")
    return {
        "key": view.key(wanted.key),
        "value": b"" if keeps_value else view.codec.encode(wanted.value),
        "lease": lease_id(wanted.lease),
        "prev_kv": wanted.previous,
        "ignore_value": keeps_value,
        "ignore_lease": wanted.keep_lease,
    }


def lease_id(lease: HasId | int | None) -> int:
    """Return the ID of a lease, or 0 for None."""
    if lease is None:
        return 0
    return lease if isinstance(lease, int) else lease.id


def delete[V](view: View[V], wanted: Delete) -> Call[DeleteResult[V]]:
    """Delete a key, or the keys of a range."""
    request = DeleteRangeRequest.encode_fields(delete_fields(view, wanted))
    decode = partial(_delete_result, view)
    return Call(methods.DELETE_RANGE, request, decode, what=f"delete {shown(wanted)}")


def delete_fields(view: View[Any], wanted: Delete) -> Fields:
    """Return the fields of a `Delete`'s DeleteRangeRequest. Raises TypeError or InvalidArgument."""
    key, end = view.keys(wanted.key, prefix=wanted.prefix, start=wanted.start, end=wanted.end)
    if end and wanted.prefix is None and not wanted.start:  # etcd rejects an empty start too.
        raise invalid(r"a range to delete needs a start; pass start='\0' for the first key")
    return {"key": key, "range_end": end, "prev_kv": wanted.previous}


def _delete_result[V](view: View[V], response: bytes) -> DeleteResult[V]:
    return read_deletion(view, DeleteRangeResponse.decode(response))


def read_deletion[V](view: View[V], response: DeleteRangeResponse) -> DeleteResult[V]:
    """Convert a DeleteRangeResponse to a `DeleteResult`."""
    previous = [view.kv(pair_of(kv)) for kv in response.prev_kvs]
    revision = 0 if response.header is None else response.header.revision
    return DeleteResult(response.deleted, previous, revision=revision)


def compact(revision: int, physical: bool = False) -> Call[None]:
    """Discard the key history before `revision`."""
    request = CompactionRequest(revision=revision, physical=physical).encode()
    return Call(methods.COMPACT, request, done, what=f"compact {revision}")
