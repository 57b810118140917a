"""Recognizes the rare situations of lease renewals and of expiries."""

from collections.abc import Callable, Mapping
from typing import Any

from petcd.server.engine import Engine
from petcd.server.peers.renewal_batches import Respond
from sim.situations.hooks import before_each_call
from sim.situations.table import Situation

Finish = Callable[[Any, Any], None]


class LeaseObserver:
    """Observes the leases of one process.

    `last_changes` has the index of each lease's last grant or revocation in any member's log, and
    `now_s` reads the clock of the process.
    """

    def __init__(
        self, engine: Engine, last_changes: Mapping[int, int], now_s: Callable[[], float]
    ) -> None:
        self._member = engine.member
        self._lessor = engine.member.lessor
        self._timers = engine.timers
        self._last_changes = last_changes
        self._now_s = now_s
        self._was_primary = False
        self._batch: list[bool] = []  # whether each renewal of the last peer request has ended
        leases: Any = engine.requests.leases
        requests: Any = engine.peer_requests
        self._renew, leases.renew_as_leader = leases.renew_as_leader, self._renewing
        self._serve, requests._renew = requests._renew, self._serving
        before_each_call(requests.handle, self._request_arriving)
        before_each_call(leases._caught_up, self._renewal_confirmed)
        before_each_call(leases._revoke, lambda *_: Situation.RENEWAL_OF_EXPIRED.count())
        before_each_call(
            leases._checkpoint_cleared, lambda *_: Situation.RENEWAL_OF_CHECKPOINTED.count()
        )
        before_each_call(engine.timers._expire, self._expiring)

    def observe(self) -> None:
        """Look at the step that the member has just taken."""
        lessor = self._lessor
        if lessor.primary == self._was_primary:
            return
        self._was_primary = lessor.primary
        if lessor.primary and any(map(lessor.remainder, lessor._leases)):
            Situation.CHECKPOINT_INHERITED.count()
        if not lessor.primary and len(lessor) and self._timers._confirming:
            Situation.EXPIRY_LOSES_LEADER.count()

    def _renewing(self, lease_id: int, finish: Finish, context: Any, caller: object = None) -> None:
        member = self._member
        was_primary, term = member.is_primary, member.term
        if member.is_leader and not was_primary:
            Situation.RENEWAL_AT_NEW_LEADER.count()
        if was_primary and self._has_unapplied_change(lease_id):
            Situation.RENEWAL_MEETS_CHANGE.count()

        def ended(context: Any, outcome: object) -> None:
            if was_primary and not (member.is_leader and member.term == term):
                Situation.RENEWAL_LOSES_LEADER.count()
            finish(context, outcome)

        self._renew(lease_id, ended, context, caller)

    def _renewal_confirmed(self, renewal: Any, error: object) -> None:
        lease_id = renewal.lease_id
        is_overdue = self._is_overdue(lease_id, self._now_s())
        if is_overdue and not self._lessor._leases[lease_id].is_renewal_late:
            Situation.RENEWAL_OUTLASTS_TTL.count()

    def _request_arriving(self, *_: object) -> None:
        self._batch = []

    def _serving(self, body: bytes, respond: Respond) -> None:
        batch, position = self._batch, len(self._batch)
        batch.append(False)

        def ended(status: int, response: bytes) -> None:
            batch[position] = True
            if not all(batch[:position]):
                Situation.RENEWALS_OUT_OF_ORDER.count()
            respond(status, response)

        self._serve(body, ended)

    def _expiring(self, cutoff: Any, error: Exception | None) -> None:
        if error is not None:
            return
        if not self._member.is_leader and self._timers._has_expired_v2_node(cutoff.wall_ns):
            Situation.V2_EXPIRY_LOSES_LEADER.count()
        changing = filter(self._has_unapplied_change, self._lessor._leases)
        if any(self._is_overdue(lease_id, cutoff.loop_s) for lease_id in changing):
            Situation.EXPIRY_MEETS_CHANGE.count()

    def _has_unapplied_change(self, lease_id: int) -> bool:
        return self._last_changes.get(lease_id, 0) > self._member.applied_index

    def _is_overdue(self, lease_id: int, now_s: float) -> bool:
        """Read the deadline directly, because the lessor's methods would compute a missing one."""
        lessor = self._lessor
        lease = lessor._leases.get(lease_id)
        is_timed = lessor.primary and lease is not None and lease.epoch == lessor._epoch
        return is_timed and lease is not None and lease.expiry_s <= now_s
