"""Lets --force-new-cluster act once.

etcd acts on the flag at every start, so a forgotten flag removes the peers again after a power cut.
Here, each start with the flag leaves the file `member/force`, and the flag is ignored while that
file exists. A start without the flag deletes the file. A rejected attempt and a first start count
too, because the flag would otherwise act at some later start at which no peer responds.

The removed members stop when they learn of the recovery, as in etcd. While the recovery is
provisional (`core.member.forced_recovery`), members that serve clients or have later writes keep
running, and this member stops once they have a quorum. The file then says "abandoned", so that this
member cannot accept a write at a later start, and stop that quorum.
"""

import os
from dataclasses import replace

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.start.opening import DataUnusable
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file, sync_directory
from petcd.storage.wal.log import Wal

_NAME = "force"
_USED, _ABANDONED = b"used\n", b"abandoned\n"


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
