"""Writes of API 2 while users are on, and what their users are shown."""

import pytest

from petcd.core.auth import Identity
from petcd.core.auth import errors as e
from petcd.core.member.apply import V2
from petcd.core.member.user_requests import (
    AUTH_ENABLE,
    ROLE_ADD,
    ROLE_DELETE,
    ROLE_GRANT_PERMISSION,
    USER_ADD,
    USER_GRANT_ROLE,
)
from petcd.core.member.v2.nodes import Event
from petcd.wire import auth as a
from petcd.wire.fast.hot import internal_request
from petcd.wire.v2request import Request

READ, WRITE, BOTH = a.PermissionType.READ, a.PermissionType.WRITE, a.PermissionType.READWRITE
GRANTS = (
    ("some", BOTH, b"/dir/", b"/dir0"),
    ("some", BOTH, b"/file", b""),
    ("some", WRITE, b"/drop", b""),
    ("some", READ, b"/seen", b""),
    ("guest", BOTH, b"/open", b""),
)
FOR_EVER = 4 * 10**18  # nanoseconds since 1970


def put(path: str, **more) -> Request:
    return Request(Method="PUT", Path="/1" + path, **more)


def delete(path: str, **more) -> Request:
    return Request(Method="DELETE", Path="/1" + path, **more)


@pytest.fixture
def secured(rig):
    """root, and ann with the role `some`; in the store are a few files and directories."""
    for path in ("/file", "/dir/x", "/drop", "/seen", "/open", "/other/x"):
        assert isinstance(rig.request(V2, put(path, Val="old")), Event)
    rig.request(V2, put("/dir/empty", Dir=True))
    for name in ("root", "ann"):
        rig.request(USER_ADD, a.AuthUserAddRequest(name=name, hashedPassword="aGFzaA=="))
    for name in ("some", "guest"):
        rig.request(ROLE_ADD, a.AuthRoleAddRequest(name=name))
    for role, kind, key, end in GRANTS:
        permission = a.Permission(permType=kind, key=key, range_end=end)
        rig.request(
            ROLE_GRANT_PERMISSION, a.AuthRoleGrantPermissionRequest(name=role, perm=permission)
        )
    for user, role in (("root", "root"), ("ann", "some")):
        rig.request(USER_GRANT_ROLE, a.AuthUserGrantRoleRequest(user=user, role=role))
    assert rig.request(AUTH_ENABLE, a.AuthEnableRequest()) is None
    return rig


def as_guest(rig, request: Request, revision: int | None = None) -> object:
    """The outcome of a request without credentials, identified as of now."""
    revision = rig.member.applier.users.revision if revision is None else revision
    rig.member.propose([internal_request(900, V2, request.encode(), "", revision)])
    rig.settle()
    return rig.outcomes.pop(900)


@pytest.mark.parametrize(
    ("request_", "is_allowed"),
    [
        (put("/file", Val="new"), True),
        (put("/file", Val="new", PrevValue="old"), True),
        (put("/file/x", Val="new"), False),
        (put("/fil", Val="new"), False),
        (put("/file", Dir=True), True),
        (put("/new", Val="new"), False),
        (put("/dir/new/deep/file", Val="new"), True),
        (put("/dir/x", Expiration=FOR_EVER, Time=1), True),
        (put("/dir", Val="new"), False),
        (put("/dir", Dir=True, PrevExist=True), True),
        (put("/dir", Dir=True, PrevExist=True, Expiration=FOR_EVER, Time=1), True),
        (put("/other", PrevExist=True, Expiration=FOR_EVER, Time=1), False),
        (put("/drop", Val="new"), True),
        (put("/drop", Val="new", PrevValue="guess"), False),
        (put("/drop", Val="new", PrevIndex=3), False),
        (put("/drop", PrevExist=True, Refresh=True, Expiration=FOR_EVER), False),
        (put("/seen", Val="new"), False),
        (put("/open", Val="new"), False),
        (Request(Method="POST", Path="/1/dir", Val="new"), True),
        (Request(Method="POST", Path="/1/file2", Val="new"), False),
        (Request(Method="POST", Path="/1/", Val="new"), False),
        (delete("/file"), True),
        (delete("/drop", PrevValue="guess"), False),
        (delete("/dir/empty", Dir=True), True),
        (delete("/dir", Recursive=True), True),
        (delete("/other", Recursive=True), False),
        (delete("/", Recursive=True), False),
        (Request(Method="SYNC", Time=FOR_EVER), False),
        (Request(Method="PUT", Path="/0/version", Val="9.9.9"), True),
    ],
)
def test_an_entry_writes_where_its_user_may(secured, request_, is_allowed):
    before = secured.member.store.revision
    outcome = secured.request(V2, request_, user="ann")
    if is_allowed:
        # What the tree refuses is no matter of rights.
        assert not isinstance(outcome, e.AuthError)
    else:
        assert isinstance(outcome, e.PermissionDenied)
        assert secured.member.store.revision == before
    assert not isinstance(secured.request(V2, request_, user="root"), e.AuthError)


