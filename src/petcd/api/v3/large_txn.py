"""Prepares a transaction that has too many fields to be handled in one step.

    decode -> validate -> count against the quota -> check permissions -> make canonical

The checks and their order are those of `KvService.txn`. A legal nested transaction can have 200,000
operations, and their objects take many times the size of the request. That memory is charged to the
memory budget while the objects are being created. A write of moderate size keeps its objects until
it is applied (see `Applier.remember`). Any other write frees them in steps, and is decoded again.

A small transaction also takes this path if `needs_revision_check` is true for it.
"""

from collections.abc import Generator
from typing import Final, NamedTuple

from petcd.api.service_host import Host
from petcd.base.memory_budget import holder_of
from petcd.base.scheduler import Wakeup
from petcd.core.auth import AuthError
from petcd.core.auth.errors import OldRevision
from petcd.core.member.errors import QuotaExceeded
from petcd.core.member.quota import txn_cost_steps
from petcd.core.mvcc.errors import Compacted, FutureRevision, MvccError
from petcd.core.mvcc.validation import check_txn_steps, is_readonly
from petcd.transport.http2.call import UnaryCall
from petcd.wire.canonical import is_canonical_steps
from petcd.wire.kv import TxnRequest
from petcd.wire.stepwise import decode_steps, encode_steps, release_steps

# An estimate of the memory for the objects that one step of the decoder creates.
STEP_MEMORY_BYTES: Final = 24 << 10
# A write keeps at most this much memory in objects, which is little enough to be freed at once.
KEPT_BYTES_MAX: Final = 64 * STEP_MEMORY_BYTES


class Write(NamedTuple):
    """A checked transaction to propose.

    `body` is its canonical encoding. `request`, if kept, is its decoded form, whose objects take
    about `objects_bytes`.
    """

    body: bytes
    request: TxnRequest | None = None
    objects_bytes: int = 0


def needs_revision_check(host: Host, request: TxnRequest) -> bool:
    """Whether a writing transaction's read revisions must be checked before it is proposed.

    When etcd 3.5 and 3.6 apply a transaction from another member, they skip its top-level ranges.
    They would apply the writes of a transaction that petcd rejects for an unavailable revision.
    """
    membership = host.member.membership
    is_mixed = membership.has_started_etcd and membership.etcd_version < (3, 7)
    return is_mixed and bool(_read_revisions(request))


def _read_revisions(request: TxnRequest) -> list[int]:
    ranges = [op.request_range for op in (*request.success, *request.failure)]
    return [one.revision for one in ranges if one is not None and one.revision]


class LargeTxn:
    """The preparation of one transaction."""

    def __init__(self, host: Host, call: UnaryCall, body: bytes) -> None:
        self._host = host
        self._call = call
        self._body = body
        self._reserved_bytes = 0

    def steps(self) -> Generator[object, None, Write | TxnRequest]:
        """Return the write to propose, or the decoded request if the transaction only reads.

        Raises the error to respond with.
        """
        try:
            request = yield from self._decode()
            try:
                yield from check_txn_steps(request, self._host.max_txn_ops)
                if is_readonly(request):  # such a transaction is never nested, so it is small
                    return request
                body = yield from self._write(request)
                if self._reserved_bytes <= KEPT_BYTES_MAX:
                    return Write(body, request, self._reserved_bytes)
                outcome: Write | Exception = Write(body)
            except (MvccError, QuotaExceeded, AuthError) as error:
                outcome = error.with_traceback(None)  # the traceback refers to the request
            yield from release_steps(request)
        finally:
            self._host.memory.requests.charge(holder_of(self._call), -self._reserved_bytes)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def _decode(self) -> Generator[None, None, TxnRequest]:
        account, holder = self._host.memory.requests, holder_of(self._call)
        decoding = decode_steps(TxnRequest, self._body, self._host.max_txn_ops)
        while True:
            try:
                next(decoding)
            except StopIteration as end:
                request: TxnRequest = end.value
                return request
            if not account.admits(holder, STEP_MEMORY_BYTES):
                raise account.rejection()
            account.charge(holder, STEP_MEMORY_BYTES)
            self._reserved_bytes += STEP_MEMORY_BYTES
            yield

    def _write(self, request: TxnRequest) -> Generator[object, None, bytes]:
        cost = yield from txn_cost_steps(request)
        if cost and cost >= self._host.headroom_bytes:
            raise QuotaExceeded
        try:
            yield from self._authorize(request)
        except AuthError:
            # As in `Callers.admit`, this member's users and roles may be stale.
            if not self._host.member.leader_id and not self._host.expects_leader:
                raise
            wakeup = Wakeup()
            self._host.read(lambda context, rejection: wakeup.set(), None)
            yield wakeup
            yield from self._authorize(request)
        if needs_revision_check(self._host, request):
            yield from self._check_revisions(request)
        if (yield from is_canonical_steps(TxnRequest.tables(), self._body)):
            return self._body
        return (yield from encode_steps(request))

    def _check_revisions(self, request: TxnRequest) -> Generator[object]:
        """Raise unless the revisions of both branches are available after a linearizable read."""
        wakeup = Wakeup()
        rejections: list[Exception | None] = []

        def caught_up(context: None, rejection: Exception | None) -> None:
            rejections.append(rejection)
            wakeup.set()

        self._host.read(caught_up, None)
        yield wakeup
        if isinstance(rejections[0], Exception):
            raise rejections[0]
        store = self._host.member.store
        for revision in _read_revisions(request):
            if revision < store.compact_revision:  # in a transaction, also a negative revision
                raise Compacted(revision, store.compact_revision)
            if revision > store.revision:
                raise FutureRevision(revision, store.revision)

    def _authorize(self, request: TxnRequest) -> Generator[None]:
        callers, rules = self._host.callers, self._host.member.applier.access
        while callers.are_checked:
            who = callers.who(self._call)
            try:
                return (yield from rules.check_txn_steps(who, request))
            except OldRevision:
                if not callers.are_checked or callers.who(self._call) != who:
                    continue  # users or roles changed between two steps
                raise
