"""`--bootstrap-expect`: agrees on the initial members with the members at the --join URLs.

The result is an --initial-cluster and a token, as from discovery. `core.cluster.startup` has the
rules. The file `member/bootstrap` lets a member resume after a crash:

    {"nonce": N}                  before the member first offers itself
    {"nonce": N, "initial": ...}  before the WAL is created
    {"initial": ...}              before Raft runs; a member that loses its WAL needs a new nonce
"""

import json
import os
import secrets
from contextlib import suppress
from dataclasses import replace

from petcd.core.cluster.startup import (
    Action,
    Candidate,
    bootstrap_token,
    decide_bootstrap,
    nonces_seen,
)
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.member_reports import Waiting, fetch_reports, join_client, read_candidates
from petcd.server.start.join_steps import read_record
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file
from petcd.storage.old_data import has_old_data


def was_in_cluster(data_dir: DataDir) -> bool:
    """Whether a data directory without a WAL shows that a cluster has existed."""
    nonce, initial = _read(data_dir)
    has_lost_wal = bool(initial) and not nonce
    return has_lost_wal or read_record(data_dir) is not None or has_old_data(data_dir.path)


async def agree_on_members(
    config: ServerConfig, data_dir: DataDir, state: MemberState, log: LogLines
) -> tuple[Candidate, ...]:
    """Wait for the initial members. Return none if this member must join an existing cluster.

    Raises ConfigError and OSError.
    """
    # 128 random bits. The nonce is stored for one bootstrap only (see `confirm_members`).
    nonce, expected = _read(data_dir)[0] or secrets.token_hex(16), config.bootstrap_expect
    _write(data_dir, nonce=nonce)
    urls = tuple(sorted(config.initial_advertise_peer_urls))
    own = Candidate(config.name, urls, nonce, bool(config.initial_root_password))
    state.candidate = own
    state.enter(Phase.BOOTSTRAPPING)
    waiting = Waiting(state, Phase.BOOTSTRAPPING, log, "waiting to join or bootstrap the cluster")
    async with join_client(config.join) as client:
        while True:
            responses = await fetch_reports(
                client, config.join.urls, config.request_timeout_s, f"nonce={nonce}"
            )
            decision = decide_bootstrap(own, expected, responses)
            if decision.action is not Action.WAIT:
                state.is_empty = False
                break
            state.sees = nonces_seen(expected, responses)
            await waiting.pause(decision.reason)
    if decision.initial:
        _write(data_dir, nonce=nonce, initial=decision.initial)
        log.info("bootstrapping a cluster", members=[each.name for each in decision.initial])
    return decision.initial


def confirm_members(data_dir: DataDir) -> tuple[Candidate, ...]:
    """Discard the nonce of a member that has a WAL, and return the agreed members, if any."""
    nonce, initial = _read(data_dir)
    if nonce:
        _write(data_dir, initial=initial)
    return initial


def with_members(config: ServerConfig, initial: tuple[Candidate, ...]) -> ServerConfig:
    """Return the configuration of a static bootstrap of `initial`, if that includes this member."""
    if all(each.name != config.name for each in initial):
        return config
    return replace(
        config,
        initial_cluster=",".join(f"{each.name}={u}" for each in initial for u in each.peer_urls),
        initial_cluster_token=bootstrap_token(initial),
    )


def _read(data_dir: DataDir) -> tuple[str, tuple[Candidate, ...]]:
    """Return the nonce and the initial members. An unreadable file only costs a new nonce."""
    with suppress(OSError, ValueError, TypeError), open(_path(data_dir), "rb") as file:
        record = dict(json.load(file))
        return str(record.get("nonce", "")), read_candidates(record.get("initial", ()))
    return "", ()


def _write(data_dir: DataDir, **record: object) -> None:
    replace_file(_path(data_dir), json.dumps(record).encode() + b"\n")


def _path(data_dir: DataDir) -> str:
    return os.path.join(data_dir.member_path, "bootstrap")
