"""Which members reject each other, for generated logs that each member has applied in part."""

from itertools import product
from random import Random

import pytest

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.cluster.lineage import Basis, Lineage
from petcd.core.cluster.membership import CLUSTER
from petcd.core.member import directory_ids
from petcd.core.member.timeline import PENDING, SHARED_KEY, TIMELINE_KEY, Timeline
from petcd.core.raft.types import ConfChange, ConfChangeType
from petcd.storage.memory import MemoryBackend, MemoryStore

CURRENT, NEW, RELEASED, ETCD = "0.4.0+6", "0.3.0+5", "0.2.0+4", ""
FOUNDED = [("add", 1, None), ("add", 2, None), ("add", 3, None)]
RESTORED = b"restored"


def replay(local_id, log, *, row=None, as_etcd=0, salt=0, is_older=False, has_id=False):
    """Apply `log` to data with the timeline `row`. etcd applies the first `as_etcd` entries.

    With `is_older`, petcd 0.3.0 applies the other entries. `salt` differs between histories.
    """
    backend = MemoryBackend(MemoryStore())
    if row:
        directory_ids.save(backend, int.from_bytes(row), {1: 91, 2: 92, 3: 93})
    for key in (TIMELINE_KEY, SHARED_KEY) if row else ():
        backend.put(CLUSTER, key, row)
    membership = Membership(backend=backend, cluster_id=7, local_id=local_id)
    timeline = Timeline(backend, membership, (100 * salt + local_id) * has_id)
    for index, (action, member_id, kind) in enumerate(log):
        is_petcd, is_pending = index >= as_etcd, timeline.id == PENDING
        if is_petcd:
            timeline.note_older_members()
        if action == "add":
            membership.add(MemberInfo(member_id, (f"http://{member_id}",)))
        elif action == "publish":
            membership.publish(member_id, "name", ["url"], kind if is_petcd else NEW)
            if is_pending and is_petcd:
                timeline.start(index + salt, kind)
            if is_petcd and not is_older:
                timeline.record_directory(member_id, (100 * salt + member_id) * (kind == CURRENT))
        else:
            membership.remove(member_id)
            request_id = member_id | 1 if action == "force" else 0
            timeline.follow(ConfChange(ConfChangeType.REMOVE_NODE, member_id, b"", request_id))
        timeline.lineage()
    return timeline


@pytest.mark.parametrize("row", [None, RESTORED])
def test_members_of_one_history_accept_each_other_however_far_they_lag(row):
    for seed in range(40):
        random, log, members = Random(seed), list(FOUNDED), [1, 2, 3]
        for new_id in range(4, 12):
            action = random.choice(["publish"] * 3 + ["add", "add", "remove", "force"])
            one, kind = random.choice(members), random.choice([NEW] * 6 + [RELEASED, ETCD])
            if action == "add":
                members.append(new_id)
                log.append(("add", new_id, None))
            elif action == "remove" and len(members) > 1:
                members.remove(one)
                log.append(("remove", one, None))
            else:
                if action == "force":
                    log += [("force", other, None) for other in members if other != one]
                    members = [one]
                log.append(("publish", one, kind))
        ahead = replay(members[0], log, row=row)
        for lagging, end in product(members[1:], range(3, len(log) + 1)):
            behind = replay(lagging, log[:end], row=row)
            assert not ahead.rejects(lagging, behind.lineage()), (seed, end)
            assert not behind.rejects(members[0], ahead.lineage()), (seed, end)


@pytest.mark.parametrize("row", [None, RESTORED])
@pytest.mark.parametrize("first", [NEW, RELEASED, ETCD])
def test_data_that_etcd_wrote_is_accepted_although_its_timeline_is_outdated(row, first):
    log = [*FOUNDED, ("publish", 1, first), ("publish", 2, ETCD)]
    log += [("publish", 1, NEW), ("publish", 2, NEW)]
    converted = replay(2, log, row=row, as_etcd=5)
    for end in (5, 6, 7):
        other = replay(1, log[:end], row=row)
        assert not other.rejects(2, converted.lineage()) and not converted.rejects(
            1, other.lineage()
        )


