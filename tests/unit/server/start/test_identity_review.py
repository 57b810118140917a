"""What the identity check decides while a member runs."""

import asyncio
import functools
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.core.cluster.startup import Standing
from petcd.core.member.writes import Fork
from petcd.core.raft.errors import AcknowledgedEntriesLost
from petcd.server.observability.member_state import MemberState
from petcd.server.peers.rafthttp.identity import Caller
from petcd.server.start import identity
from petcd.server.start.identity import MemberRemoved, MustRejoin
from petcd.server.start.identity_review import IdentityReview
from petcd.server.start.opening import DataUnusable
from petcd.server.start.record import Recovery, read_record
from tests.support.harness.skipping_loop import run_skipping
from tests.support.members.startup_fakes import (
    JOIN_URL,
    LINEAGE,
    OTHER,
    StoredMember,
    config_of,
    report,
    url,
)


@pytest.fixture
def forced(peers, data_dir, monkeypatch):
    """Return a function that starts a member whose recovery has removed the members 2 and 3."""
    monkeypatch.setattr(StoredMember, "fork", Fork(11, (2, 9), (2, 3)))
    return functools.partial(Running, 1, joins=False, client=peers, directory=data_dir)


def led(sender, **fields):
    return report(sender, has_leader=True, lists_urls=True, voters={1, 2, 3}, **fields)


def in_virtual_time(test):
    return functools.wraps(test)(lambda **arguments: run_skipping(test(**arguments)))


class Running:
    def __init__(self, size=3, *, is_accepted=True, client=None, directory=None, **settings):
        self.member, self.state, self.log = StoredMember(size), MemberState(), Mock()
        self.config, self.errors = config_of(**settings), []
        self.review = IdentityReview(
            config=self.config,
            opened=SimpleNamespace(member=self.member, directory=directory),
            peers=client,
            state=self.state,
            die=self.errors.append,
            log=self.log,
        )
        self.review.is_accepted = is_accepted

    async def endings(self, after_s=20):
        await asyncio.sleep(after_s)
        return [*map(type, self.errors), *[MemberRemoved] * self.review.removed.done()]


@pytest.mark.parametrize(
    ("settings", "rounds"),
    [({}, 0), ({"is_accepted": False}, 7), ({"size": 1}, 1), ({"number": 9, "name": "m1"}, 1)],
)
@in_virtual_time
async def test_only_a_member_in_doubt_asks_the_others(peers, settings, rounds):
    assert await Running(**settings).endings(7.5) == []
    assert peers.asked.count(JOIN_URL) == rounds


@in_virtual_time
async def test_a_stopped_review_does_nothing(peers):
    running = Running(2, is_accepted=False)
    running.review.stop()
    running.review.rejected(2, False)
    assert await running.endings() == peers.asked == []


@pytest.mark.parametrize("joins", [False, True])
@in_virtual_time
async def test_a_provisional_rejection_stops_only_a_member_that_is_starting(peers, joins):
    peers.reports[url(2)] = report(2, Standing.REMOVED, is_provisional=True, last_write=(2, 9))
    serving, starting = Running(joins=joins), Running(joins=joins, is_accepted=False)
    for each in (serving, starting):
        each.review.rejected(2, True)
    assert await starting.endings(0.1) == [MemberRemoved]
    assert await serving.endings() == []


@pytest.mark.parametrize(
    ("size", "is_accepted", "serving", "rejecting", "stops"),
    [
        (3, True, (), (2,), False),  # The other member of the majority may be restarting.
        (3, False, (3,), (2,), False),
        (3, False, (), (2,), True),
        (3, True, (), (2, 3), True),
        (2, True, (), (2,), True),
        (5, True, (4,), (2, 3), False),
        (5, True, (5,), (2, 3, 4), True),
    ],
)
@pytest.mark.parametrize("joins", [False, True])
@pytest.mark.parametrize("has_reports", [False, True])
@in_virtual_time
async def test_rejections_by_etcd_or_older_petcd_stop_no_majority_that_serves_clients(
    peers, size, is_accepted, serving, rejecting, stops, joins, has_reports
):
    running = Running(size, joins=joins, is_accepted=is_accepted)
    for peer in rejecting if has_reports else ():
        peers.reports[url(peer)] = report(peer, Standing.REMOVED, is_provisional=None)
    peers.reports.update({url(peer): report(peer) for peer in serving})
    for peer in rejecting:
        running.review.rejected(peer, None)
        await asyncio.sleep(0.1)
    assert await running.endings(0.1) == await running.endings() == [MemberRemoved] * stops
    assert stops or "no quorum confirms" in running.log.warn.call_args.args[0]


