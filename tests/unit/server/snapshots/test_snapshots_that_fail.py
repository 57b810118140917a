"""A member that a snapshot does not help, as its disk is full, costs its leader little."""

from collections.abc import Callable
from itertools import pairwise
from types import SimpleNamespace
from typing import Any

import pytest

from petcd.core.raft.types import Message
from petcd.server.snapshots import catch_up_window
from petcd.server.snapshots.sender import (
    CATCH_UP_S,
    CHECK_INTERVAL_S,
    DELIVERY_PAUSES_S,
    PAUSES_S,
    TRIES_OF_A_BODY_MAX,
)
from petcd.storage.errors import CopyFailed, StorageFailed
from tests.support.members.lagging import is_retained, lose_one, put_many

# As long as it takes a body to get there, in the cluster of these tests.
TRAVEL_S = 1.0
RECOVERY_MAX_S = PAUSES_S[-1] + TRAVEL_S + 1.0


class Bodies:
    """The store of one member, and how often it was asked for what."""

    def __init__(self, plain: Any) -> None:
        self._plain = plain
        self.made: list[Any] = []
        self.dropped: list[Any] = []
        self.staged = 0
        self.failure: Exception | None = None
        self.is_short = False  # of space for what was made

    def save(self, view: Any) -> Any:
        self.made.append(None)
        if self.failure is not None:
            raise self.failure
        self.made[-1] = self._plain.save(view)
        self.made[-1].disk_space = self
        return self.made[-1]

    def discard(self, body: Any) -> None:
        self.dropped.append(body)

    def stage(self, body: Any, edit: Callable[[Any], None]) -> Any:
        self.staged += 1
        if self.failure is not None:
            raise self.failure
        return self._plain.stage(body, edit)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._plain, name)


class Trio:
    """Three members, one of which needs a snapshot."""

    def __init__(self, cluster: Any) -> None:
        self.cluster = cluster
        cluster.run_until(cluster.leader)
        cluster.run(1.0)
        self.name = lose_one(cluster)
        leader, receiver = cluster[cluster.leader()], cluster[self.name]
        self.leader = leader.member
        self.sender = leader.engine.snapshots.sender
        self.at_leader = self.sender._store = Bodies(self.sender._store)
        self.at_receiver = Bodies(receiver.engine.snapshots.receiver._store)
        receiver.engine.snapshots.receiver._store = self.at_receiver
        self.sent: list[tuple[float, Any]] = []
        self.refuses = False
        self._deliver = cluster.net.deliver_snapshot
        cluster.net.deliver_snapshot = self._arrive

    def _arrive(self, sender: str, message: Message, body: Any) -> None:
        self.sent.append((self.cluster.loop.now_s, body))
        if self.refuses:
            self.cluster[sender].engine.replication.mailbox.snapshot_sent(message.to, False)
        else:
            self._deliver(sender, message, body)

    def retains(self, index: int) -> bool:
        return is_retained(self.cluster.net.nodes[self.leader.id], index)

    def recovers(self, within_s: float = RECOVERY_MAX_S) -> None:
        """The member catches up within seconds."""
        member = self.cluster[self.name].member
        self.cluster.run_until(lambda: member.applied_index == self.leader.applied_index, within_s)


@pytest.fixture
def trio(in_memory_cluster: Callable[..., Any]) -> Trio:
    return Trio(in_memory_cluster("a", "b", "c", snapshot_count=20, snapshot_catchup_entries=5))


def test_a_rejected_snapshot_is_resent_with_backoff_and_the_same_body(trio: Trio) -> None:
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run(20.0)
    moments = [moment for moment, _ in trio.sent]
    gaps = [later - one - TRAVEL_S for one, later in pairwise(moments)]
    assert len(moments) < TRIES_OF_A_BODY_MAX
    for gap, pause_s in zip(gaps, [*PAUSES_S, *PAUSES_S[-1:] * 30], strict=False):
        assert pause_s <= gap < pause_s + 0.5
    assert len(trio.at_leader.made) == 1
    assert not trio.at_leader.dropped
    trio.refuses = False
    trio.recovers()
    assert len(trio.at_leader.made) == 1
    assert trio.at_leader.dropped == [trio.at_leader.made[0].body]


def test_snapshots_back_off_when_the_receiver_cannot_stage_them(trio: Trio) -> None:
    trio.at_receiver.failure = StorageFailed("db.staged", "No space left on device")
    trio.cluster.net.heal()
    trio.cluster.run(120.0)
    assert 5 < trio.at_receiver.staged < 15
    trio.at_receiver.failure = None
    trio.recovers(DELIVERY_PAUSES_S[-1] + RECOVERY_MAX_S)


@pytest.mark.parametrize("limit", ["data", "memory"])
@pytest.mark.parametrize("fault", ["staging fails", "transfer hangs", "flaps"])
def test_no_follower_makes_the_leader_keep_more_than_the_window(
    trio: Trio, monkeypatch: pytest.MonkeyPatch, fault: str, limit: str
) -> None:
    cluster, log, value = trio.cluster, trio.leader.log, bytes(2000)
    if limit == "data":
        monkeypatch.setattr(catch_up_window, "BASE_BYTES", 20 * len(value))
        monkeypatch.setattr(type(trio.sender._backend), "size_in_use", lambda _: 40 * len(value))
    else:
        trio.sender._memory = SimpleNamespace(free_bytes=200 * len(value))
    trio.at_receiver.failure = StorageFailed("db.staged", "No space left on device")
    hung: list[Any] = []
    deliver = trio._deliver
    if fault == "transfer hangs":
        trio._deliver = lambda *transfer: hung.append(transfer)
    cluster.net.heal()
    held = []
    for step in range(20):
        if fault == "flaps":
            cluster.net.cut(trio.name) if step % 4 == 3 else cluster.net.heal()
        put_many(cluster, 20, value)
        cluster.run(0.5)
        held.append(log.last - log.compacted - 1)
    assert 80 < max(held) < 150
    trio.at_receiver.failure, trio._deliver = None, deliver
    cluster.net.heal()
    for transfer in hung:
        deliver(*transfer)
    trio.recovers(DELIVERY_PAUSES_S[-1] + RECOVERY_MAX_S)


