"""`--compact-hash-check-enabled`: the leader compares the hashes computed during compactions.

    every --compact-hash-check-time, for each compaction since the last one that matched everywhere:
    own hash + the peers' hashes  -->  verdict  -->  CORRUPT alarm for each member that differs

A compaction computes and stores the hash in any case (`mvcc.compaction`), so the comparison is
almost free. The majority's hash counts as correct, not the leader's, because the leader may be
corrupt. If no hash has a majority, the alarm names member 0, which means the whole cluster.

etcd before 3.5.5 stores no compaction hashes. Members that run those versions are excluded from the
comparison, but still count when the size of a majority is computed. With two petcd members and one
etcd 3.5.1 member, for example, neither hash has a majority if the two petcd members differ, so the
alarm names member 0.

Source: etcd's corrupt.go (3.5.33).
"""

from petcd.api.service_host import Host
from petcd.core.cluster import format_id
from petcd.core.mvcc.hashing import HashKV
from petcd.server.integrity.corruption_check import Verdict, majority_verdict, propose_corrupt_alarm
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.wire.maintenance import AlarmAction


class CompactionCheck:
    """Compares the leader's compaction hashes with its peers'. Needs a running event loop."""

    def __init__(
        self, host: Host, members: ClusterMembers, log: LogLines, timeout_s: float
    ) -> None:
        """`timeout_s` is the timeout of one hash request to one peer URL."""
        self._host = host
        self._members = members
        self._log = log
        self._timeout_s = timeout_s
        self._agreed_revision = 0  # the last compaction whose hash matched on all members

    async def check(self) -> None:
        """Compare the hash of each compaction with the peers' hashes, newest compaction first.

        The check ends at the first compaction whose hashes either differ or match on all members.
        """
        member = self._host.member
        others = [other for other in member.membership.members() if other.id != member.id]
        for own in reversed(member.store.compaction_hashes):
            if not others or own.revision <= self._agreed_revision:
                return
            said = await self._members.hashes(others, own.revision, self._timeout_s)
            verdict = majority_verdict(member.id, own, said)
            if verdict.corrupt:
                self._raise_alarms(own, verdict)
                return
            if verdict.is_complete:
                self._agreed_revision = own.revision
                return
            self._log.warn(
                "skipped revision in compaction hash check; was not able to check all peers",
                revision=own.revision,
                compact_revision=own.compact_revision,
            )

    def _raise_alarms(self, own: HashKV, verdict: Verdict) -> None:
        for member_id in verdict.corrupt:
            self._log.error(
                "detected compaction hash mismatch",
                member_id=format_id(member_id),
                revision=own.revision,
                compact_revision=own.compact_revision,
            )
            propose_corrupt_alarm(self._host, AlarmAction.ACTIVATE, member_id)
