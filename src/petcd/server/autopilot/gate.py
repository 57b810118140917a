"""Keeps the features that need petcd's own peer requests off while a member runs etcd.

A member that was added but has not started does not close the gate: it takes no part in the cluster
yet, and the gate closes as soon as it publishes that it runs etcd. Callers must therefore still
handle a member that does not respond, or that responds with status 404.
"""

from petcd.core.cluster import Membership, format_id
from petcd.core.cluster.reconciling import OFF
from petcd.server.observability.log import LogLines

ON = "automatic cluster operations are on because all members support them"


class Gate:
    """Whether automatic operations may run, judging by the kinds that the members published."""

    def __init__(self, membership: Membership, log: LogLines) -> None:
        self._membership = membership
        self._log = log
        self._changes = -1
        self._blockers: tuple[int, ...] = ()
        self._logged: tuple[int, ...] = ()

    @property
    def is_open(self) -> bool:
        """Whether every other member that has started supports automatic operations."""
        return not self.blockers

    @property
    def blockers(self) -> tuple[int, ...]:
        """The IDs of the members that run etcd, in ascending order."""
        membership = self._membership
        if membership.changes != self._changes:
            self._changes = membership.changes
            self._blockers = tuple(
                member.id
                for member in membership.members()
                if member.id != membership.local_id
                and (member.client_urls or membership.kind_of(member.id) is not None)
                and not membership.kind_of(member.id)
            )
        return self._blockers

    def log_change(self) -> None:
        """Write one log line if the blocking members have changed since the last call."""
        blockers = self.blockers
        if blockers == self._logged:
            return
        self._logged = blockers
        if blockers:
            self._log.info(OFF, member_ids=[format_id(member_id) for member_id in blockers])
        else:
            self._log.info(ON)
