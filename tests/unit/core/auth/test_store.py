"""Users and roles: what changes the revision, and what is rejected while authentication is on.

Random changes are compared with the real etcd in `tests/conformance/`.
"""

import pytest

from petcd.core.auth import AuthStore
from petcd.core.auth import errors as e
from petcd.core.auth.simple_tokens import etcd_form
from petcd.storage.memory import MemoryBackend
from petcd.wire.auth import (
    AuthRoleGrantPermissionRequest,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    Permission,
    PermissionType,
    UserAddOptions,
)

HASHED = "aGFzaA=="  # "hash"


@pytest.fixture
def store() -> AuthStore:
    found = AuthStore(MemoryBackend(), lambda password: b"hash of " + password.encode())
    found.add_user(AuthUserAddRequest(name="root", hashedPassword=HASHED))
    found.grant_role("root", "root")
    found.add_role("readers")
    found.add_user(AuthUserAddRequest(name="ann", hashedPassword=HASHED))
    found.grant_role("ann", "readers")
    return found


def grant(store: AuthStore, kind: PermissionType, key: bytes, end: bytes = b"") -> None:
    permission = Permission(permType=kind, key=key, range_end=end)
    store.grant_permission(AuthRoleGrantPermissionRequest(name="readers", perm=permission))


def test_users_and_roles_survive_a_restart(store: AuthStore) -> None:
    grant(store, PermissionType.READ, b"a")
    store.enable()
    again = AuthStore(store._backend, str.encode)
    assert (again.enabled, again.revision) == (True, store.revision)
    assert again.user_names() == ["ann", "root"] and again.user_roles("ann") == ["readers"]
    assert again.permissions("ann", again.revision).may_read(b"a")


def test_a_permission_change_applies_immediately_and_rejects_older_revisions(
    store: AuthStore,
) -> None:
    store.enable()
    before = store.revision
    assert not store.permissions("ann", before).may_read(b"a")
    grant(store, PermissionType.READ, b"a", b"c")
    with pytest.raises(e.OldRevision):
        store.permissions("ann", before)
    permissions = store.permissions("ann", store.revision)
    assert permissions.may_read(b"a", b"c") and not permissions.may_write(b"a")
    store.revoke_role("ann", "readers")
    assert not store.permissions("ann", store.revision).may_read(b"a")


def test_anonymous_and_unknown_users_have_no_permissions(store: AuthStore) -> None:
    store.enable()
    with pytest.raises(e.UserNameEmpty):
        store.permissions("", store.revision)
    with pytest.raises(e.PermissionDenied):
        store.permissions("eve", store.revision)


@pytest.mark.parametrize("skips", [False, True])
def test_a_name_that_starts_with_0xff_is_treated_as_the_other_members_treat_it(
    store: AuthStore, skips: bool
) -> None:
    grant(store, PermissionType.READ, b"a")
    store.add_user(AuthUserAddRequest(name="\udcff", hashedPassword=HASHED))
    store.grant_role("\udcff", "readers")
    assert store.permissions("\udcff", store.revision).may_read(b"a")
    store.skips_last_users = lambda: skips
    assert store.permissions("\udcff", store.revision).may_read(b"a") != skips
    assert ("\udcff" in store.user_names()) != skips
    list(store.delete_role_steps("readers"))
    user = store.user("\udcff")
    assert user is not None and user.roles == ["readers"] * skips
    store.grant_role("\udcff", "root")
    assert store.permissions("\udcff", store.revision).may_read(b"a")


def test_unknown_user_names_are_not_cached(store: AuthStore) -> None:
    """Certificates may have any number of them."""
    assert store.is_root("root") and not store.is_root("eve")
    assert list(store._permissions) == ["root"]


def test_root_cannot_be_removed_while_auth_is_enabled(store: AuthStore) -> None:
    store.enable()
    for change in (
        lambda: store.delete_user("root"),
        lambda: store.revoke_role("root", "root"),
        lambda: store.delete_role("root"),
    ):
        with pytest.raises(e.InvalidManagement):
            change()


def test_a_user_without_password_gets_none(store: AuthStore) -> None:
    options = UserAddOptions(no_password=True)
    store.add_user(AuthUserAddRequest(name="cn", hashedPassword=HASHED, options=options))
    store.change_password(AuthUserChangePasswordRequest(name="cn", hashedPassword=HASHED))
    user = store.user("cn")
    assert user is not None and user.password == b""


