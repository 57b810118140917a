"""The log entries of a cluster that has authentication enabled from its first entry on.

    one ADD_NODE per initial member    as in every cluster
    add the user root, locked          committed in term 1, before any leader exists
    add the role root, and grant it    committed in term 1
    enable authentication              committed in term 1
    ...
    set root's password                appended by a leader: see `server.autopilot.initial_password`

A member serves clients only after it has applied an entry of its own, which follows the entries of
term 1. No member is therefore ever open, whatever its flags are. All entries are etcd's requests.

Each initial member writes the entries of term 1 by itself, so they must be identical: they contain
no password, and must never change. The cluster ID shows whether a log starts with these entries, so
that members with different logs reject each other.
"""

import base64
from collections.abc import Sequence

from petcd.core.auth import AuthStore
from petcd.core.auth.store import ROOT
from petcd.core.cluster import MemberInfo, cluster_id
from petcd.core.member import user_requests as fields
from petcd.core.raft.types import Entry, EntryType
from petcd.wire import auth
from petcd.wire.fast.hot import internal_request

# This is not a bcrypt hash, so no password matches it.
LOCKED = b"!initial"


def initial_cluster_id(members: Sequence[MemberInfo], *, with_auth: bool) -> int:
    """Return a new cluster's ID. `with_auth` adds 0, which is no member's ID, to etcd's formula."""
    ids = [member.id for member in members]
    return cluster_id([0, *ids] if with_auth else ids)


def auth_entries(
    cluster: int, members: Sequence[MemberInfo], password_hash: bytes = LOCKED
) -> list[Entry]:
    """Return the entries after the ADD_NODE entries of `members`, given the cluster ID `cluster`.

    Only the sole initial member of a cluster may choose `password_hash`.
    """
    assert password_hash == LOCKED or len(members) == 1, len(members)
    if cluster != initial_cluster_id(members, with_auth=True):
        return []
    requests = (
        (fields.USER_ADD, auth.AuthUserAddRequest(name=ROOT, hashedPassword=_text(password_hash))),
        (fields.ROLE_ADD, auth.AuthRoleAddRequest(name=ROOT)),
        (fields.USER_GRANT_ROLE, auth.AuthUserGrantRoleRequest(user=ROOT, role=ROOT)),
        (fields.AUTH_ENABLE, auth.AuthEnableRequest()),
    )
    return [
        Entry(EntryType.NORMAL, 1, index, internal_request(index, field, request.encode()))
        for index, (field, request) in enumerate(requests, len(members) + 1)
    ]


def is_root_locked(users: AuthStore) -> bool:
    """Whether the root user still waits for its first password."""
    return users.password_hash(ROOT) == LOCKED


def unlock_request(request_id: int, users: AuthStore, password_hash: bytes) -> bytes:
    """Encode the request that sets the root user's password."""
    body = auth.AuthUserChangePasswordRequest(name=ROOT, hashedPassword=_text(password_hash))
    field = fields.USER_CHANGE_PASSWORD
    return internal_request(request_id, field, body.encode(), *users.as_root())


def _text(password_hash: bytes) -> str:
    return base64.b64encode(password_hash).decode()
