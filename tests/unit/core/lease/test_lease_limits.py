"""The lessor at the limits of its steps, rates and intervals."""

import pytest

from petcd.base import steps as step_sizes
from petcd.core.lease import Lessor
from petcd.core.lease import lessor as module
from petcd.core.lease.attached_keys import LIST_KEYS_MAX, AttachedKeys
from petcd.storage.memory import MemoryBackend


def leading(backend, count=1, **settings) -> Lessor:
    """Returns a lessor that has become the primary at time 0, with leases of ten seconds."""
    lessor = Lessor(backend=backend, **settings)
    for lease_id in range(1, count + 1):
        lessor.grant(lease_id, 10, 0)
    lessor.promote(0, 0)
    return lessor


def test_a_new_leader_spreads_many_expiries_over_seconds(backend):
    lessor = leading(backend, 8, revoke_rate=8)
    assert [len(lessor.expired(now_s, 99)) for now_s in (9, 10, 11)] == [0, 6, 2]
    lessor.promote(0, 0)  # this term ends before any expiry is assigned
    lessor.revoke(8)
    lessor.promote(0, 0)
    assert len(lessor.expired(10, 99)) == 7


def test_loading_listing_and_freeing_take_several_steps(backend, monkeypatch):
    monkeypatch.setattr(module, "EXAMINED_MAX", 2)
    monkeypatch.setattr(step_sizes, "STEP_ROWS", 2)
    lessor = leading(backend, 5)
    jobs = (lessor.read_steps(backend), lessor.leases_steps(), lessor.free_steps())
    assert [len(list(steps)) for steps in jobs] == [2, 4, 3]


def test_new_and_renewed_leases_are_examined_in_steps(backend, monkeypatch):
    monkeypatch.setattr(module, "EXAMINED_MAX", 2)
    lessor = leading(backend, 3)
    lessor.expired(0, 99)
    lessor.promote(1, 0)
    assert lessor.next_deadline_s() == 1 and not lessor.unfinished
    for now_s in (1, 11):
        for is_unfinished in (True, False):
            assert (lessor.expired(now_s, 99), lessor.unfinished) == ([], is_unfinished)
        assert [lessor.renew(lease_id, 5) for lease_id in (1, 2, 3)] == [10] * 3


def test_a_lease_does_not_expire_until_its_last_renewal_ends(backend):
    lessor = leading(backend)
    for _ in range(2):
        lessor.begin_renewal(1, 1)
    lessor.end_renewal(1, 2)
    assert lessor.expired(50, 9) == [] and lessor.time_to_live(1, 50).remaining_s == 10
    lessor.end_renewal(1, 55)
    assert (lessor.expired(64, 9), lessor.expired(65, 9)) == ([], [1])


def test_a_late_renewal_protects_a_lease_only_after_the_next_election(backend):
    lessor = leading(backend)
    lessor.begin_renewal(1, 10)
    assert lessor.expiring(1, 10)
    lessor.promote(11, 0)
    assert not lessor.expiring(1, 50)


@pytest.mark.parametrize("is_applied", [False, True])
def test_a_proposed_checkpoint_counts_until_it_is_applied_or_lost(backend, is_applied):
    lessor = leading(backend, checkpoint_interval_s=4)
    lessor.skip(4)
    assert lessor.checkpoints_due(0, 9) == [(1, 6)]
    lessor.checkpoint(1, 0, 0)
    assert lessor.is_checkpointed(1)
    if is_applied:
        lessor.checkpoint(1, 6, 0)
        lessor.checkpoint(1, 0, 0)
    else:
        lessor.promote(0, 0)
        lessor.expired(0, 9)
    assert not lessor.is_checkpointed(1)


def test_a_full_or_expired_ttl_is_not_checkpointed(backend):
    lessor = leading(backend, checkpoint_interval_s=4)
    lessor.renew(1, 4)
    assert lessor.checkpoints_due(4, 9) == lessor.checkpoints_due(14, 9) == []


def test_a_snapshot_replaces_all_state_except_the_counters(backend):
    lessor = leading(backend, 3, checkpoint_interval_s=4)
    lessor.renew(1, 0)
    lessor.attach(1, b"k")
    lessor.detach(1, b"k")
    lessor.revoke(2)
    lessor.adopt(Lessor(backend=MemoryBackend()))
    assert not (lessor.primary or lessor.with_detached_keys or lessor.checkpoints_due(99, 9))
    assert lessor.next_deadline_s() is None
    assert (lessor.granted_total, lessor.renewed_total, lessor.revoked_total) == (3, 1, 1)
    assert (lessor.ttl_sum_s, lessor.ttl_counts[4]) == (30, 3)


@pytest.mark.parametrize("count", [3, 2 * LIST_KEYS_MAX + 9])
def test_few_and_many_attached_keys_behave_alike(count):
    keys, attached = [b"%04d" % number for number in range(count)], AttachedKeys()
    for key in reversed(keys):
        attached.add(key)
    for key in (keys.pop(1), b"absent"):
        attached.discard(key)
    assert (attached.first(b"", count), len(attached)) == (keys, count - 1)


def test_one_call_examines_a_bounded_number_of_leases_for_checkpoints(backend, monkeypatch):
    lessor = leading(backend, 4, checkpoint_interval_s=1)
    lessor.expired(0, 1)  # assigns the deadlines
    for lease_id in (1, 2, 3):
        lessor.renew(lease_id, 2)
    monkeypatch.setattr(module, "EXAMINED_MAX", 1)
    assert [lessor.checkpoints_due(2, 1) for _ in range(2)] == [[], [(4, 8)]]
