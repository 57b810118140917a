"""Builds the requests of the Claims service: a claim that the member chooses, and its time."""

from collections.abc import Sequence
from functools import partial
from math import ceil
from typing import NamedTuple

from petcd.client import methods
from petcd.client.requests.call import Call
from petcd.client.requests.txn import read_responses, txn_fields
from petcd.client.requests.view import View
from petcd.client.results import KeyValue, TransactionResult
from petcd.client.transactions import Txn
from petcd.wire.fast.hot_client import pair_of
from petcd.wire.take import NOW, NowResponse, TakeRequest, TakeResponse


class Source(NamedTuple):
    """The keys from `prefix` to `end`. The claim of `prefix + X` is `claims + X`.

    The keys that start with `end` are delayed.
    """

    prefix: str
    end: str
    claims: str
    signals: Sequence[str]
    """The prefixes in which a put ends a wait."""


class Taken(NamedTuple):
    """The claimed key, if any. `result` has succeeded if a key was claimed."""

    pair: KeyValue[bytes] | None
    is_timed: bool
    """False for a member of 0.7.0, which moves no delayed key."""
    result: TransactionResult[bytes]


def take(
    view: View[bytes],
    source: Source,
    extra: Txn,
    *,
    lease: int,
    value: bytes,
    wait_s: float,
    after: int,
) -> Call[Taken]:
    """Claim the first free key in a transaction that includes `extra`. The member appends the
    time to the claim's `value`.

    The member waits for up to `wait_s`, unless a signal was put after the revision `after`.
    """
    fields = txn_fields(view, extra)
    fields["source_prefix"], fields["source_end"] = view.key(source.prefix), view.key(source.end)
    fields["claim_prefix"] = view.key(source.claims)
    fields["lease"], fields["claim_value"] = lease, value
    fields["timed"] = True
    if wait_s > 0:
        signals = [view.keys(prefix=prefix) for prefix in source.signals]
        fields["signals"] = [{"key": key, "range_end": end} for key, end in signals]
        fields["wait_ms"], fields["signal_revision"] = ceil(wait_s * 1000), after
    request, decode = TakeRequest.encode_fields(fields), partial(_taken, view, extra)
    return Call(methods.TAKE, request, decode, what="claim a key of", key=source.prefix)


def _taken(view: View[bytes], extra: Txn, encoded: bytes) -> Taken:
    response = TakeResponse.decode(encoded)
    revision = 0 if response.header is None else response.header.revision
    if response.kv is not None:
        return Taken(
            view.kv(pair_of(response.kv)), response.timed, TransactionResult(True, [], revision)
        )
    responses = read_responses(view, extra.otherwise, response.responses)
    return Taken(None, response.timed, TransactionResult(False, responses, revision))


class Moment(NamedTuple):
    """A time in ms since 1970, and the store's revision then, or 0 if that is unknown."""

    time_ms: int
    revision: int


def now() -> Call[Moment]:
    """Read the member's clock."""
    return Call(NOW, b"", _moment, True, "read of the cluster's clock")


def _moment(encoded: bytes) -> Moment:
    response = NowResponse.decode(encoded)
    return Moment(response.time_ms, 0 if response.header is None else response.header.revision)