def test_passwords_in_clear_come_from_old_members_only_and_are_hashed(store: AuthStore) -> None:
    store.change_password(AuthUserChangePasswordRequest(name="ann", password="p"))
    user = store.user("ann")
    assert user is not None and user.password == b"hash of p"


def test_the_first_permission_on_a_key_is_the_one_that_a_grant_changes(store: AuthStore) -> None:
    """etcd members do the same, and the stored roles must be equal."""
    grant(store, PermissionType.READ, b"a", b"c")
    grant(store, PermissionType.READ, b"a", b"b")
    grant(store, PermissionType.WRITE, b"a", b"c")
    assert [one.permType for one in store.role_permissions("readers")] == [1, 0]
    grant(store, PermissionType.READWRITE, b"a", b"b")
    assert len(store.role_permissions("readers")) == 3


@pytest.mark.parametrize("end", [b"a", b"A"])
def test_a_permission_on_an_empty_range_is_rejected(store: AuthStore, end: bytes) -> None:
    with pytest.raises(e.InvalidManagement):
        grant(store, PermissionType.READ, b"a", end)


def test_an_entry_with_neither_password_nor_hash_stores_no_hash(store: AuthStore) -> None:
    """An etcd member proposes this entry for a change to the empty password."""
    revision = store.revision
    store.change_password(AuthUserChangePasswordRequest(name="ann"))
    store.add_user(AuthUserAddRequest(name="bob"))
    assert store.password_hash("ann") == store.password_hash("bob") == b""
    assert store.revision == revision + 2


def test_a_snapshot_replaces_cached_permissions_and_password_hashes(store: AuthStore) -> None:
    grant(store, PermissionType.READ, b"a")
    store.add_role("guest")
    permission = Permission(permType=PermissionType.READ, key=b"a")
    store.grant_permission(AuthRoleGrantPermissionRequest(name="guest", perm=permission))
    store.enable()

    def cached() -> tuple[bool, bool, bytes | None]:
        user, guest = store.permissions("ann", 1 << 30), store.guest_permissions(1 << 30)
        return user.may_read(b"a"), guest.may_read(b"a"), store.password_hash("ann")

    assert cached() == (True, True, b"hash")
    leader = AuthStore(store._backend, str.encode)
    leader.revoke_role("ann", "readers")
    leader.delete_role("guest")
    leader.change_password(AuthUserChangePasswordRequest(name="ann", password="new"))
    store.load()
    assert cached() == (False, False, b"new")


@pytest.mark.parametrize("form", [str, etcd_form])
def test_a_snapshot_applies_the_logouts_that_a_member_has_missed(store: AuthStore, form) -> None:
    store.enable()
    ended, other = (store.log_in("ann", text, 5 + n, 0.0).token for n, text in enumerate("ab"))
    store.tokens.hold(ended, 0.0)
    AuthStore(store._backend, str.encode).log_out(form(ended))
    store.load()
    assert store.tokens.user_of(ended, 0.0) is None and store.tokens.is_revoked(ended)
    assert store.tokens.user_of(other, 0.0) == "ann"


@pytest.mark.parametrize(("missed", "user"), [(2, "ann"), (3, None), (4, None)])
def test_a_member_drops_all_tokens_if_it_may_have_missed_unlisted_logouts(
    store: AuthStore, monkeypatch: pytest.MonkeyPatch, missed: int, user: str | None
) -> None:
    monkeypatch.setattr("petcd.core.auth.logouts.LOGOUTS_MAX", 3)
    store.enable()
    token = store.log_in("ann", "abc", 1, 0.0).token
    store.log_out("known.2")
    leader = AuthStore(store._backend, str.encode)
    for number in range(missed):
        leader.log_out(f"missed{number}.3")
    store.load()
    assert store.tokens.user_of(token, 0.0) == user


def test_tokens_survive_a_snapshot_unless_it_changes_users(store: AuthStore) -> None:
    store.enable()
    token = store.log_in("ann", "abc", 1, 0.0).token
    store.load()
    assert store.tokens.user_of(token, 0.0) == "ann"
    leader = AuthStore(store._backend, str.encode)
    leader.change_password(AuthUserChangePasswordRequest(name="ann", hashedPassword=HASHED))
    store.load()
    assert store.tokens.user_of(token, 0.0) is None
