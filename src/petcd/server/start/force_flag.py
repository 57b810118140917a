"""Decides whether --force-new-cluster acts.

The rule: the flag acts as on etcd, except where that could lose an acknowledged write or split a
cluster that has a quorum. `recovery` applies the rule after the start.

| The previous start | A quorum runs (`force_check`) | The other voters could be one | Otherwise |
| --- | --- | --- | --- |
| had no flag | exit | act | act |
| had the flag too | ignore | ignore | act |

A used flag may have been forgotten, and after a power cut no peer responds. If the other voters
could be a quorum, they may have acknowledged writes that this member lacks. Otherwise each quorum
includes this member, so its log has every acknowledged write, and the others cannot go on alone.

Each start with the flag leaves the file `member/force`, and a start without the flag deletes it. A
rejected attempt and a first start count too, because the flag would otherwise act at some later
start at which no peer responds. After an abandoned recovery, the file makes every start fail, so
that this member cannot accept a write, and stop the quorum to which it has yielded.
"""

import os

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.start.force_check import read_members, why_not_forced
from petcd.server.start.opening import DataUnusable
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt, WalCorrupt
from petcd.storage.files import replace_file, sync_directory
from petcd.transport.http1.client import HttpClient

_NAME = "force"
_USED, _ABANDONED = b"used\n", b"abandoned\n"


def check_record(config: ServerConfig, data_dir: DataDir) -> None:
    """Fail after an abandoned recovery, and forget a removed flag. Raises DataUnusable, OSError."""
    path = os.path.join(data_dir.member_path, _NAME)
    if os.path.exists(path):
        with open(path, "rb") as file:
            if file.read() != _USED:
                raise _abandoned(config)
        if not config.force_new_cluster:
            os.unlink(path)
            sync_directory(data_dir.member_path)


async def must_act(config: ServerConfig, data_dir: DataDir, peers: HttpClient, log: Logger) -> bool:
    """Decide for a member with a WAL and the flag. Raises ConfigError, OSError, StorageError."""
    if not os.path.exists(os.path.join(data_dir.member_path, _NAME)):
        stored = read_members(data_dir, log)
        if why := await why_not_forced(config, stored, peers):
            raise _reject(config, data_dir, why, is_alone=stored.is_alone)
        return True
    if why := await _why_ignored(config, data_dir, peers, log):
        log.warn(
            "ignoring --force-new-cluster, which an earlier start had too",
            reason=why,
            advice=f"remove the flag. To recover again, delete {_shown_path(config)} and restart",
        )
    return not why


async def _why_ignored(
    config: ServerConfig, data_dir: DataDir, peers: HttpClient, log: Logger
) -> str:
    try:
        stored = read_members(data_dir, log)
    except BackendCorrupt, WalCorrupt:  # An ordinary start may be able to repair that.
        return "the member list is unreadable"
    if stored.is_alone:
        return "there is no other member to remove"
    if not stored.is_in_every_quorum:
        return "the other voters could be a quorum without this member"
    try:
        return await why_not_forced(config, stored, peers)
    except ConfigError as error:  # An ordinary start does not need the --join certificate.
        return f"cannot look for a quorum: {error}"


def record_use(data_dir: DataDir) -> None:
    """Record that a start had the flag. Call this before Raft runs. Raises OSError."""
    replace_file(os.path.join(data_dir.member_path, _NAME), _USED)


def _reject(config: ServerConfig, data_dir: DataDir, why: str, *, is_alone: bool) -> ConfigError:
    """Record a rejected attempt, and return the error of this start. Raises OSError."""
    if is_alone:  # An earlier release has forced this member, so any start would stop the quorum.
        return ConfigError(f"{abandon(config, data_dir)} ({why})")
    record_use(data_dir)
    return ConfigError(
        f"--force-new-cluster would split this member from a working cluster: {why}. Remove the "
        "flag. To give up the other members and their newer writes, stop "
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
