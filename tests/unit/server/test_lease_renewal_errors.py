"""Lease requests that meet a stopped member, an unexpected error or a malformed response."""

from unittest.mock import Mock

import pytest

from petcd.base.steps import finish
from petcd.core.member.errors import Stopped
from petcd.server.lease_renewal import Leases, _time_to_live_steps, parse_renewal, renewal_response
from tests.support.harness.isolated import isolated


def test_a_stopped_member_fails_a_renewal_immediately():
    leases, rig = isolated(Leases, request_timeout_s=1.0)
    rig.loop.time.return_value, rig.proposals.is_stopped, done = 0.0, True, Mock()
    leases.renew(1, done, None)
    assert isinstance(done.call_args.args[1], Stopped)


def test_a_follower_retries_a_renewal_that_a_stopping_leader_has_failed():
    status, body = renewal_response(1, Stopped())
    assert status == 500 and parse_renewal(status, body) is None


def test_a_malformed_response_of_the_leader_is_retried():
    assert parse_renewal(200, b"\xff") is None
    assert finish(_time_to_live_steps(b"\xff")) is None


def test_an_exception_during_the_retries_is_not_swallowed():
    leases, rig = isolated(Leases)
    leases._retry_all()
    _, ended, context = rig.scheduler.run.call_args.args
    with pytest.raises(ZeroDivisionError):
        ended(context, ZeroDivisionError())