def test_a_right_to_one_key_does_not_end_a_directory_of_that_name(secured):
    permission = a.Permission(permType=BOTH, key=b"/other")
    grant = a.AuthRoleGrantPermissionRequest(name="some", perm=permission)
    secured.request(ROLE_GRANT_PERMISSION, grant, user="root")
    soon = put("/other", Dir=True, PrevExist=True, Expiration=FOR_EVER, Time=1)
    assert isinstance(secured.request(V2, soon, user="ann"), e.PermissionDenied)


def test_without_credentials_the_role_guest_counts(secured):
    assert isinstance(as_guest(secured, put("/open", Val="new")), Event)
    assert isinstance(as_guest(secured, put("/file", Val="new")), e.PermissionDenied)
    # As before users were on: what was proposed then is not applied now.
    assert isinstance(as_guest(secured, put("/open", Val="late"), revision=0), e.OldRevision)
    secured.request(ROLE_DELETE, a.AuthRoleDeleteRequest(role="guest"), user="root")
    assert isinstance(as_guest(secured, put("/open", Val="new")), e.PermissionDenied)


def test_a_right_that_is_gone_is_not_used(secured):
    revision = secured.member.applier.users.revision
    secured.request(ROLE_DELETE, a.AuthRoleDeleteRequest(role="some"), user="root")
    body = put("/file", Val="new").encode()
    secured.member.propose([internal_request(900, V2, body, "ann", revision)])
    secured.settle()
    assert isinstance(secured.outcomes.pop(900), e.OldRevision)


@pytest.mark.parametrize(
    ("path", "may_read", "may_watch", "may_watch_all"),
    [
        (b"/file", True, True, False),
        (b"/drop", False, False, False),
        (b"/dir", True, False, True),
        (b"/dir/x", True, True, True),
        (b"/dir/none", True, True, True),
        (b"/other", False, False, False),
        (b"/none", False, False, False),
        (b"/", False, False, False),
    ],
)
def test_reading_needs_the_keys_that_are_shown(secured, path, may_read, may_watch, may_watch_all):
    access, revision = secured.member.applier.v2_access, secured.member.applier.users.revision
    ann = Identity("ann", revision)
    if may_read:
        access.check_read(ann, path)
    else:
        with pytest.raises(e.PermissionDenied):
            access.check_read(ann, path)
    assert access.may_watch_now(ann, path, recursive=False) == may_watch
    assert access.may_watch_now(ann, path, recursive=True) == may_watch_all
    access.check_read(Identity("root", revision), path)


def test_a_right_to_all_paths_is_one_to_the_root(secured):
    permission = a.Permission(permType=BOTH, key=b"/\0", range_end=b"0")
    grant = a.AuthRoleGrantPermissionRequest(name="some", perm=permission)
    secured.request(ROLE_GRANT_PERMISSION, grant, user="root")
    access, revision = secured.member.applier.v2_access, secured.member.applier.users.revision
    access.check_read(Identity("ann", revision), b"/")
    for recursive in (True, False):
        access.check_watch(Identity("ann", revision), b"/", recursive)
    post = Request(Method="POST", Path="/1/", Val="new")
    assert isinstance(secured.request(V2, post, user="ann"), Event)


def test_values_that_may_not_be_read_are_left_out(secured):
    access = secured.member.applier.v2_access
    ann = Identity("ann", secured.member.applier.users.revision)
    over = {
        path: secured.request(V2, put(path, Val="new"), user="root") for path in ("/drop", "/file")
    }
    shown = access.as_writer(ann, over["/drop"])
    assert (shown.prev.value, shown.node.value, shown.is_created) == (None, b"new", False)
    assert access.as_writer(ann, over["/file"]) is over["/file"]
    # A file where a directory is watched with all in it.
    shown = access.as_watcher(ann, over["/drop"])
    assert (shown.prev.value, shown.node.value) == (None, None)