def test_the_log_is_kept_for_as_long_as_a_follower_advances(trio: Trio) -> None:
    """The follower's link is so slow that it needs minutes for the entries after its snapshot."""
    trio._deliver = lambda *_: None
    trio.cluster.net.heal()
    trio.cluster.run_until(lambda: trio.sent)
    trio.cluster.net.cut(trio.name)
    put_many(trio.cluster, 100)
    peer_id, log = trio.cluster[trio.name].id, trio.leader.log
    trio.sender._network.active_since_s = lambda _: 0.0
    trio.sender.ended(peer_id, True)
    replica = trio.leader.node.replicas[peer_id]
    for replica.match in range(log.compacted + 1, log.compacted + 5):
        trio.cluster.run(CATCH_UP_S - 1.0)
    assert trio.retains(replica.match + 1) and not trio.retains(replica.match)
    trio.cluster.run(2 * CATCH_UP_S)
    assert not trio.retains(replica.match + 1)


def test_a_leader_that_cannot_create_a_snapshot_backs_off(trio: Trio) -> None:
    trio.at_leader.failure = CopyFailed("snap", "No space left on device")
    trio.cluster.net.heal()
    trio.cluster.run(60.0)
    assert 5 < len(trio.at_leader.made) < 20
    trio.at_leader.failure = None
    trio.recovers()


def test_a_body_is_recreated_once_the_log_is_truncated_past_it(trio: Trio) -> None:
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run(10.0)
    assert len(trio.at_leader.made) == 1
    put_many(trio.cluster, 60)
    trio.cluster.run(PAUSES_S[-1] + TRAVEL_S)
    assert len(trio.at_leader.made) == 2
    assert trio.at_leader.dropped == [trio.at_leader.made[0].body]
    trio.refuses = False
    trio.recovers()


def test_a_body_that_never_arrives_is_recreated_periodically(trio: Trio) -> None:
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run_until(lambda: len(trio.sent) > 2 * TRIES_OF_A_BODY_MAX, 150.0)
    assert len(trio.at_leader.made) == 3


def test_a_body_for_a_disconnected_member_is_discarded(trio: Trio) -> None:
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run(3.0)
    trio.cluster.net.cut(trio.name)
    trio.cluster.run(CATCH_UP_S + TRAVEL_S + 1.0)
    assert trio.at_leader.dropped == [saved.body for saved in trio.at_leader.made]
    assert not trio.retains(trio.leader.applied_index)


def test_a_snapshot_that_failed_does_not_keep_the_log(trio: Trio) -> None:
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run_until(lambda: trio.sent)
    first = trio.leader.log.compacted + 1
    assert not trio.retains(first)
    put_many(trio.cluster, 100)
    assert trio.leader.log.compacted >= first


def test_a_successful_snapshot_resets_the_backoff(trio: Trio) -> None:
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run(20.0)
    trio.refuses = False
    trio.recovers()
    put_many(trio.cluster, 60)
    trio.cluster.net.cut(trio.name)
    put_many(trio.cluster, 60)
    before = len(trio.sent)
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run(TRAVEL_S + 1.0 + PAUSES_S[0] + TRAVEL_S)
    assert len(trio.sent) == before + 2


def test_a_leader_whose_disk_gets_full_aborts_the_transfer(trio: Trio) -> None:
    """The body takes space, and so do the entries that are retained after it."""
    trio.refuses = True
    trio.cluster.net.heal()
    trio.cluster.run_until(lambda: trio.at_leader.made)
    trio.cluster.run(CHECK_INTERVAL_S / 2)
    assert not trio.at_leader.dropped
    trio.at_leader.is_short = True
    trio.cluster.run_until(lambda: trio.at_leader.dropped, CHECK_INTERVAL_S)
    assert trio.at_leader.dropped == [trio.at_leader.made[0].body]
    trio.at_leader.is_short = trio.refuses = False
    trio.recovers()
    assert len(trio.at_leader.made) == 2


@pytest.mark.parametrize("failure", ["transfer", "staging"])
def test_a_page_copy_is_tried_once(trio: Trio, failure: str) -> None:
    copies: list[Any] = []

    def save_pages(view: Any) -> Any:
        copies.append(trio.at_leader.save(view))
        return copies[-1]

    trio.at_leader.save_pages = save_pages
    trio.sender._network.accepts_pages = lambda _: True
    trio.refuses = failure == "transfer"
    trio.at_receiver.failure = StorageFailed("db.staged", "Input/output error")
    trio.cluster.net.heal()
    trio.cluster.run(10.0)
    (copy,) = copies
    assert sum(body is copy.body for _, body in trio.sent) == 1
    assert trio.at_leader.dropped[0] is copy.body
    trio.refuses, trio.at_receiver.failure = False, None
    trio.recovers()


@pytest.mark.parametrize("is_announced", [True, False])
def test_the_sender_waits_briefly_for_the_page_format(trio: Trio, is_announced: bool) -> None:
    views: list[Any] = []
    unknown = iter([None] * 10)
    trio.at_leader.save_pages = views.append
    trio.sender._network.accepts_pages = lambda _: next(unknown, is_announced or None)
    trio.cluster.net.heal()
    trio.recovers()
    assert len(views) == is_announced
