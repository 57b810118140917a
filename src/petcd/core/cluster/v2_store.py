"""The member list in the format of a Raft snapshot: the JSON form of etcd's v2 store.

::

    /0/members/<id>/raftAttributes   {"peerURLs":[...],"isLearner":true}
    /0/members/<id>/attributes       {"name":...,"clientURLs":[...]}     once published
    /0/removed_members/<id>          ""
    /0/version                       3.5.0
    /1                               v2 keys; empty, because petcd keeps them in the v3 store

A snapshot consists of this tree and a database, and both contain a member list. An etcd 3.5 member
uses the list in the tree, because the list in the database may be older. petcd also uses the list
in the tree when it receives a snapshot from an etcd member. From 3.6 on, etcd uses the list in the
database, and etcd 3.8 sends no tree.

Source: etcd 3.5's api/v2store (the JSON) and api/membership (the paths).
"""

import json
from typing import Any

from petcd.base.buckets import Buckets, Rows
from petcd.base.frozen import Frozen
from petcd.core.cluster.ids import format_id, parse_id
from petcd.core.cluster.membership import (
    CLUSTER,
    CLUSTER_VERSION_KEY,
    MEMBERS,
    MEMBERS_REMOVED,
    REMOVED_VALUE,
    MemberInfo,
)
from petcd.core.cluster.versions import save_storage_version

_NEVER = "0001-01-01T00:00:00Z"
# The capacity of the event history in etcd's v2 store. etcd restores the history array without
# resizing it, so `encode` must write an array of this length.
_EVENTS = 1000


class MemberRecords(Frozen):
    """The membership data in a v2 store snapshot: the members, the IDs of removed members, and the
    cluster version ("" if not set)."""

    members: tuple[MemberInfo, ...]
    removed: tuple[int, ...]
    version: str

    @classmethod
    def read(cls, backend: Rows) -> MemberRecords:
        """Read the records from the backend. Raises ValueError if a record is malformed."""
        members = [MemberInfo.from_json(value) for _, value in backend.scan(MEMBERS, b"", None)]
        removed = [parse_id(key.decode()) for key, _ in backend.scan(MEMBERS_REMOVED, b"", None)]
        version = dict(backend.scan(CLUSTER, b"", None)).get(CLUSTER_VERSION_KEY, b"")
        return cls(_by_id(members), tuple(sorted(removed)), version.decode())

    def write(self, backend: Buckets) -> None:
        """Replace the membership in the backend with these records."""
        causes = dict(backend.scan(MEMBERS_REMOVED, b"", None))
        for bucket in (MEMBERS, MEMBERS_REMOVED):
            for key, _ in list(backend.scan(bucket, b"", None)):
                backend.delete(bucket, key)
        for member in self.members:
            backend.put(MEMBERS, format_id(member.id).encode(), member.to_json())
        for member_id in self.removed:
            key = format_id(member_id).encode()
            backend.put(MEMBERS_REMOVED, key, causes.get(key, REMOVED_VALUE))
        if self.version:
            backend.put(CLUSTER, CLUSTER_VERSION_KEY, self.version.encode())
        save_storage_version(backend, (backend.get(CLUSTER, CLUSTER_VERSION_KEY) or b"").decode())

    def encode(self) -> bytes:
        """Encode the records as the JSON of etcd's v2 store."""
        own: dict[str, Any] = {
            "members": {format_id(member.id): _member_node(member) for member in self.members}
        }
        if self.removed:
            own["removed_members"] = {format_id(member_id): "" for member_id in self.removed}
        if self.version:
            own["version"] = self.version
        queue = {"Events": [None] * _EVENTS, "Size": 0, "Front": 0, "Back": 0, "Capacity": _EVENTS}
        history = {"Queue": queue, "StartIndex": 0, "LastIndex": 0}
        tree = {
            "Root": _node("/", {"0": own, "1": {}}),
            "WatcherHub": {"EventHistory": history},
            "CurrentIndex": len(self.members),
            "Stats": {},
            "CurrentVersion": 2,
        }
        return json.dumps(tree, separators=(",", ":")).encode()

    @classmethod
    def decode(cls, data: bytes) -> MemberRecords:
        """Decode the JSON of a v2 store from petcd or etcd. Raises ValueError if malformed."""
        try:
            own = _children(json.loads(data)["Root"], "0")
            members = [
                _member_of(parse_id(name), node)
                for name, node in _children_of(own.get("members")).items()
            ]
            removed = [parse_id(name) for name in _children_of(own.get("removed_members"))]
            version = own["version"]["Value"] if "version" in own else ""
        except (KeyError, TypeError, AttributeError, RecursionError) as error:
            reason = f"{type(error).__name__} {error}"
            raise ValueError(f"snapshot has no valid member list: {reason}") from None
        if not isinstance(version, str):
            raise ValueError(f"cluster version in snapshot is not a string: {version!r}")
        return cls(_by_id(members), tuple(sorted(removed)), version)


def _by_id(members: list[MemberInfo]) -> tuple[MemberInfo, ...]:
    return tuple(sorted(members, key=lambda member: member.id))


def _member_node(member: MemberInfo) -> dict[str, Any]:
    raft: dict[str, Any] = {"peerURLs": list(member.peer_urls)}
    if member.is_learner:
        raft["isLearner"] = True
    found = {"raftAttributes": _text(raft)}
    if member.is_started:
        own: dict[str, Any] = {"name": member.name}
        if member.client_urls:
            own["clientURLs"] = list(member.client_urls)
        found["attributes"] = _text(own)
    return found


def _text(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def _node(path: str, content: str | dict[str, Any]) -> dict[str, Any]:
    """Build the JSON of a v2 node.

    A string `content` gives a key with that value. A dict gives a directory with one child for each
    item.
    """
    children = None
    if isinstance(content, dict):
        inside = path.rstrip("/")
        children = {name: _node(f"{inside}/{name}", part) for name, part in content.items()}
    return {
        "Path": path,
        "CreatedIndex": 0,
        "ModifiedIndex": 0,
        "ExpireTime": _NEVER,
        "Value": content if isinstance(content, str) else "",
        "Children": children,
    }


def _children(node: dict[str, Any], name: str) -> dict[str, Any]:
    return _children_of(node["Children"].get(name))


def _children_of(node: dict[str, Any] | None) -> dict[str, Any]:
    children = node["Children"] if node is not None else {}
    if not isinstance(children, dict):
        raise TypeError(f"{children!r} is not a directory")
    return children


def _member_of(member_id: int, node: dict[str, Any]) -> MemberInfo:
    files = _children_of(node)
    fields = {"id": member_id, **json.loads(files["raftAttributes"]["Value"])}
    if "attributes" in files:
        fields |= json.loads(files["attributes"]["Value"])
    member = MemberInfo.from_json(json.dumps(fields).encode())
    texts = (member.name, *member.peer_urls, *member.client_urls)
    if not all(isinstance(text, str) for text in texts):
        raise ValueError(f"member name or URL in snapshot is not a string: {fields}")
    return member
