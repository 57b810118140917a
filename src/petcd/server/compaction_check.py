"""`--compact-hash-check-enabled`: the leader compares what members computed at compactions.

    every --compact-hash-check-time, for each compaction since the last one that all agreed on:
    own hash + those of the others  -->  verdict  -->  alarm CORRUPT for each that differs

A compaction reads every row anyway, and its hash is kept (`mvcc.compaction`), so to compare them
costs next to nothing. The hash that most members have is the right one, not the leader's: the
leader itself may be damaged. Without such a majority the alarm names member 0, that is all.

etcd before 3.5.5 keeps no hashes of compactions: its members say nothing, and the others are
compared without them. They count as members all the same, so with two petcd's beside one etcd
3.5.1 nobody can say which of the two is damaged.
Source: etcd's corrupt.go (3.5.33).
"""

import asyncio

from petcd.cluster import format_id
from petcd.mvcc.hashing import HashKV
from petcd.peer.remote_requests import ClusterMembers
from petcd.server.corruption_check import Host, Verdict, judge, raise_corrupt_alarm
from petcd.server.log import LogLines
from petcd.transport.http1.client import HttpClient


class CompactionCheck:
    """Compares while this member leads. Made inside a running loop."""

    def __init__(self, host: Host, client: HttpClient, log: LogLines, timeout_s: float) -> None:
        """`timeout_s` is for the answer of each peer URL."""
        self._host = host
        self._members = ClusterMembers(client, host.member.membership.cluster_id)
        self._log = log
        self._timeout_s = timeout_s
        self._agreed_revision = 0  # the last compaction at which all members were equal
        self._task: asyncio.Task[None] | None = None

    def start(self, interval_s: float) -> None:
        """Compare every so often until `stop`."""
        self._task = asyncio.get_running_loop().create_task(self._run(interval_s))

    def stop(self) -> None:
        """No more comparisons."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self, interval_s: float) -> None:
        while True:
            await asyncio.sleep(interval_s)
            if self._host.member.is_leader:
                await self.check()

    async def check(self) -> None:
        """Compare at the newest compaction at which that says anything."""
        member = self._host.member
        others = [other for other in member.membership.members() if other.id != member.id]
        for own in reversed(member.store.compaction_hashes):
            if not others or own.revision <= self._agreed_revision:
                return
            said = await self._members.hashes(others, own.revision, self._timeout_s)
            verdict = judge(member.id, own, said)
            if verdict.corrupt:
                self._blame(own, verdict)
                return
            if verdict.is_complete:
                self._agreed_revision = own.revision
                return
            self._log.warn(
                "skipped revision in compaction hash check; was not able to check all peers",
                revision=own.revision,
                compact_revision=own.compact_revision,
            )

    def _blame(self, own: HashKV, verdict: Verdict) -> None:
        for member_id in verdict.corrupt:
            self._log.error(
                "detected compaction hash mismatch",
                member_id=format_id(member_id),
                revision=own.revision,
                compact_revision=own.compact_revision,
            )
            raise_corrupt_alarm(self._host, member_id)