@in_virtual_time
async def test_a_rejection_that_is_not_repeated_expires(peers):
    running = Running(joins=False)
    for peer in (2, 3):
        running.review.rejected(peer, None)
        assert await running.endings() == []


@pytest.mark.parametrize(
    ("standing", "joins", "ending"),
    [
        (Standing.REMOVED, True, MemberRemoved),
        (Standing.REMOVED_AUTOMATICALLY, True, MustRejoin),
        (Standing.REMOVED_AUTOMATICALLY, False, MemberRemoved),
    ],
)
@in_virtual_time
async def test_a_final_rejection_ends_the_member_once(peers, standing, joins, ending):
    running, peers.reports[url(2)] = Running(joins=joins), report(2, standing)
    running.review.rejected(2, False)
    running.review.rejected(2, False)
    assert await running.endings() == [ending]
    assert peers.asked == [url(2)] * joins


@in_virtual_time
async def test_a_member_proposes_nothing_once_a_peer_has_reported_its_removal(peers):
    rejected, doubting = Running(), Running(2)
    rejected.review.rejected(2, False)
    rejected.review.called(Caller(9, [url(9)]))
    assert rejected.member.holds_proposals
    doubting.review.rejected(2, None)
    assert await doubting.endings() == [MemberRemoved] and doubting.member.holds_proposals


@pytest.mark.parametrize(("is_automatic", "ending"), [(False, MemberRemoved), (True, MustRejoin)])
@in_virtual_time
async def test_an_applied_removal_needs_no_other_evidence(peers, is_automatic, ending):
    running = Running()
    running.member.membership.remove(1, is_automatic)
    running.review.end_removed()
    assert await running.endings() == [ending] and not peers.asked


@in_virtual_time
async def test_the_report_of_a_removed_peer_does_not_count(peers):
    running = Running(4, is_accepted=False)
    running.member.membership.remove(4)
    for sender, endings in ((4, []), (2, [MemberRemoved])):
        peers.reports[JOIN_URL] = report(sender, Standing.REMOVED)
        assert await running.endings(3) == endings


@in_virtual_time
async def test_of_two_processes_with_one_id_the_one_at_the_listed_url_keeps_running(peers):
    original, copy = Running(is_accepted=False), Running(number=9, name="m1")
    peers.reports[JOIN_URL] = peers.reports[url(1)] = report(1, process_id=copy.state.process_id)
    assert await copy.endings() == []
    peers.reports[url(1)] = report(1, process_id=original.state.process_id)
    assert await copy.endings() == [DataUnusable]
    copy.review.rejected(2, False)
    assert (await original.endings(1), await copy.endings(1)) == ([], [DataUnusable])


@in_virtual_time
async def test_only_a_member_of_the_same_history_reports_its_commit_index(peers):
    running = Running()
    node = running.member.node = Mock()
    for caller in (
        Caller(2, [], LINEAGE, 20),
        Caller(3, [], OTHER, 30),
        Caller(4, [], LINEAGE, 40),
    ):
        running.review.called(caller)
    node.report_commit.assert_called_once_with(20)


def disk_is_full(*arguments, **changes):
    raise OSError("No space left on device")


@pytest.mark.parametrize("ending", [DataUnusable, OSError, None])
@in_virtual_time
async def test_only_a_new_read_of_the_old_cluster_ends_a_recovery_without_writes(
    peers, forced, data_dir, monkeypatch, ending
):
    if ending is OSError:
        monkeypatch.setattr(identity, "update_record", disk_is_full)
    elif ending is None:
        monkeypatch.setattr(StoredMember, "fork", None)
    running = forced()
    for peer in (2, 3):  # Voters that were frozen still report their leader.
        running.review.called(Caller(peer, [url(peer)]))
        peers.reports[url(peer)] = led(peer, last_write=(3, 20))
        peers.serve(f"{url(peer)}/readyz", b"", 503)
    assert await running.endings() == []
    peers.serve(f"{url(3)}/readyz", b"ok")
    assert await running.endings() == [ending] * bool(ending)
    assert running.member.holds_proposals == bool(ending)
    assert (read_record(data_dir).recovery is Recovery.ABANDONED) == (ending is DataUnusable)


