"""A membership change is repeated only while its caller waits."""

from unittest.mock import Mock

from petcd.api.tasks import Tasks
from petcd.core.member.errors import TimedOut
from petcd.server.membership.conf_changes import ConfChanges
from tests.support.harness.isolated import isolated


def test_a_removal_that_has_timed_out_is_withdrawn_and_never_proposed_again():
    tasks = Tasks(loop := Mock(), Mock())
    changes, mocks = isolated(ConfChanges, tasks=tasks, config=Mock(strict_reconfig_check=False))
    mocks.proposals.ids.take.side_effect = [1, 2, 3]

    def proposals_after_the_timer() -> int:
        _, callback, *arguments = loop.call_later.call_args.args
        callback(*arguments)
        return mocks.proposals.propose_change.call_count

    tasks.serve(changes.remove(2), mocks.finish, None)
    assert proposals_after_the_timer() == 2
    _, ended, context = mocks.proposals.propose_change.call_args.args
    ended(context, TimedOut())
    assert proposals_after_the_timer() == 2
    mocks.proposals.withdraw.assert_called_once_with({1, 2})
