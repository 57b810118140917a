"""What follows a step of applying: outcomes, warnings, watch events and the watchers' credit."""

from unittest.mock import Mock

import pytest

from petcd.core.mvcc.revision import LargeRevision
from petcd.server.cycle import change_listeners
from petcd.server.cycle.applying import PAUSED_MAX, Applying
from petcd.server.cycle.watch_catch_up import STEP_S, WatchCatchUp
from tests.support.harness.isolated import isolated, take_calls


def applying_with(*, times_s=(10, 10), outcomes=1, catch_up=None):
    slow, catch_up = Mock(apply_s=1, call_s=1), catch_up or Mock(is_due=False)
    applying, mocks = isolated(Applying, catch_ups=[catch_up], slow_requests=slow)
    mocks.slow_requests, mocks.catch_up = slow, catch_up
    mocks.environment.stopwatch_s.side_effect = times_s
    mocks.environment.loop.time.return_value = times_s[-1]
    mocks.member.applied_index, mocks.member.is_entry_unfinished = 4, False
    mocks.member.apply_some.return_value = [(1, b"", None)] * outcomes
    mocks.pending.by_id = {1: Mock(arrived_s=times_s[0])}
    mocks.committer.is_behind = False
    return applying, mocks


@pytest.mark.parametrize(("took_s", "is_slow"), [(1, False), (2, True)])
def test_a_slow_step_and_a_slow_request_are_reported_with_their_entries(took_s, is_slow):
    applying, mocks = applying_with(times_s=(10, 10 + took_s))
    applying.step()
    assert mocks.slow_requests.applied.called == mocks.slow_requests.answered.called == is_slow
    assert all(call.args[0] == 4 for call in mocks.member.log.between.mock_calls)


@pytest.mark.parametrize(("outcomes", "is_unbatched"), [(2, True), (3, False)])
def test_a_step_informs_the_queue_the_watchers_and_the_committer(outcomes, is_unbatched):
    applying, mocks = applying_with(outcomes=outcomes)
    applying.after_unbatched.append(mocks.hook)
    applying.step()
    assert mocks.pending.queue.applied.called and mocks.committer.maybe_commit.called
    assert mocks.watchers.notify.called and mocks.catch_up.earn_since.called
    assert mocks.hook.called == is_unbatched


@pytest.mark.parametrize(("queued", "pauses"), [(PAUSED_MAX, True), (PAUSED_MAX + 1, False)])
def test_lagging_watchers_take_the_step_unless_many_entries_wait(queued, pauses):
    applying, mocks = applying_with(catch_up=Mock(is_due=True))
    mocks.member.committed_index = 4 + queued
    assert applying.step()
    assert (mocks.catch_up.spend.called, mocks.member.apply_some.called) == (pauses, not pauses)


def test_watchers_earn_credit_only_while_they_lag_and_spend_no_more_than_that():
    catch_up, mocks = isolated(WatchCatchUp)
    mocks.scheduler.stopwatch_s.side_effect = lambda: mocks.step.call_count * STEP_S
    catch_up.earn_since(-1)
    assert not catch_up.is_due
    catch_up.start()
    catch_up.earn_since(-STEP_S / 3)
    assert catch_up.is_due and mocks.scheduler.job().start.called
    catch_up.spend()
    assert mocks.step.call_count == 1 and not catch_up.is_due


def test_cached_listings_are_dropped_before_any_watcher_learns_of_a_change(monkeypatch):
    monkeypatch.setattr(change_listeners, "split_at_large", list)
    listeners, mocks = isolated(change_listeners.ChangeListeners, view=Mock(), scheduler=Mock())
    listeners.listings, listeners.v2 = mocks.listings, mocks.v2
    listeners.notify([[], Mock(LargeRevision)])
    listeners.skip_to(9)
    assert take_calls(mocks) == [
        *("listings.forget", "hub.notify", "v2.notify"),
        *("listings.forget_all", "hub.skip_to", "v2.notify_large"),
        *("listings.forget_all", "hub.skip_to", "v2.skip_to"),
    ]
