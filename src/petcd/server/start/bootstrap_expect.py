"""`--bootstrap-expect`: agrees on the initial members with the members at the --join URLs.

The result is an --initial-cluster and a token, as from discovery. `core.cluster.startup` has the
rules. The `record` lets a member resume after a crash. It has the nonce before the member first
offers itself, and the initial members before the WAL is created. It loses the nonce before Raft
runs, because a member that loses its WAL needs a new one.
"""

import secrets
from dataclasses import replace

from petcd.core.cluster.identity import Data, decide
from petcd.core.cluster.startup import Action, Candidate, Silence, bootstrap_token, nonces_seen
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.member_reports import Waiting
from petcd.server.start.local import from_flags
from petcd.server.start.record import read_record, update_record
from petcd.server.start.survey import survey
from petcd.storage.datadir import DataDir
from petcd.storage.old_data import has_old_data
from petcd.transport.http1.client import HttpClient


def was_in_cluster(data_dir: DataDir) -> bool:
    """Whether a data directory without a WAL shows that a cluster has existed."""
    record = read_record(data_dir)
    has_lost_wal = bool(record.initial) and not record.nonce
    return has_lost_wal or record.joining is not None or has_old_data(data_dir.path)


async def agree_on_members(
    config: ServerConfig, data_dir: DataDir, peers: HttpClient, state: MemberState, log: LogLines
) -> tuple[Candidate, ...]:
    """Wait for the initial members. Return none if this member must join an existing cluster.

    Raises ConfigError and OSError.
    """
    # 128 random bits. The nonce is stored for one bootstrap only (see `confirm_members`).
    nonce = read_record(data_dir).nonce or secrets.token_hex(16)
    update_record(data_dir, nonce=nonce, initial=())
    local = from_flags(config, Data.NONE)
    state.candidate = Candidate(*local.applicant, nonce, bool(config.initial_root_password))
    local = local._replace(candidate=state.candidate, expected=config.bootstrap_expect)
    state.enter(Phase.BOOTSTRAPPING)
    waiting = Waiting(state, Phase.BOOTSTRAPPING, log, "waiting to join or bootstrap the cluster")
    while True:
        found = await survey(config, peers, local)
        if (decision := decide(local, found)).action is not Action.WAIT:
            break
        state.sees = nonces_seen(local.expected, found.responses)
        state.silent_urls = [url for url, r in found.responses.items() if isinstance(r, Silence)]
        await waiting.pause(decision.reason)
    state.is_empty = False
    if decision.initial:
        update_record(data_dir, initial=decision.initial)
        log.info("bootstrapping a cluster", members=[each.name for each in decision.initial])
    return decision.initial


def confirm_members(data_dir: DataDir) -> tuple[Candidate, ...]:
    """Discard the nonce of a member that has a WAL, and return the agreed members, if any."""
    update_record(data_dir, nonce="")
    return read_record(data_dir).initial


def with_members(config: ServerConfig, initial: tuple[Candidate, ...]) -> ServerConfig:
    """Return the configuration of a static bootstrap of `initial`, if that includes this member."""
    if all(each.name != config.name for each in initial):
        return config
    return replace(
        config,
        initial_cluster=",".join(f"{each.name}={u}" for each in initial for u in each.peer_urls),
        initial_cluster_token=bootstrap_token(initial),
    )
