"""Keeps a removed member ID that has lost its data from bootstrapping an empty second cluster.

Hosts that are rebuilt after a recovery derive their former IDs from their old --initial-cluster,
and can be a quorum among themselves. Such a member learns of its removal from a peer's member list
before it bootstraps (`first_start`), or from a peer's rejection while it runs (`identity_review`).

etcd stops these members whenever they reach the recovered cluster, and loses any writes that they
have acknowledged. petcd stops them only while they hold no write, because they could also be a
deliberately recreated cluster that meets an old disk. A member must therefore remember its removal,
or it would accept writes during the recovered cluster's next restart, and then keep running.

    member/removed   the removed ID, and then the peer URLs of the members that have removed it

The record ends when one of those members lists the ID, as it does once it has been erased too.
It also ends with --force-new-cluster, which makes the member a cluster of its own.
"""

import os
from collections.abc import Iterable
from contextlib import suppress

from petcd.base.reasons import REMOVED
from petcd.core.cluster import format_id
from petcd.server.config.flag_texts import ConfigError
from petcd.server.peers.rafthttp.remote_requests import (
    ClusterUnknown,
    get_cluster_from_remote_peers,
)
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file, sync_directory
from petcd.transport.http1.client import HttpClient

_NAME = "removed"


class IdRemoved(ConfigError):
    """The members at `urls` have removed the ID. Not permanent: a volume may still be mounted."""

    def __init__(self, member_id: int, urls: Iterable[str]) -> None:
        self.member_id, self.urls = member_id, sorted(urls)
        super().__init__(
            f"{REMOVED} at {', '.join(self.urls)}, so its ID {format_id(member_id)} must not "
            "bootstrap again. Empty the data directory, and add this member to that cluster. To "
            "start over instead, stop all members, and empty their data directories"
        )

    def record(self, data_dir: DataDir) -> None:
        """Make `check_not_removed` raise this error at later starts. Raises OSError."""
        lines = "".join(f"{line}\n" for line in (format_id(self.member_id), *self.urls))
        replace_file(os.path.join(data_dir.member_path, _NAME), lines.encode(errors="replace"))


async def check_not_removed(member_id: int, data_dir: DataDir, peers: HttpClient) -> None:
    """Check a member that holds no write against the record. Raises IdRemoved and OSError."""
    path = os.path.join(data_dir.member_path, _NAME)
    if not os.path.exists(path):
        return
    with open(path, encoding="utf-8", errors="replace") as file:
        recorded_id, *urls = file.read().splitlines() or [""]
    if recorded_id == format_id(member_id) and not await _is_listed(member_id, urls, peers):
        raise IdRemoved(member_id, urls)
    forget_removal(data_dir)


def forget_removal(data_dir: DataDir) -> None:
    """Delete the record, if there is one. Raises OSError."""
    with suppress(FileNotFoundError):
        os.unlink(os.path.join(data_dir.member_path, _NAME))
        sync_directory(data_dir.member_path)


async def _is_listed(member_id: int, urls: Iterable[str], peers: HttpClient) -> bool:
    with suppress(ClusterUnknown):
        cluster = await get_cluster_from_remote_peers(peers, urls)
        return any(member.id == member_id for member in cluster.members)
    return False
