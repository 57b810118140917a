"""Authentication on a member that lags behind the cluster."""

from types import SimpleNamespace

from petcd.api.v3.callers import Callers, allow_all


def test_a_member_that_has_not_applied_auth_disable_yet_still_serves_requests() -> None:
    users = SimpleNamespace(enabled=True, revision=1)

    def read(serve, context) -> None:
        users.enabled = False  # what the cluster had agreed on
        serve(context, None)

    member = SimpleNamespace(leader_id=1, applier=SimpleNamespace(users=users))
    callers = Callers(SimpleNamespace(member=member, read=read), lambda call: None)
    outcomes: list[object] = []
    call = SimpleNamespace(identity=None)
    callers.admit(call, allow_all, lambda: outcomes.append("served"), outcomes.append)
    assert outcomes == ["served"]