@in_virtual_time
async def test_a_learner_counts_only_if_a_quorum_confirms_its_read(peers, forced):
    running, peers.reports[url(4)] = forced(), led(4)
    running.review.called(Caller(4, [url(4)], LINEAGE, 9))
    assert await running.endings(0.1) == [] and not running.member.holds_proposals
    running.log.warn.assert_not_called()
    peers.serve(f"{url(4)}/readyz", b"ok")
    assert await running.endings() == [DataUnusable]


@in_virtual_time
async def test_a_quorum_counts_only_from_its_first_write_on(peers, forced):
    running = forced()
    for has_writes in (False, True):
        for peer in (2, 3):
            peers.reports[url(peer)] = led(peer, has_writes=has_writes)
            peers.serve(f"{url(peer)}/readyz", b"ok")
            running.review.called(Caller(peer, [url(peer)], LINEAGE, 5 + has_writes))
        assert await running.endings() == [DataUnusable] * has_writes
        assert running.member.holds_proposals == has_writes


@in_virtual_time
async def test_a_leader_without_writes_leaves_no_evidence_when_it_exits(peers, forced):
    running, peers.reports[url(2)] = forced(), led(2, has_writes=False)
    for index in range(1, 60):
        running.review.called(Caller(2, [url(2)], LINEAGE, index, leader_term=2))
        await asyncio.sleep(0.1)
    peers.reports.clear()
    assert await running.endings() == [] and not running.member.holds_proposals


@in_virtual_time
async def test_a_read_at_a_join_url_counts_only_if_a_quorum_responds(peers, forced):
    running, peers.reports[JOIN_URL] = forced(joins=True), led(2)
    peers.serve(f"{JOIN_URL}/health", b"ok")  # Possibly the forced member's own response.
    assert await running.endings() == []
    peers.reports[url(3)] = led(3)._replace(has_leader=False)
    running.review.called(Caller(3, [url(3)]))
    assert await running.endings() == [DataUnusable]


@pytest.mark.parametrize(
    ("reporting", "fields", "commits", "holds", "holds_after_they_stop"),
    [
        ((), {}, False, False, False),
        ((2,), {"last_write": (3, 20)}, False, False, False),  # a survivor with later writes
        ((2, 3), {}, False, True, False),  # a quorum that has yet to elect a leader
        ((2,), {"has_leader": True}, False, True, False),
        ((), {}, True, True, True),  # a quorum that the forced member cannot reach
        ((2,), {"last_write": (3, 20)}, True, True, True),
        ((2,), {"last_write": (2, 9)}, True, False, False),  # an election, but no write
    ],
)
@in_virtual_time
async def test_a_forced_member_holds_back_writes_while_removed_peers_may_have_a_quorum(
    peers, forced, reporting, fields, commits, holds, holds_after_they_stop
):
    running, states = forced(), []
    running.review.called(Caller(3, [url(3)], OTHER))  # a wiped member's new, empty cluster
    assert not running.member.holds_proposals
    for peer in reporting:
        listing = report(peer, is_ready=False, lists_urls=True, voters={1, 2, 3})
        peers.reports[url(peer)] = listing._replace(**fields)
    for step in range(100):
        running.review.called(Caller(2, [url(2)], LINEAGE, 9 + (commits and step > 2)))
        running.review.called(Caller(3, [url(3)], LINEAGE, 9))
        states.append(running.member.holds_proposals)
        await asyncio.sleep(0.1)
    assert states[0] and set(states[4:]) == {holds}
    peers.reports.clear()
    assert await running.endings(1.1) == []
    assert running.member.holds_proposals == holds_after_they_stop


