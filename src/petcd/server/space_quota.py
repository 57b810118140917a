"""Decides whether a member's full disk may stop the cluster's writes, and clears NOSPACE alarms.

A NOSPACE alarm stops the whole cluster, whereas a full disk stops only its own member. A member's
disk therefore lowers its quota (`durability.reserves`) no further than to the size that a quorum
can reach without this member. While its disk is short, the member asks the other voters. A voter
that does not respond counts as having no room: this member would otherwise use up its reserve and
exit, which would also stop the reads and the deletes that free space.

A missing response counts only while this member is connected to a quorum. Otherwise, this member
may be the one that is partitioned, and its alarm would stop a healthy cluster when the partition
ends. The peer's state is then unknown, which neither raises nor clears an alarm. A learner ignores
missing responses: its exit costs no quorum, and it keeps its leader ID during a partition.

etcd members cannot report, and count as having room once they have started, which
publishes their client URLs. No report affects how an entry is applied. A report that is too high
lets the member use up its reserve and exit. A report that is too low raises an alarm, which
clears after the next report.

etcd keeps an alarm until an operator disarms it, so that no member exceeds its quota. Here, the
member that raised an alarm clears it. That member may be down, or may never apply its own alarm, as
when its full disk cannot take the snapshot that it needs. The leader therefore also clears an alarm
if a responding quorum has room, and the data is below the configured quota that the member reports.
The member's own quota is then not exceeded, because its disk lowers the quota no further. A member
that reaches fewer voters than the leader does may disagree, and raises the alarm again. A member
that does not respond gets no more data than if it had stopped just before its alarm, which etcd
permits too. The leader never clears the alarm of an etcd member.
"""

from collections.abc import Iterable
from contextlib import suppress
from math import inf
from typing import Final, NamedTuple

from petcd.core.cluster import format_id
from petcd.core.member.apply import ALARM
from petcd.core.member.quota import CLEAR_SHARE
from petcd.server.durability.reserves import Reserves
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines
from petcd.server.peers.network import PeerCalls, call_peer
from petcd.server.peers.peer_table import SURVEY_TIMEOUTS
from petcd.server.runtime import Runtime
from petcd.storage.disk_space import NO_LIMIT
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import internal_request
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from petcd.wire.member_report import REPORT_PATH, MemberReport

# How long the database must stay below its quota before the member clears a NOSPACE alarm. The
# delay lets an operator who follows etcd's procedure (compact, defragment, disarm) still find an
# alarm to disarm.
ALARM_PAUSE_S: Final = 10.0
# On a short disk, this much new data makes the member ask its peers before the next check.
POLL_BYTES = 256 << 10
WARNING_INTERVAL_S: Final = 600.0
_LOWERED: Final = "lowered the space quota, because the disk has little room for the database file"
_OUTGROWN: Final = "the database is outgrowing this member's disk; the other members have more room"
_ADVICE: Final = "enlarge the disk or its limit, or delete keys and compact; then defragment"
_SPARSE_ADVICE: Final = "run `etcdctl defrag`, because much of the database file is unused"


class _Peer(NamedTuple):
    """A peer's last report, and the outcome of the last request.

    Attributes:
        room_bytes: The size of the data that the peer has room for.
        configured_bytes: The peer's configured quota, or 0 before its first report.
    """

    room_bytes: int = NO_LIMIT
    configured_bytes: int = 0
    responded_s: float = -inf
    is_silent: bool = False
    is_unknown: bool = False


def _peer_of(report: MemberReport, now_s: float) -> _Peer:
    def limit_of(quota_bytes: int) -> int:
        return quota_bytes if quota_bytes > 0 else NO_LIMIT

    return _Peer(limit_of(report.disk_quota_bytes), limit_of(report.configured_quota_bytes), now_s)


