"""Applies committed Raft entries to the state machines and returns their outcomes.

    entry -> parse the internal request -> one handler -> outcome

An outcome is the handler's result, or the exception that explains why the request was rejected.
Rejections are as deterministic as successes.

The handlers of requests whose cost can grow with the store are generators. `Applier.apply` runs the
first step, which completes nearly every entry. Otherwise it returns `Unfinished`, and the caller
runs the remaining steps.

Invariants:

* The result depends only on the entry and the replicated state, never on a clock, randomness or
  other local activity, so all members end up with the same data.
* A member's own quota changes neither what is stored nor the outcome. Only the NOSPACE alarm, which
  is replicated, rejects an entry. etcd stores the same, but reports an applied write that exceeds
  the quota as rejected.
* Every entry advances the applied index, even if its request is rejected.
* Data and the applied index share one backend buffer, so they are committed in one transaction.
  The backend cannot commit while an entry is unfinished, so a crash replays the whole entry.
* The result does not depend on the step size.

If authentication is enabled, an entry is applied only if the user named in it has the required
permissions (`petcd.core.auth.access`). Entries that a member proposes on its own behalf run as the
root user.

This module does not respond to clients, elect leaders or perform I/O.

Source: the apply layer of etcd 3.5 (backend, quota and alarm appliers).
"""

from collections import OrderedDict
from collections.abc import Callable, Generator
from functools import partial
from typing import Final

from petcd.base.buckets import Buckets
from petcd.base.steps import StepBudget
from petcd.base.tracebacks import without_frames
from petcd.core.auth import AccessRules, AuthError, AuthStore, Identity
from petcd.core.auth.store import Login
from petcd.core.cluster import MemberInfo, Membership
from petcd.core.lease import LeaseError, LeaseNotFound, Lessor
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.author_runs import AuthorRuns
from petcd.core.member.bare_requests import apply_bare_request
from petcd.core.member.errors import ClusterCorrupt, NoSpace, NotSupported
from petcd.core.member.membership_changes import publish_member, set_cluster_version, set_downgrade
from petcd.core.member.migration import Migration
from petcd.core.member.quota import Quota, txn_cost_steps
from petcd.core.member.timeline import PENDING, Timeline
from petcd.core.member.unfinished import Unfinished
from petcd.core.member.user_requests import AUTHENTICATE, CHANGES, REQUEST_TYPES, ROLE_DELETE
from petcd.core.member.v2 import V2View
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.errors import V2Rejected
from petcd.core.member.v2.nodes import Event
from petcd.core.mvcc.errors import MvccError
from petcd.core.mvcc.store import DeleteOutcome, PutOutcome, Store
from petcd.core.mvcc.txn_response import TxnResult
from petcd.wire.auth import AuthRoleDeleteRequest
from petcd.wire.codec import DecodeError, Message
from petcd.wire.fast.hot import parse_internal, parse_put, parse_signed
from petcd.wire.fast.hot_txn import Puts, parse_puts
from petcd.wire.internal import InternalAuthenticateRequest
from petcd.wire.kv import CompactionRequest, DeleteRangeRequest, PutRequest, TxnRequest
from petcd.wire.lease import LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.maintenance import AlarmAction, AlarmMember, AlarmRequest, AlarmType
from petcd.wire.stepwise import LIGHT_BYTES, decode_steps, is_light, release_steps
from petcd.wire.v2request import Request

# Field numbers of InternalRaftRequest, which identify the request type in a Raft entry.
V2: Final = 2
PUT: Final = 4
DELETE_RANGE: Final = 5
TXN: Final = 6
COMPACTION: Final = 7
LEASE_GRANT: Final = 8
LEASE_REVOKE: Final = 9
ALARM: Final = 10
LEASE_CHECKPOINT: Final = 11
CLUSTER_VERSION_SET: Final = 1300
CLUSTER_MEMBER_ATTR_SET: Final = 1301
DOWNGRADE_INFO_SET: Final = 1302

