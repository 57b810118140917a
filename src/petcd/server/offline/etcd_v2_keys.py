"""Reads the v2 keys from the data directory of a stopped etcd member (2.3 to 3.5).

::

    newest .snap file: the tree as JSON --later WAL entries--> the final tree

etcd stores v2 keys separately from v3 keys: in memory, and as requests in its WAL.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from petcd.core.cluster import format_id, is_promotion
from petcd.core.cluster.versions import major_minor
from petcd.core.member.apply import CLUSTER_MEMBER_ATTR_SET, CLUSTER_VERSION_SET
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.errors import RaftError
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, EntryType
from petcd.server.offline.etcd_directory import TakeOverError, places, request_in
from petcd.server.offline.etcd_v2_tree import MEMBERS, Key, Rejected, Tree
from petcd.storage.snapshots.raft_file import newest_snapshot
from petcd.storage.wal.reader import read_wal, valid_snapshots
from petcd.wire.membership import ClusterVersionSetRequest
from petcd.wire.v2request import Request

_VERSION = "/0/version"
_ACCESS_CONTROL = "/2/enabled"


class V2Content(NamedTuple):
    """An etcd member's v2 keys.

    `is_protected` is True if v2 authentication, which has its own users and roles, was enabled.
    """

    keys: list[Key]
    is_protected: bool


def read_v2_keys(data_dir: str, wal_dir: str) -> V2Content:
    """Return the v2 data of the etcd member that used `data_dir`.

    If `--take-over` has already converted the directory, the data is read from etcd's preserved
    original files. Raises TakeOverError, StorageError, OSError.
    """
    member, wal_path = places(data_dir, wal_dir)
    try:
        tree = tree_of(member, wal_path)
        return V2Content(list(tree.client_keys()), _is_protected(tree))
    except (ValueError, LookupError, TypeError, RecursionError, RaftError) as error:
        raise TakeOverError(
            f"cannot read the etcd data in {member}: {type(error).__name__} {error}"
        ) from error


def _is_protected(tree: Tree) -> bool:
    with suppress(Rejected):
        return tree.find(_ACCESS_CONTROL).value == "true"
    return False


def tree_of(member: str, wal_path: str) -> Tree:
    """Rebuild the v2 store as of the end of the WAL. Errors from reading the files propagate."""
    snapshot = newest_snapshot(os.path.join(member, "snap"), valid_snapshots(wal_path))
    tree = Tree.from_json(snapshot.data) if snapshot.data else Tree()
    replay = read_wal(wal_path, (snapshot.index, snapshot.term))
    # etcd versions differ in how they apply v2 requests. The etcd version that ran last replayed
    # the whole WAL at its startup, so apply every entry the way that version does.
    version = major_minor(_last_version(tree, replay.entries))
    tree.updates_directories = version is not None and version < (3, 5)
    for entry in replay.entries:  # also after the commit index, as `replay` explains
        with suppress(Rejected):
            _apply_entry(tree, entry)
    return tree


def _last_version(tree: Tree, entries: Iterable[Entry]) -> str:
    """Return the latest cluster version, or "" if the members had not decided on one."""
    version = ""
    with suppress(Rejected):
        version = tree.find(_VERSION).value
    for entry in entries:
        number, body = request_in(entry)
        if number == CLUSTER_VERSION_SET:
            version = ClusterVersionSetRequest.decode(body).ver
        elif number < 0:
            request = Request.decode(body)
            version = request.Val if request.Path == _VERSION else version
    return version


def _apply_entry(tree: Tree, entry: Entry) -> None:
    if entry.type != EntryType.NORMAL:
        change = decode_conf_change(entry)
        assert change is not None, entry
        _change_members(tree, change)
        return
    number, body = request_in(entry)
    if number < 0:
        tree.apply(Request.decode(body))
    elif number in (CLUSTER_VERSION_SET, CLUSTER_MEMBER_ATTR_SET):
        tree.index += 1


def _change_members(tree: Tree, change: ConfChange) -> None:
    """Apply a membership change to the tree.

    etcd stores members as nodes of the v2 store, so a membership change advances the store index.
    """
    member = f"{MEMBERS}/{format_id(change.node_id)}"
    file = Request(Val=change.context.decode(errors="replace"))
    if change.type == ConfChangeType.REMOVE_NODE:
        tree.remove(member)
        tree.create(f"/0/removed_members/{format_id(change.node_id)}", file, False)
    else:
        replaces = change.type == ConfChangeType.UPDATE_NODE or is_promotion(change.context)
        tree.create(f"{member}/raftAttributes", file, replaces)
