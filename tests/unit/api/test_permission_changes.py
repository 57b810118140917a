"""Open watches are rechecked after every possible loss of access, and after no other change."""

from types import SimpleNamespace

import pytest

from petcd.api.permission_changes import PermissionChanges
from petcd.base.steps import finish
from petcd.core.auth import AuthStore
from petcd.storage.memory import MemoryBackend
from petcd.wire import auth as a

READ, WRITE = a.PermissionType.READ, a.PermissionType.WRITE


def grant(users: AuthStore, kind: int, key: bytes) -> None:
    permission = a.Permission(permType=kind, key=key)
    users.grant_permission(a.AuthRoleGrantPermissionRequest(name="readers", perm=permission))


def rechecks_after(change) -> int:
    users, rechecks = AuthStore(MemoryBackend(), str.encode), []
    for role in ("readers", "unused", "guest"):
        users.add_role(role)
    for user, role in (("root", "root"), ("ann", "readers")):
        users.add_user(a.AuthUserAddRequest(name=user))
        users.grant_role(user, role)
    grant(users, READ, b"a")
    users.enable()

    def recheck():
        rechecks.append(users.revision)
        yield

    host = SimpleNamespace(
        member=SimpleNamespace(applier=SimpleNamespace(users=users)),
        scheduler=SimpleNamespace(run=lambda steps, done, _, name: done(None, finish(steps))),
    )
    changes = PermissionChanges(host, recheck)
    change(users)
    changes.refresh()
    return len(rechecks)


@pytest.mark.parametrize(
    "change",
    [
        lambda users: users.add_user(a.AuthUserAddRequest(name="bob")),
        lambda users: users.add_role("new"),
        lambda users: users.grant_role("ann", "unused"),
        lambda users: users.delete_role("unused"),
        lambda users: grant(users, WRITE, b"b"),
        lambda users: grant(users, READ, b"a"),
    ],
)
def test_a_change_that_removes_no_access_rechecks_no_watch(change) -> None:
    assert rechecks_after(change) == 0


@pytest.mark.parametrize(
    "change",
    [
        lambda users: users.delete_user("ann"),
        lambda users: users.change_password(a.AuthUserChangePasswordRequest(name="ann")),
        lambda users: users.revoke_role("ann", "readers"),
        lambda users: users.delete_role("readers"),
        lambda users: users.delete_role("guest"),
        lambda users: users.revoke_permission(
            a.AuthRoleRevokePermissionRequest(role="readers", key=b"a")
        ),
        lambda users: grant(users, WRITE, b"a"),
        lambda users: (users.disable(), users.enable()),
        lambda users: users.load(),
    ],
)
def test_a_change_that_may_remove_access_rechecks_the_watches(change) -> None:
    assert rechecks_after(change) == 1
