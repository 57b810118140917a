"""`auth`, `user` and `role`: the real etcdctl and ours, at the real etcd and at petcd."""

import pytest

from tests.support.comparison.etcdctl_auth_script import AUTH_SCRIPT
from tests.support.comparison.etcdctl_runs import (
    Run,
    RunHere,
    Seen,
    StartServer,
    assert_same,
    etcdctl_of_server,
)

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(300)]
CHEAP_PASSWORDS = "--bcrypt-cost=4"

# etcd 3.5.1 grants a range that ends before it begins; later versions reject it, as petcd does.
GRANTED_BY_OLD_ONES = "role grant-permission r1 read k5 k1"


def test_each_etcdctl_manages_users_and_roles_alike_at_each_server(
    start_server: StartServer,
) -> None:
    """All in one test: what the real etcdctl does at the real etcd takes longest, and once is
    enough."""
    script = [step for step in AUTH_SCRIPT if step.line != GRANTED_BY_OLD_ONES]

    def played(run_by: type[Run], ctl: str, kind: str) -> list[Seen]:
        run = run_by(ctl, start_server(kind, CHEAP_PASSWORDS))
        run.identities()
        return run.play(script)

    wanted = played(Run, "etcd", "etcd")
    assert_same(wanted, played(RunHere, "petcd", "etcd"))
    assert_same(wanted, played(RunHere, "petcd", "petcd"))
    ctl = etcdctl_of_server()
    if ctl != "etcd":
        wanted = played(Run, ctl, "etcd")
    assert_same(wanted, played(Run, ctl, "petcd"))