# The message types of requests that a client can pad with any number of unknown or repeated fields.
_PADDABLE: Final[dict[int, type[Message]]] = {
    PUT: PutRequest,
    DELETE_RANGE: DeleteRangeRequest,
    COMPACTION: CompactionRequest,
    LEASE_GRANT: LeaseGrantRequest,
    LEASE_REVOKE: LeaseRevokeRequest,
    ALARM: AlarmRequest,
    **REQUEST_TYPES,
}

# The result of a request, or the exception that explains why the request failed.
Outcome = (
    int  # the store's revision: a put without options, a compaction, a revocation, a checkpoint
    | PutOutcome
    | DeleteOutcome
    | TxnResult
    | tuple[int, int, int]  # a lease grant: the lease's ID, its TTL and the store's revision
    | Event  # a v2 write
    | Login
    | list[AlarmMember]
    | list[MemberInfo]  # a membership change
    | Exception
    | None
)
Steps = Generator[None, None, Outcome]
REJECTIONS: Final = (MvccError, LeaseError, V2Rejected, AuthError, NoSpace, ClusterCorrupt)
# A member caches the decoded transactions that it proposes until it applies them.
# REMEMBERED_BYTES_MAX is the cache's size limit, which is larger than one batch of proposals. The
# constant after it is a fixed overhead that each cached transaction is charged in addition to its
# own size.
REMEMBERED_BYTES_MAX = 16 << 20
REMEMBERED_OVERHEAD_BYTES: Final = 2_000


class UnreadableEntry(Exception):
    """This member cannot decode a Raft entry that other members may be able to apply.

    The member must exit, because its data would diverge if it skipped the entry.
    """

    def __init__(self, error: DecodeError) -> None:
        super().__init__(f"cannot decode a Raft log entry: {error}")


