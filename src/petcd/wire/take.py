"""Messages of the Claims service, whose Take claims the first free key of a range, or waits.

    source_prefix + X    a source key
    claim_prefix + X     its twin; the source key is free while the twin is absent or has no lease
    source_end + DUE/X   with `timed`, a key that becomes the source key X at the time DUE

`api.v3.take` has the handler. etcd and petcd before 0.7.0 respond with the status Unimplemented.
"""

from petcd.wire.codec import BOOL, BYTES, INT64, REPEATED, Message, field
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Compare, KeyValue, RequestOp, ResponseOp

NOW = b"/petcd.Claims/Now"
SIGNALS_MAX = 4
"""The most signals in one request. The member watches each signal for as long as a call waits."""


class Signal(Message):
    """A key, or a range in the form of a RangeRequest, in which a put ends a wait."""

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)


class TakeRequest(Message):
    """Claim the first free key in [source_prefix, source_end).

    If `compare` holds, one transaction puts the twin with `claim_value` and `lease`, rewrites the
    source key with its own value and lease, and runs `success`. The caller needs the permissions
    for that transaction, and read permission for the source range, its twins and the signals.

    Before a claim, the member makes a linearizable read, so it takes the first key that was free
    when the call began. The claim adds two comparisons and three operations to the caller's.

    Neither prefix may start with the other, and `lease` must not be 0.

    If no key is free, the call waits for up to `wait_ms`. It may return earlier. A put in `signals`
    after `signal_revision` ends the wait of one call: the newest with the same range and signals.
    The member knows nothing about the time before the first call with these ranges and signals, so
    a caller should keep them constant, and pass the revision of its last response.

    With `timed`, the member appends its time to `claim_value`, and first moves the due keys to the
    source range, with their values and leases. Both times are in milliseconds since 1970,
    and DUE has 13 digits. The caller needs the permissions for those moves.
    """

    source_prefix: bytes = field(1, BYTES)
    source_end: bytes = field(2, BYTES)  # within the prefix; empty: the end of the prefix
    claim_prefix: bytes = field(3, BYTES)
    lease: int = field(4, INT64)
    claim_value: bytes = field(5, BYTES)
    wait_ms: int = field(6, INT64)  # 0: do not wait
    compare: list[Compare] = field(7, Compare, REPEATED)
    success: list[RequestOp] = field(8, RequestOp, REPEATED)
    failure: list[RequestOp] = field(9, RequestOp, REPEATED)  # only ranges
    signals: list[Signal] = field(10, Signal, REPEATED)
    signal_revision: int = field(11, INT64)
    timed: bool = field(12, BOOL)


class EncodedTake(Message):
    """A `TakeRequest` whose comparisons and operations are not decoded."""

    source_prefix: bytes = field(1, BYTES)
    source_end: bytes = field(2, BYTES)
    claim_prefix: bytes = field(3, BYTES)
    lease: int = field(4, INT64)
    claim_value: bytes = field(5, BYTES)
    wait_ms: int = field(6, INT64)
    compare: list[bytes] = field(7, BYTES, REPEATED)
    success: list[bytes] = field(8, BYTES, REPEATED)
    failure: list[bytes] = field(9, BYTES, REPEATED)
    signals: list[Signal] = field(10, Signal, REPEATED)
    signal_revision: int = field(11, INT64)
    timed: bool = field(12, BOOL)


class TakeResponse(Message):
    """The outcome of a TakeRequest, at the revision in `header`.

    With `kv`, that source key was claimed, and `responses` belong to `success`. Otherwise nothing
    was written, and `responses` belong to `failure`. Either `compare` did not hold, and `rejected`
    is set, or a linearizable read found no free key.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    kv: KeyValue | None = field(2, KeyValue)  # the source key after the claim
    rejected: bool = field(3, BOOL)
    responses: list[ResponseOp] = field(4, ResponseOp, REPEATED)
    timed: bool = field(5, BOOL)  # as in the request; petcd 0.7.0 ignores that field


class NowRequest(Message):
    """Read the clock by which Take moves delayed keys, after a linearizable read."""


class NowResponse(Message):
    """The member's time in milliseconds since 1970."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    time_ms: int = field(2, INT64)