@pytest.mark.parametrize(
    ("terms", "endings"),
    [
        ([5] * 20, []),  # A leader without a quorum steps down after two election timeouts.
        ([5] * 10 + [0] * 50 + [5] * 10, []),  # Its timeouts stop while it is frozen.
        ([5] * 20 + [6] * 20 + [7] * 20, []),
        ([5] * 45, [DataUnusable]),
    ],
)
@in_virtual_time
async def test_heartbeats_end_a_recovery_only_if_they_need_a_quorum(forced, terms, endings):
    running = forced()
    for term in terms:
        if term:
            running.review.called(Caller(4, [url(4)], leader_term=term))
            assert running.member.holds_proposals
        await asyncio.sleep(0.1)
    assert await running.endings() == endings
    assert running.member.holds_proposals == bool(endings)


@in_virtual_time
async def test_heartbeats_prove_nothing_if_the_leader_could_prove_its_quorum_by_a_read(
    peers, forced
):
    running, peers.reports[url(2)] = forced(), led(2, last_write=(2, 9))
    peers.serve(f"{url(2)}/readyz", b"", 503)
    for _ in range(100):  # This leader's election timeout is five seconds.
        running.review.called(Caller(2, [url(2)], leader_term=5))
        await asyncio.sleep(0.1)
        assert running.member.holds_proposals
    peers.reports.clear()
    assert await running.endings() == [] and not running.member.holds_proposals


@pytest.mark.parametrize(
    ("error", "joins", "ending"),
    [
        (AcknowledgedEntriesLost, True, MustRejoin),
        (AcknowledgedEntriesLost, False, AcknowledgedEntriesLost),
        (OSError, True, OSError),
    ],
)
@in_virtual_time
async def test_only_a_rollback_makes_a_failed_member_rejoin(peers, error, joins, ending):
    running = Running(joins=joins)
    running.review.die(error("failed"))
    assert await running.endings() == [ending]


@pytest.mark.parametrize("replaces", [(), (OTHER.timeline,), (LINEAGE.timeline,)])
@in_virtual_time
async def test_a_member_stops_once_the_recovery_of_its_own_cluster_is_in_use(
    peers, data_dir, replaces
):
    running, stops = Running(directory=data_dir), LINEAGE.timeline in replaces
    running.member.membership.remove(3)  # The survivor has a removed ID, and another cluster ID.
    peers.reports[url(3)] = report(3, cluster_id=8, has_leader=True)
    running.review.met_other_cluster(url(3))
    assert await running.endings(0.1) == [] and peers.asked == [url(3)]
    peers.reports[url(3)] = report(3, cluster_id=8, replaces=frozenset(replaces))
    assert await running.endings(1) == [DataUnusable] * stops
    assert running.member.holds_proposals == stops
    assert read_record(data_dir).replaced_by == (url(3),) * stops


@pytest.mark.parametrize(
    ("survivor_id", "at_its_url", "stops"),
    [
        (1, None, False),
        (2, report(2), False),
        (2, None, True),
        (2, report(0), True),  # The process is checking its identity.
        (2, report(2, Standing.OTHER_HISTORY), True),
        (3, report(2), True),
    ],
)
@in_virtual_time
async def test_a_recovery_stops_no_cluster_in_which_its_survivor_runs(
    peers, data_dir, survivor_id, at_its_url, stops
):
    running = Running(directory=data_dir)
    recovered = report(9, cluster_id=8, replaces={LINEAGE.timeline}, survivor_id=survivor_id)
    peers.reports = {url(9): recovered} | ({url(2): at_its_url} if at_its_url else {})
    running.review.met_other_cluster(url(9))
    assert await running.endings(0.1) == [DataUnusable] * stops
    peers.reports = {url(9): recovered}  # The survivor restarts.
    assert await running.endings(3) == [DataUnusable] * stops


@pytest.mark.parametrize("replaces", [(), (OTHER.timeline,)])
@in_virtual_time
async def test_a_recovered_member_that_is_in_use_does_not_yield_to_its_old_cluster(peers, replaces):
    running = Running(1)
    running.member.applier.timeline.replaced = lambda _: frozenset(replaces)
    peers.reports[JOIN_URL] = led(2, cluster_id=8, timeline_id=OTHER.timeline)
    assert await running.endings() == [DataUnusable] * (not replaces)
