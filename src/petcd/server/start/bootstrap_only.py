"""`etcd --bootstrap-only`: creates the data directory of an initial member without running it.

The command runs once, and every member then runs with `--join`. Its only trace is the data
directory, so a member that loses its disk cannot bootstrap again. `core.cluster.startup` decides
whether the responses at the --join URLs rule out an existing cluster.
"""

import os
import secrets
from dataclasses import replace

from petcd.core.cluster import format_id
from petcd.core.cluster.identity import Data
from petcd.core.cluster.startup import Silence, bootstrap_obstacle
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.member.initial_auth import LOCKED, auth_entries
from petcd.core.raft.types import ConfState
from petcd.server.config.bcrypt_hashes import hash_at
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.start.bootstrap import check_unused, has_run
from petcd.server.start.bootstrap_expect import was_in_cluster
from petcd.server.start.first_start import first_start
from petcd.server.start.identity import IdentityCheck
from petcd.server.start.initial_cluster import bootstrap_members
from petcd.server.start.local import from_flags
from petcd.server.start.member_directory import Position, Tail, write_member_dir
from petcd.server.start.opening import founding_entries
from petcd.server.start.repair import peer_urls_on_join_hosts
from petcd.server.start.survey import survey, with_join_urls
from petcd.storage.datadir import DataDir, remove_unfinished, remove_unused_member
from petcd.storage.directory_lock import DirectoryLock
from petcd.transport.http1.client import HttpClient


async def bootstrap_only(config: ServerConfig, peers: HttpClient, log: Logger) -> None:
    """Create the data directory, unless it has data. Raises ConfigError and StorageError."""
    if config.initial_cluster_state != "new" or config.discovery.is_enabled:
        raise ConfigError(
            "--bootstrap-only cannot be used with discovery or --initial-cluster-state=existing"
        )
    has_default_token = config.initial_cluster_token == FLAGS["initial-cluster-token"].default
    if len(bootstrap_members(config)) == 1 and has_default_token:
        # With a random token, a second bootstrap by mistake yields another cluster ID, so that the
        # members of the first cluster reject the new member.
        config = replace(config, initial_cluster_token=secrets.token_hex(16))
    with DirectoryLock(config.data_dir, config.wal_dir) as lock:
        await _bootstrap(lock, config, peers, log)


async def _bootstrap(
    lock: DirectoryLock, config: ServerConfig, peers: HttpClient, log: Logger
) -> None:
    if not os.path.isdir(os.path.join(lock.path, "member")):
        remove_unfinished(lock)
    data_dir = DataDir(lock=lock)
    if has_run(data_dir):
        log.info("not bootstrapping: the member already has data", data_dir=config.data_dir)
        return
    check_unused(data_dir)
    await _check_no_cluster(config, data_dir, peers)
    start = await first_start(config, IdentityCheck(config, data_dir, peers, log))
    remove_unused_member(data_dir)
    identity, entries = start.identity, founding_entries(start.initial_members)
    password, root_hash = config.initial_root_password, LOCKED
    if password and len(start.initial_members) == 1:
        root_hash = hash_at(password, config.auth.bcrypt_cost)
    entries += auth_entries(identity.ClusterID, start.initial_members, root_hash)
    write_member_dir(
        lock,
        (),
        identity,
        MemberRecords((), (), ""),
        Position(0, 0, ConfState()),
        Tail(entries, len(entries)),
    )
    log.info(
        "created the data directory of an initial member",
        data_dir=config.data_dir,
        member_id=format_id(identity.NodeID),
        cluster_id=format_id(identity.ClusterID),
    )


async def _check_no_cluster(config: ServerConfig, data_dir: DataDir, peers: HttpClient) -> None:
    if was_in_cluster(data_dir):
        raise ConfigError(
            f"not bootstrapping: {config.data_dir} shows that a cluster already exists; start this "
            "member without --bootstrap-only to join that cluster"
        )
    local = from_flags(config, Data.NONE)
    responses = (await survey(config, peers, local)).responses
    obstacle = bootstrap_obstacle(config.bootstrap_expect, responses)
    if not obstacle:
        # A member that waits for its quorum may respond only on its peer port.
        absent = tuple(url for url, each in responses.items() if isinstance(each, Silence))
        urls = peer_urls_on_join_hosts(with_join_urls(config, absent))
        found = await survey(with_join_urls(config, ()), peers, local, urls)
        obstacle = bootstrap_obstacle(0, found.responses)
    if obstacle:
        raise ConfigError(f"not bootstrapping: {obstacle}")
