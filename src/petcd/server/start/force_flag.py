"""Lets --force-new-cluster act once, and tracks whether its recovery is still provisional.

etcd acts on the flag at every start, so a forgotten flag removes the peers again after a power cut.
Here, each start with the flag leaves the file `member/force`, and the flag is ignored while that
file exists. A start without the flag deletes the file. A rejected attempt and a first start count
too, because the flag would otherwise act at some later start at which no peer responds.

The removed members stop when they learn of the recovery, as in etcd. The exception is a quorum that
serves clients, which `force_check` could not reach: while the recovery is *provisional*, because no
write follows it in the Raft log, this member stops instead. The file then says "abandoned", so that
the member cannot accept a write at a later start, and stop that quorum.
"""

import os
from contextlib import suppress
from dataclasses import replace

from petcd.core.member import Member, apply
from petcd.core.member.timeline import is_forced_removal
from petcd.core.member.user_requests import AUTHENTICATE
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.kinds import NO_LIMIT
from petcd.core.raft.types import Entry, EntryType
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.start.opening import DataUnusable
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file, sync_directory
from petcd.storage.wal.log import Wal
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal

_NAME = "force"
_USED, _ABANDONED = b"used\n", b"abandoned\n"
# Logins, and the kinds of entries that the quorum also proposes without a client.
_NO_WRITES = (
    *(apply.CLUSTER_MEMBER_ATTR_SET, apply.CLUSTER_VERSION_SET, apply.COMPACTION, apply.ALARM),
    *(apply.LEASE_REVOKE, apply.LEASE_CHECKPOINT, AUTHENTICATE),
)


def without_used_flag(config: ServerConfig, data_dir: DataDir, log: LogLines) -> ServerConfig:
    """Return `config`, without the flag if that must not act. Raises DataUnusable and OSError."""
    path = os.path.join(data_dir.member_path, _NAME)
    if os.path.exists(path):
        with open(path, "rb") as file:
            if file.read() != _USED:
                raise _abandoned(config)
        if config.force_new_cluster:
            advice = f"remove the flag. To recover again, delete {_shown_path(config)} and restart"
            log.warn("ignoring --force-new-cluster, which an earlier start had too", advice=advice)
        else:
            os.unlink(path)
            sync_directory(data_dir.member_path)
    elif not config.force_new_cluster or Wal.exists(data_dir.wal_path):
        return config
    else:
        record_use(data_dir)
    return replace(config, force_new_cluster=False)


def record_use(data_dir: DataDir) -> None:
    """Make later starts ignore the flag. Call this before Raft runs. Raises OSError."""
    replace_file(os.path.join(data_dir.member_path, _NAME), _USED)


def reject(config: ServerConfig, data_dir: DataDir, why: str, *, is_alone: bool) -> ConfigError:
    """Record a rejected attempt, and return the error of this start. Raises OSError."""
    if is_alone:  # An earlier release has forced this member, so any start would stop the quorum.
        return ConfigError(f"{abandon(config, data_dir)} ({why})")
    record_use(data_dir)
    return ConfigError(
        f"--force-new-cluster would split this member from a working cluster: {why}. Remove the "
        "flag; later starts ignore it. To give up the other members and their newer writes, stop "
        f"them and delete {_shown_path(config)}. To run a copy of the data, also give it another "
        "--name and other peer URLs, and no --join"
    )


def abandon(config: ServerConfig, data_dir: DataDir) -> DataUnusable:
    """Make later starts fail, and return their error. Raises OSError."""
    replace_file(os.path.join(data_dir.member_path, _NAME), _ABANDONED)
    return _abandoned(config)


def _abandoned(config: ServerConfig) -> DataUnusable:
    return DataUnusable(
        "--force-new-cluster has split this member from a cluster that still has a quorum. Remove "
        "the flag, move the data directory away and join that cluster. To keep this data instead, "
        f"stop that cluster and delete {_shown_path(config)}"
    )


def _shown_path(config: ServerConfig) -> str:
    return os.path.join(config.data_dir, "member", _NAME)


def is_provisional(member: Member) -> bool:
    """Whether the member's own forced recovery is the last write in its Raft log."""
    log = member.node.raft.log
    for index in range(log.last_index(), log.first_index() - 1, -1):
        if _is_write(entry := log.slice(index, index + 1, NO_LIMIT)[0]):
            is_joining = member.membership.local is None
            return is_forced_removal(decode_conf_change(entry)) and not is_joining
    return False


def _is_write(entry: Entry) -> bool:
    with suppress(DecodeError):
        if entry.type == EntryType.NORMAL:
            return bool(entry.data) and parse_internal(entry.data)[1] not in _NO_WRITES
    return True
