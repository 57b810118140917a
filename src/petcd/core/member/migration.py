"""Records that a cluster was migrated from etcd, so that its members keep etcd's defaults.

    bucket `cluster`, key `petcdMigrated`: "etcd"; etcd and earlier petcd releases ignore the row

Data is etcd's until a petcd member publishes its attributes in it, whether the data came from a
take-over, the Raft log, a leader's snapshot or a restore. That first publication writes the row.
Later members get the row from the same entry or from a snapshot.

Members can disagree about the row while earlier releases run, so applying an entry must never
depend on it. The row only decides what a member proposes and which requests it admits.
"""

from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.auth import AuthStore
from petcd.core.cluster import Membership
from petcd.core.cluster.kinds import KIND_PREFIX, level_of
from petcd.core.cluster.membership import CLUSTER
from petcd.core.mvcc.store import Store

MIGRATED_KEY: Final = b"petcdMigrated"
# A cluster that was migrated at a lower feature level already relies on petcd's defaults.
_LEVEL_MIN: Final = 5


class Migration:
    """Reads and writes the record. Nothing is cached, so a new snapshot needs no reload."""

    def __init__(
        self, backend: Buckets, membership: Membership, store: Store, users: AuthStore
    ) -> None:
        self._backend = backend
        self._membership = membership
        self._store = store
        self._users = users

    @property
    def keeps_etcd_defaults(self) -> bool:
        """Whether the cluster was migrated from etcd, which does not compact by default."""
        return self._backend.get(CLUSTER, MIGRATED_KEY) is not None or self.is_pending

    @property
    def is_pending(self) -> bool:
        """Whether the data is etcd's, and no petcd member has published its attributes yet."""
        if any(self._kinds()):
            return False
        if self._membership.has_started_etcd:
            return True
        # A restore replaces the members, but keeps the kinds of the snapshot's members.
        rows = self._backend.scan(CLUSTER, b"", None)
        is_from_petcd = any(kind for key, kind in rows if key.startswith(KIND_PREFIX))
        return not is_from_petcd and (self._store.revision > 1 or self._users.revision > 1)

    def record(self) -> None:
        """Call this after a publication that was applied while the migration was pending."""
        if any(level_of(kind) >= _LEVEL_MIN for kind in self._kinds()):
            self._backend.put(CLUSTER, MIGRATED_KEY, b"etcd")

    def _kinds(self) -> list[str]:
        return [self._membership.kind_of(each.id) or "" for each in self._membership.members()]
