"""A member without a shell: effects are performed at once, in memory."""

from collections.abc import Callable

import pytest

from petcd.core.auth import AuthStore
from petcd.core.auth.identity import NOBODY
from petcd.core.cluster import MemberInfo, Membership
from petcd.core.lease import Lessor
from petcd.core.member import Applier, Member
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.meta import load_applied, load_conf_state
from petcd.core.member.quota import Quota
from petcd.core.mvcc.store import Store
from petcd.core.raft.log import Log
from petcd.core.raft.types import Entry, HardState
from petcd.server.start.opening import founding_entries
from petcd.storage.memory import MemoryBackend
from petcd.wire.codec import Message
from petcd.wire.fast.hot import internal_request
from tests.support.raft.nodes import restarted_node

LOCAL = MemberInfo(7, ("http://localhost:2380",), "one")


class Rig:
    """One member of a group of one, its log and its backend."""

    def __init__(self, quota_bytes: int = -1) -> None:
        self.quota_bytes = quota_bytes
        self.backend = MemoryBackend()
        self.log: list[Entry] = []
        self.hard_state = HardState()
        self.now_s = 100.0
        self._next_id = 0
        self.member = self._make()
        self.member.node.bootstrap(founding_entries([LOCAL]))
        self.outcomes: dict[int, object] = {}
        self.settle()
        self.member.node.campaign()
        self.settle()

    def _make(self) -> Member:
        lessor = Lessor(backend=self.backend)
        lessor.load()
        store = Store(self.backend, lessor)
        for _ in store.load():
            pass
        membership = Membership(backend=self.backend, cluster_id=77, local_id=LOCAL.id)
        membership.load()
        alarms = AlarmStore(self.backend)
        alarms.load()
        applied = load_applied(self.backend)
        log, held = Log(), self.hard_state
        log.load(self.log, max(held.commit, applied[0]), applied[0])
        quota, users = Quota(self.quota_bytes), AuthStore(self.backend, str.encode)
        applier = Applier(
            store=store,
            lessor=lessor,
            membership=membership,
            alarms=alarms,
            quota=quota,
            backend=self.backend,
            users=users,
        )
        return Member(
            node=restarted_node(LOCAL.id, log, held, load_conf_state(self.backend)),
            applier=applier,
            backend=self.backend,
            applied=applied,
            election_timeout_s=1.0,
        )

    def settle(self) -> None:
        """Perform effects until there are none."""
        member, node = self.member, self.member.node
        while node.has_write or member.has_unapplied:
            write = node.begin_write()
            if write.entries:
                self.log[write.entries[0].index - 1 :] = write.entries
            if write.hard_state is not None:
                self.hard_state = write.hard_state
            node.end_write(write)
            member.follow_leadership(self.now_s)
            while member.has_unapplied:
                applied = member.apply_some(self.now_s, lambda: 0.0, 0.0)
                self.outcomes.update((number, outcome) for number, _, outcome in applied)

    def request(self, field_number: int, message: Message, user: str = "") -> object:
        """Take one request through the log; its outcome. `user` is identified as of now."""
        self._next_id += 1
        who = (user, self.member.applier.users.revision) if user else NOBODY
        data = internal_request(self._next_id, field_number, message.encode(), *who)
        self.member.propose([data])
        self.settle()
        return self.outcomes.pop(self._next_id)

    def restart(self, committed: bool) -> None:
        """The process dies; with `committed` the backend's buffer had reached the disk before."""
        if committed:
            self.backend.commit()
        else:
            self.backend.drop_pending()
        self.member = self._make()
        self.settle()
        self.member.node.campaign()
        self.settle()


@pytest.fixture
def make_rig() -> Callable[..., Rig]:
    return Rig


@pytest.fixture
def rig() -> Rig:
    return Rig()