class SpaceQuota:
    """Maintains `Runtime.quorum_quota`. Call `check` twice per second."""

    def __init__(
        self,
        *,
        runtime: Runtime,
        reserves: Reserves,
        calls: PeerCalls,
        election_timeout_s: float,
        log: LogLines,
    ) -> None:
        self._runtime = runtime
        self._reserves = reserves
        self._member = runtime.member
        self._quota = runtime.member.applier.quota
        self._calls = calls
        self._election_timeout_s = election_timeout_s
        self._timeout_s = SURVEY_TIMEOUTS * election_timeout_s
        self._log = log
        self._peers: dict[int, _Peer] = {}
        self._asking: set[int] = set()
        self._poll_due_bytes = 0
        self._clearable_since_s: dict[int, float] = {}  # by the member ID of the alarm
        self._warning, self._warning_due_s = "", 0.0

    def check(self) -> None:
        """Renew the evidence, and act on it."""
        runtime, member = self._runtime, self._member
        runtime.measure_headroom()
        is_short = runtime.disk_quota != NO_LIMIT
        self._reserves.check(is_quota_lowered=is_short)
        if is_short or member.alarms.nospace:
            self._poll()
        else:
            self._peers, self._poll_due_bytes = {}, 0
            runtime.quorum_quota, runtime.is_quorum_full = NO_LIMIT, False
        self._warn()
        self._clear_alarms()

    def check_after_burst(self) -> None:
        """Ask the peers early if the data grows on a short disk. Call this after each cycle."""
        runtime = self._runtime
        self._reserves.check_after_burst(runtime.in_use_bytes)
        is_short = runtime.disk_quota != NO_LIMIT
        if is_short and runtime.maintenance.in_use_bytes() > self._poll_due_bytes:
            self._poll()

    # -- the quota ----------------------------------------------------------------------------

    def _poll(self) -> None:
        membership = self._member.membership
        self._poll_due_bytes = self._runtime.maintenance.in_use_bytes() + POLL_BYTES
        reporting = [
            each.id
            for each in membership.members()
            if each.id != self._member.id and (not each.client_urls or membership.kind_of(each.id))
        ]
        self._peers = {each: self._peers.get(each, _Peer(is_unknown=True)) for each in reporting}
        for peer_id in reporting:
            if peer_id not in self._asking:
                self._runtime.tasks.start(self._ask(peer_id))
        self._update_quota()

    async def _ask(self, peer_id: int) -> None:
        self._asking.add(peer_id)
        was_connected = self._is_connected()
        status, body = await call_peer(self._calls, peer_id, REPORT_PATH, b"", self._timeout_s)
        self._asking.remove(peer_id)
        is_silent = was_connected and self._is_connected()
        peer = self._peers.get(peer_id, _Peer())
        peer = peer._replace(is_silent=is_silent, is_unknown=not is_silent)
        with suppress(DecodeError):
            report = MemberReport.decode(body if status == 200 else b"")
            if (report.member_id, report.timeline_id) == (peer_id, self._member.timeline_id):
                peer = _peer_of(report, self._runtime.monotonic_s())
        self._peers[peer_id] = peer
        self._update_quota()

    def _is_connected(self) -> bool:
        """Return whether this member has a leader, or recent responses from a quorum. The
        responses matter only for an election that takes longer than the pause between two polls."""
        since_s = self._runtime.monotonic_s() - self._election_timeout_s
        responding = sum(each.responded_s > since_s for each in self._other_voters())
        return bool(self._member.leader_id) or 1 + responding > len(self._voter_ids()) // 2

    def _update_quota(self) -> None:
        others = self._other_voters()
        is_learner = self._member.id not in self._voter_ids()
        remaining = [each for each in others if is_learner or not each.is_silent]
        runtime = self._runtime
        runtime.quorum_quota = self._quorum_bytes(each.room_bytes for each in remaining)
        sizes = [each.room_bytes for each in others] + ([] if is_learner else [runtime.disk_quota])
        is_full = self._quorum_bytes(sizes) <= runtime.in_use_bytes
        runtime.is_quorum_full = is_full and self._member.alarms.nospace
        runtime.measure_headroom()

    def _voter_ids(self) -> list[int]:
        return [each.id for each in self._member.membership.members() if not each.is_learner]

    def _other_voters(self) -> list[_Peer]:
        own_id = self._member.id
        return [self._peers.get(each, _Peer()) for each in self._voter_ids() if each != own_id]

    def _quorum_bytes(self, sizes: Iterable[int]) -> int:
        """Return the largest size for which a quorum has room, given the sizes of some voters."""
        ranked, quorum = sorted(sizes, reverse=True), len(self._voter_ids()) // 2 + 1
        return ranked[quorum - 1] if len(ranked) >= quorum else 0

    def _warn(self) -> None:
        runtime, quota, now_s = self._runtime, self._quota, self._runtime.monotonic_s()
        warning = ""
        if runtime.disk_quota != NO_LIMIT:
            warning = _LOWERED if quota.bytes_max != quota.configured_bytes else _OUTGROWN
        if warning != self._warning:
            if self._warning:
                end_condition(self._log, self._warning)
            self._warning, self._warning_due_s = warning, now_s
        if not warning or now_s < self._warning_due_s:
            return
        self._warning_due_s, sizes = now_s + WARNING_INTERVAL_S, runtime.maintenance
        is_sparse = sizes.in_use_bytes() < CLEAR_SHARE * sizes.total_bytes()
        fields = {
            "quota_bytes": quota.bytes_max,
            "configured_quota_bytes": quota.configured_bytes,
            "file_bytes": sizes.file_bytes(),
            "advice": f"{_SPARSE_ADVICE}; otherwise, {_ADVICE}" if is_sparse else _ADVICE,
        }
        if warning == _LOWERED:
            self._log.warn(_LOWERED, **fields)
        else:
            self._log.warn(_OUTGROWN, **fields)

    # -- the alarms ---------------------------------------------------------------------------

    def _clear_alarms(self) -> None:
        runtime, now_s = self._runtime, self._runtime.monotonic_s()
        self._clearable_since_s = {
            alarm.memberID: self._clearable_since_s.get(alarm.memberID, now_s)
            for alarm in self._member.alarms.get(AlarmType.NOSPACE)
            if self._may_clear(alarm.memberID)
        }
        for member_id, since_s in self._clearable_since_s.items():
            if now_s - since_s < ALARM_PAUSE_S:
                continue
            self._clearable_since_s[member_id] = now_s  # A retry or a new alarm waits again.
            self._log.info(
                "database is below its quota again; clearing the NOSPACE alarm",
                member_id=format_id(member_id),
            )
            request = AlarmRequest(
                action=AlarmAction.DEACTIVATE, memberID=member_id, alarm=AlarmType.NOSPACE
            )
            request_id, who = runtime.next_request_id(), self._member.applier.users.as_root()
            data = internal_request(request_id, ALARM, request.encode(), *who)
            runtime.propose_own(request_id, data, lambda *_: None, None)

    def _may_clear(self, member_id: int) -> bool:
        """Return whether the alarm of `member_id` has no cause, and is this member's to clear."""
        member, used_bytes = self._member, self._runtime.maintenance.in_use_bytes()
        if not member.leader_id or not self._quota.may_clear_alarm(used_bytes):
            return False
        if any(each.is_unknown for each in self._other_voters()):
            return False
        if member_id == member.id:
            return True
        if not member.is_leader:
            return False
        if member.membership.get(member_id) is None:
            return True
        sizes = [each.room_bytes for each in self._other_voters() if not each.is_silent]
        room_bytes = self._quorum_bytes([*sizes, self._runtime.disk_quota])
        peer = self._peers.get(member_id, _Peer())
        if not peer.is_silent:
            room_bytes = min(room_bytes, peer.configured_bytes)
        return used_bytes < CLEAR_SHARE * room_bytes