@pytest.mark.parametrize("kind", [NEW, RELEASED, ETCD])
def test_a_recreated_cluster_rejects_the_data_of_every_release(kind):
    old = replay(3, [*FOUNDED, ("publish", 3, kind)])
    new = replay(1, [*FOUNDED, ("publish", 1, NEW)], salt=1)
    assert new.rejects(3, old.lineage()) and old.rejects(1, new.lineage())


@pytest.mark.parametrize("kind", [NEW, RELEASED])
def test_a_restored_member_rejects_its_old_cluster_before_it_has_a_quorum(kind):
    old = replay(3, [*FOUNDED, ("publish", 3, kind)])
    new = replay(1, FOUNDED, row=old.id.to_bytes(8))
    assert new.rejects(3, old.lineage()) and old.rejects(1, new.lineage())


def rejections(one, one_id, other, other_id):
    return {one.rejects(other_id, other.lineage()), other.rejects(one_id, one.lineage())}


def started(kind):
    return [*FOUNDED, *(("publish", member_id, kind) for member_id in (3, 2, 1))]


@pytest.mark.parametrize("row", [None, RESTORED])
@pytest.mark.parametrize(
    ("log", "is_older"),
    [
        (started(CURRENT), False),
        (started(NEW), True),
        (started(ETCD), False),
        ([*started(CURRENT), ("remove", 1, None)], False),
        ([*started(CURRENT), ("force", 1, None), ("force", 2, None)], False),
        ([*started(CURRENT), ("force", 1, None), ("publish", 3, CURRENT)], False),
    ],
)
def test_a_pending_member_and_an_old_disk_reject_each_other(row, log, is_older):
    old = replay(3, log, row=row, is_older=is_older)
    assert rejections(old, 3, replay(1, FOUNDED, row=row, salt=1, has_id=True), 1) == {True}


@pytest.mark.parametrize("row", [None, RESTORED])
@pytest.mark.parametrize("first", [CURRENT, NEW, ETCD])
def test_a_pending_member_of_the_same_history_is_accepted(row, first):
    log = [*FOUNDED, ("publish", 3, first), ("publish", 1, CURRENT), ("remove", 1, None)]
    for end, is_older, applied in product(range(3, 7), (False, True), (0, 3)):
        ahead = replay(3, log[:end], row=row, is_older=is_older)
        assert rejections(ahead, 3, replay(1, log[:applied], row=row, has_id=True), 1) == {False}


def test_the_claim_is_bounded_and_retains_the_initial_members():
    later = [(step, m, CURRENT) for m in range(4, 40) for step in ("add", "publish", "remove")]
    old = replay(3, started(CURRENT) + later)
    assert len(old.lineage().directories) == directory_ids.RECORDS_MAX
    assert rejections(old, 3, replay(1, FOUNDED, salt=1, has_id=True), 1) == {True}


def test_a_lineage_has_the_text_of_0_7_0_and_a_malformed_text_claims_nothing():
    texts = "!00000000000000ab", "?0000000000000001:00000000000000ff"
    lineage = Lineage.parse(*texts)
    assert lineage == Lineage(Basis.RESTORED, 0xAB, frozenset({(1, 255)}), is_pending=True)
    assert (lineage.timeline_text, lineage.directories_text) == texts
    assert Lineage.parse("=xyz", "1:2") == Lineage.parse("") == Lineage()


def test_a_recovery_replaces_its_ancestors_from_its_first_write_on():
    timeline = replay(3, started(CURRENT))
    timeline.recover_as(7)
    assert timeline.awaits_write() and not timeline.replaced()
    timeline.note_write()
    assert not timeline.awaits_write() and timeline.replaced() == {first := timeline.id}
    timeline.start(99, CURRENT)
    timeline.recover_as(7)
    timeline.note_write()
    assert timeline.replaced() == {first, timeline.id} and timeline.survivor_id() == 3
    timeline.recover_as(8)  # as in a cluster that was restored from a recovered cluster's snapshot
    assert not (timeline.awaits_write() or timeline.replaced() or timeline.survivor_id())