class Applier:
    """Applies requests to the state machines of one member.

    `now_s` is the monotonic time that the caller passed to `begin_batch` for the entries being
    applied. Only the leader's lessor uses it, for lease expiry, which is not replicated state.
    """

    def __init__(
        self,
        *,
        store: Store,
        lessor: Lessor,
        membership: Membership,
        alarms: AlarmStore,
        quota: Quota,
        backend: Buckets,
        users: AuthStore,
        directory_id: int = 0,
    ) -> None:
        self.store = store
        self.lessor = lessor
        self.membership = membership
        self.timeline = Timeline(backend, membership, directory_id)
        self.migration = Migration(backend, membership, store, users)
        self.alarms = alarms
        self.quota = quota
        self.users = users
        self.access = AccessRules(users, lessor.keys_from)
        self.v2 = V2View(store, lessor, backend)
        self.v2_access = V2Access(users, self.v2)
        self.authors = AuthorRuns(store, backend)
        self.now_s = 0.0
        self.is_unfinished = False  # Whether an entry is partly applied.
        # Called with an entry's index and payload before the entry changes anything.
        self.before_entry: Callable[[int, bytes], None] | None = None
        self._backend = backend
        self._who: Identity | None = None  # The current entry's user. None if auth is disabled.
        # (encoded, decoded, charged bytes) by request ID, oldest first
        self._decoded: OrderedDict[int, tuple[bytes, TxnRequest, int]] = OrderedDict()
        self._decoded_bytes = 0
        self._handlers: dict[int, Callable[[bytes], Outcome]] = {
            PUT: self._put,
            COMPACTION: self._compaction,
            LEASE_GRANT: self._lease_grant,
            ALARM: self._alarm,
            LEASE_CHECKPOINT: self._lease_checkpoint,
            CLUSTER_VERSION_SET: self._cluster_version_set,
            DOWNGRADE_INFO_SET: self._downgrade_info_set,
        }
        self._stepwise_handlers: dict[int, Callable[[bytes], Steps]] = {
            V2: self._v2,
            DELETE_RANGE: self._delete_range,
            LEASE_REVOKE: self._lease_revoke,
            ROLE_DELETE: self._role_delete,
        }

    @property
    def step_work(self) -> int:
        """The work units per step of a large entry (see `petcd.base.steps`)."""
        return self.store.step_work

    @step_work.setter
    def step_work(self, units: int) -> None:
        self.store.step_work = units

    def begin_batch(self, now_s: float) -> None:
        """Record the time before a batch of entries is applied."""
        self.now_s = now_s

    def apply(self, data: bytes, index: int = 0) -> tuple[int, Outcome | Unfinished[Outcome]]:
        """Apply the normal entry at `index` and return (request ID, outcome).

        The outcome is `Unfinished` if the entry needs more steps. An unknown request type has the
        outcome NotSupported on every member. Raises UnreadableEntry, after which the member must
        exit.
        """
        assert not self.is_unfinished, f"entry {index} applied before the previous entry finished"
        try:
            if self.users.enabled:
                request_id, field_number, body, user, revision = parse_signed(data)
                who = self._who
                if who is None or who.user != user or who.revision != revision:
                    self._who = Identity(user, revision)  # a slow call from compiled code
            else:
                request_id, field_number, body = parse_internal(data)
                self._who = None
        except DecodeError:
            return self._bare(Request.decode(data))
        self.authors.begin_entry(data, self._who, field_number == LEASE_REVOKE, field_number == V2)
        if self.before_entry is not None:
            self.before_entry(index, data)
        if field_number == TXN:
            return request_id, self._start(self._txn(request_id, body))
        if len(body) > LIGHT_BYTES:
            kind = _PADDABLE.get(field_number)
            if kind is not None and not is_light(kind, body):
                return request_id, self._start(self._padded(field_number, kind, body))
        if field_number != PUT and field_number in self._stepwise_handlers:
            return request_id, self._start(self._stepwise_handlers[field_number](body))
        outcome: Outcome
        try:
            if field_number == PUT:
                outcome = self._put(body)
            elif field_number == AUTHENTICATE:
                outcome = self._authenticate(body, index)
            elif field_number == CLUSTER_MEMBER_ATTR_SET:
                outcome = self._cluster_member_attr_set(request_id, body)
            else:
                outcome = self._handler(field_number)(body)
        except REJECTIONS as rejection:
            outcome = without_frames(rejection)
        except DecodeError as error:
            raise UnreadableEntry(error) from None
        if self.lessor.with_detached_keys:  # at most one lease, after a put
            self.v2.revoke_orphaned_leases(StepBudget(self.step_work))
        return request_id, outcome

    def _handler(self, field_number: int) -> Callable[[bytes], Outcome]:
        return self._handlers.get(field_number) or self._user_request(field_number)

    def _start(self, handler: Steps) -> Outcome | Unfinished[Outcome]:
        """Run a handler's first step. Return its outcome, or `Unfinished` if more steps remain."""
        steps = self._entry_steps(handler)
        try:
            next(steps)
        except StopIteration as end:
            outcome: Outcome = end.value
            return outcome
        self._set_unfinished(True)
        return Unfinished(steps)

    def _entry_steps(self, handler: Steps) -> Steps:
        outcome: Outcome
        try:
            outcome = yield from handler
        except REJECTIONS as rejection:
            outcome = without_frames(rejection)
        except DecodeError as error:
            raise UnreadableEntry(error) from None
        if self.lessor.with_detached_keys:
            budget = StepBudget(self.step_work)
            while self.v2.revoke_orphaned_leases(budget):
                yield
        if self.is_unfinished:
            self._set_unfinished(False)
        return outcome

    def _set_unfinished(self, is_unfinished: bool) -> None:
        self.is_unfinished = self.lessor.is_entry_open = is_unfinished
        self._backend.set_entry_open(is_unfinished)

    def _padded(self, field_number: int, kind: type[Message], body: bytes) -> Steps:
        """Decode a request with very many fields in steps, and apply its shortest encoding."""
        request = yield from decode_steps(kind, body)
        stepwise = self._stepwise_handlers.get(field_number)
        if stepwise is None:
            return self._handler(field_number)(request.encode())
        return (yield from stepwise(request.encode()))

    def _bare(self, request: Request) -> tuple[int, Outcome]:
        """Apply a v2 request that was written to the log without an InternalRaftRequest wrapper."""
        if self.timeline.id == PENDING:
            self.timeline.start(request.ID, "")
        is_migrating = self.migration.is_pending
        known = apply_bare_request(request, self.membership)
        if is_migrating:
            self.migration.record()
        return request.ID, None if known else NotSupported(0)

    # -- keys ---------------------------------------------------------------------------------

    def _put(self, body: bytes) -> Outcome:
        if self.alarms.corrupt:
            return ClusterCorrupt()
        if self.alarms.nospace:
            return NoSpace()
        key, value, lease, prev_kv, ignore_value, ignore_lease = parse_put(body)
        if self._who is not None:
            self.access.check_put(self._who, key, lease, prev_kv)
        if lease or prev_kv or ignore_value or ignore_lease:
            return self.store.put(key, value, lease, prev_kv, ignore_value, ignore_lease)
        return self.store.put_plain(key, value)

    def _delete_range(self, body: bytes) -> Steps:
        self._reject_if_corrupt()
        request = DeleteRangeRequest.decode(body)
        if self._who is not None:
            self.access.check_delete(self._who, request)
        return (yield from self.store.delete_range_steps(request))

    def remember(
        self, request_id: int, body: bytes, request: TxnRequest, objects_bytes: int = 0
    ) -> None:
        """Cache a decoded transaction that this member proposes, to avoid decoding it on apply.

        The cached transaction is used only if the committed entry has the same request ID and
        bytes, so this member gets the same result as members that decode the entry. A full cache
        drops its oldest transactions, so requests that are never committed do not accumulate.

        `objects_bytes` is the memory of a large `request`. The caller must not use `request` again.
        """
        size = REMEMBERED_OVERHEAD_BYTES + len(body) + objects_bytes
        self._decoded_bytes += size
        while self._decoded and self._decoded_bytes > REMEMBERED_BYTES_MAX:
            self._decoded_bytes -= self._decoded.popitem(last=False)[1][2]
        self._decoded[request_id] = body, request, size

    def _txn(self, request_id: int, body: bytes) -> Steps:
        known = self._decoded.pop(request_id, None)
        if known is not None:
            self._decoded_bytes -= known[2]
        self._reject_if_corrupt()
        request = known[1] if known is not None and known[0] == body else None
        if not is_light(TxnRequest, body):
            return (yield from self._large_txn(body, request))
        puts = parse_puts(body)
        if puts is not None and len(puts) <= self.step_work:
            return self._txn_of_puts(puts)
        return (yield from self._decoded_txn(request or TxnRequest.decode(body)))

    def _large_txn(self, body: bytes, request: TxnRequest | None) -> Steps:
        """Apply a transaction that takes several steps to decode, and several steps to free."""
        if request is None:
            request = yield from decode_steps(TxnRequest, body)
        outcome: Outcome
        try:
            outcome = yield from self._decoded_txn(request)
        except REJECTIONS as rejection:
            outcome = without_frames(rejection)
        yield from release_steps(request)
        return outcome

    def _decoded_txn(self, request: TxnRequest) -> Steps:
        cost = yield from txn_cost_steps(request)
        if cost and self.alarms.nospace:
            raise NoSpace
        if self._who is not None:
            yield from self.access.check_txn_steps(self._who, request)
        return (yield from self.store.txn_steps(request))

    def _txn_of_puts(self, puts: Puts) -> Outcome:
        if self.alarms.nospace:
            raise NoSpace
        if self._who is not None:
            self.access.check_puts(self._who, puts)
        return self.store.txn_of_puts(puts)

    def _compaction(self, body: bytes) -> Outcome:
        self._reject_if_corrupt()
        self.store.compact(CompactionRequest.decode(body).revision)
        return self.store.revision

    def _v2(self, body: bytes) -> Steps:
        if self._who is not None:
            self.v2_access.check_write(self._who, body)
        self._reject_if_corrupt()
        if self.alarms.nospace and not is_removal(body):
            self.v2.note_rejected(body)
            raise NoSpace
        return (yield from self.v2.apply_steps(body, self.now_s))

    def _reject_if_corrupt(self) -> None:
        if self.alarms.corrupt:
            raise ClusterCorrupt

    # -- leases -------------------------------------------------------------------------------

    def _lease_grant(self, body: bytes) -> Outcome:
        self._reject_if_corrupt()
        if self.alarms.nospace:
            raise NoSpace
        request = LeaseGrantRequest.decode(body)
        ttl_s = self.lessor.grant(request.ID, request.TTL, self.now_s)
        return request.ID, ttl_s, self.store.revision

    def _lease_revoke(self, body: bytes) -> Steps:
        self._reject_if_corrupt()
        request = LeaseRevokeRequest.decode(body)
        if self._who is not None:
            self.access.check_lease(self._who, request.ID)
        budget = StepBudget(self.step_work)
        if request.ID in self.v2.expiries:
            yield from self.v2.end_lease_steps(request.ID, self.membership.has_etcd, budget)
        elif self.lessor.exists(request.ID):
            # The lease and its keys disappear in the same step.
            yield from self.store.delete_keys_steps(b"", b"", request.ID, budget)
            self.lessor.revoke(request.ID)
            self.lessor.with_detached_keys.discard(request.ID)
        else:
            raise LeaseNotFound(request.ID)
        return self.store.revision

    def _lease_checkpoint(self, body: bytes) -> Outcome:
        for checkpoint in LeaseCheckpointRequest.decode(body).checkpoints:
            self.lessor.checkpoint(checkpoint.ID, checkpoint.remaining_TTL, self.now_s)
        return self.store.revision

    # -- authentication ----------------------------------------------------------------------------

    def _require_root(self) -> None:
        if self._who is not None:
            self.access.check_root(self._who)

    def _authenticate(self, body: bytes, index: int) -> Outcome:
        request = InternalAuthenticateRequest.decode(body)
        if not request.name:
            self.users.log_out(request.password)
            return None
        return self.users.log_in(request.name, request.simple_token, index, self.now_s)

    def _role_delete(self, body: bytes) -> Steps:
        self._require_root()
        yield from self.users.delete_role_steps(AuthRoleDeleteRequest.decode(body).role)
        return None

    def _user_request(self, field_number: int) -> Callable[[bytes], Outcome]:
        if field_number not in CHANGES:
            return lambda body: NotSupported(field_number)
        return partial(self._change_users, field_number)

    def _change_users(self, field_number: int, body: bytes) -> Outcome:
        self._require_root()
        return CHANGES[field_number](self.users, body)

    # -- cluster ------------------------------------------------------------------------------

    def _alarm(self, body: bytes) -> Outcome:
        request = AlarmRequest.decode(body)
        changed: list[AlarmMember] = []
        if request.action == AlarmAction.GET:
            changed = self.alarms.get(request.alarm)
        elif request.action == AlarmAction.ACTIVATE and request.alarm != AlarmType.NONE:
            changed = [self.alarms.activate(request.memberID, request.alarm)]
        elif request.action == AlarmAction.DEACTIVATE:
            cleared = self.alarms.deactivate(request.memberID, request.alarm)
            changed = [cleared] if cleared is not None else []
        return changed

    def _cluster_version_set(self, body: bytes) -> Outcome:
        set_cluster_version(self.membership, body)
        return None

    def _downgrade_info_set(self, body: bytes) -> Outcome:
        set_downgrade(self.membership, body)
        return None

    def _cluster_member_attr_set(self, request_id: int, body: bytes) -> Outcome:
        is_pending = self.timeline.id == PENDING
        is_migrating = self.migration.is_pending
        self.timeline.note_older_members()
        request = publish_member(self.membership, body)
        if is_migrating:
            self.migration.record()
        if is_pending:
            self.timeline.start(request_id, request.petcd_version)
        self.timeline.record_directory(request.member_ID, request.directory_id)
        return None


def is_removal(body: bytes) -> bool:
    """Return whether a v2 request only deletes, which is allowed when the quota is exhausted."""
    return Request.decode(body).Method in ("DELETE", "SYNC")
