"""Seeded bugs in permission checks, from etcd's security advisories and similar omissions."""

from __future__ import annotations

from collections.abc import Iterator

from petcd.api.interceptors.access_gate import AccessGate, Handler
from petcd.api.v3 import watch
from petcd.api.v3.lease import LeaseService
from petcd.api.v3.watch_permissions import WatchPermissions
from petcd.core.auth import AccessRules, AuthStore, Identity
from petcd.core.member.apply import Applier, Outcome
from petcd.core.member.unfinished import Unfinished
from petcd.core.member.user_requests import AUTHENTICATE, CHANGES, ROLE_DELETE
from petcd.transport.http2.call import Call
from petcd.transport.router import Method
from petcd.wire.fast.hot import parse_signed
from petcd.wire.kv import RequestOp, TxnRequest
from petcd.wire.watch import WatchCreateRequest
from sim import user_workload
from sim.bugs.definition import DIVERGED, SHORT_RUN, SeededBug
from sim.bugs.patching import Patch

_guard = AccessGate.guard
_check_operation = AccessRules._check_operation
_check_txn_steps = AccessRules.check_txn_steps
_apply = Applier.apply
_load = AuthStore.load

_WITH_USERS = {"features": "users"}
_NO_FAULTS = {"features": "users", "faults": False, "duration_s": 12.0}
_READ = ("a read without permission",)
_WROTE = ("a write without permission",)
_WATCHED = ("a watch outlived its permission",)


def _gate_with_a_gap() -> list[Patch]:
    """Skip the permission check of some methods."""

    def guard(self: AccessGate, method: Method, handler: Handler) -> Handler:
        if method.name in ("Alarm", "Compact", "LeaseGrant"):
            return handler
        return _guard(self, method, handler)

    return [Patch(AccessGate, "guard", guard)]


def _nested_transactions_unchecked() -> list[Patch]:
    def check_txn_steps(self: AccessRules, who: Identity, request: TxnRequest) -> Iterator[None]:
        flat = TxnRequest(
            compare=request.compare,
            success=[op for op in request.success if op.request_txn is None],
            failure=[op for op in request.failure if op.request_txn is None],
        )
        return _check_txn_steps(self, who, flat)

    return [Patch(AccessRules, "check_txn_steps", check_txn_steps)]


def _put_in_transaction_needs_the_key_only() -> list[Patch]:
    """Check no permission for the previous value, or for the keys of the lease."""

    def check_operation(
        self: AccessRules, who: Identity, operation: RequestOp, leases: set[int]
    ) -> None:
        put = operation.request_put
        if put is not None:
            self.check_put(who, put.key, 0, False)
        else:
            _check_operation(self, who, operation, leases)

    return [Patch(AccessRules, "_check_operation", check_operation)]


def _open_range_checked_as_one_key() -> list[Patch]:
    def range_to_watch(request: WatchCreateRequest) -> tuple[bytes, bytes]:
        return request.key, b"" if request.range_end == b"\0" else request.range_end

    return [Patch(watch, "range_to_watch", range_to_watch)]


def _keys_of_leases_shown_to_all() -> list[Patch]:
    def must_check(self: LeaseService, call: Call) -> bool:
        return False

    return [Patch(LeaseService, "_must_check", must_check)]


def _watches_outlive_permissions() -> list[Patch]:
    def cancel_reason(self: WatchPermissions, call: Call, key: bytes, end: bytes) -> str:
        """Check permissions only when a watch is created."""
        return ""

    return [Patch(WatchPermissions, "_cancel_reason", cancel_reason)]


def _checked_before_the_log_only() -> list[Patch]:
    """Ignore permission changes between the proposal and the application of a request."""

    def apply(
        self: Applier, data: bytes, index: int = 0
    ) -> tuple[int, Outcome | Unfinished[Outcome]]:
        if not self.users.enabled or parse_signed(data)[1] in (AUTHENTICATE, ROLE_DELETE, *CHANGES):
            return _apply(self, data, index)
        self.users.enabled = False
        try:
            return _apply(self, data, index)
        finally:
            self.users.enabled = True

    return [Patch(Applier, "apply", apply)]


def _permissions_survive_a_snapshot() -> list[Patch]:
    """Keep the cached permissions after installing a snapshot."""

    def load(self: AuthStore) -> None:
        known = dict(self._permissions)
        _load(self)
        self._permissions.update(known)

    return [Patch(AuthStore, "load", load)]


def _rare_permission_changes() -> list[Patch]:
    return [Patch(user_workload, "PAUSE_S", 3.0)]


SEEDED_BUGS = (
    SeededBug(
        "methods without a check",
        "CVE-2026-33413",
        "Clients without a user clear alarms, compact and grant leases.",
        ("a request without permission",),
        _gate_with_a_gap,
        options={**_NO_FAULTS, **SHORT_RUN},
    ),
    SeededBug(
        "nested transactions unchecked",
        "CVE-2026-33343",
        "A nested transaction bypasses the permission check.",
        (*_WROTE, *_READ),
        _nested_transactions_unchecked,
        options={**_NO_FAULTS, **SHORT_RUN},
    ),
    SeededBug(
        "prev_kv and leases unchecked in transactions",
        "CVE-2026-44283",
        "A put in a transaction reveals a protected value, or uses another user's lease.",
        (*_WROTE, *_READ),
        _put_in_transaction_needs_the_key_only,
        options=_NO_FAULTS,
        first_seed=15,
    ),
    SeededBug(
        "open-ended watch checked as one key",
        "GHSA-xg4h-6gfc-h4m8",
        "Permission for one key lets a user watch all later keys.",
        _WATCHED,
        _open_range_checked_as_one_key,
        options={**_NO_FAULTS, **SHORT_RUN},
    ),
    SeededBug(
        "keys of leases shown to all",
        "etcd-io/etcd#15814",
        "A TTL query lists keys that the user may not read.",
        ("a request without permission",),
        _keys_of_leases_shown_to_all,
        options=_NO_FAULTS,
        first_seed=2,
    ),
    SeededBug(
        "watches outlive permissions",
        "etcd's threat model, which allows it",
        "A watch stays open after its permission is revoked.",
        _WATCHED,
        _watches_outlive_permissions,
        options={**_NO_FAULTS, **SHORT_RUN},
    ),
    SeededBug(
        "permissions unchecked on apply",
        "hypothetical",
        "A write is applied although its permission was revoked after it was proposed.",
        _WROTE,
        _checked_before_the_log_only,
        options=_WITH_USERS,
    ),
    SeededBug(
        "old permissions survive a snapshot",
        "hypothetical",
        "Members apply a committed request with different permissions.",
        (*DIVERGED, *_READ, *_WROTE),
        _permissions_survive_a_snapshot,
        options={
            **_WITH_USERS,
            "snapshot_count": 50,
            "catchup_entries": 10,
            "kinds": "split,leader-isolated",
            "interval_s": 3.0,
        },
        stage=_rare_permission_changes,
        first_seed=42,
    ),
)
