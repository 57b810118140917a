"""Asks the other members for the evidence by which `core.cluster.identity` decides.

| Request | Where | Shows | etcd responds |
| --- | --- | --- | --- |
| `/petcd/state` | peer and --join URLs | a `Report` | only that it serves clients |
| `/members` | peer URLs | the member list | yes |
| `/readyz`, `/health` | peer URLs, --join URLs | a quorum | at --join URLs |
| a linearizable MemberList | --join URLs | a quorum and its member list | yes |

`survey` collects reports and lists. `confirm` then makes the requests that need a quorum, so that
they begin after the question has arisen.
"""

import asyncio
from collections.abc import Awaitable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlencode

from petcd.client.errors import ClientError
from petcd.core.cluster import format_id
from petcd.core.cluster.identity import (
    Data,
    Local,
    Survey,
    confirmers,
    decide,
    old_readers,
    survivor_urls,
)
from petcd.core.cluster.startup import (
    Action,
    RemoteCluster,
    Responses,
    Silence,
    Standing,
    shares_url,
    standing_as,
)
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.peers.member_reports import fetch_reports, join_client
from petcd.server.peers.rafthttp.remote_requests import (
    MEMBERS_TIMEOUT_S,
    ClusterMembers,
    parse_members,
)
from petcd.server.start.join_steps import explain, join_link, list_members
from petcd.transport.http1.client import HttpClient, Response
from petcd.transport.http1.response import ExchangeFailed

# Per-peer timeout for checking whether an initial member has run before. etcd's value.
BOOTSTRAP_TIMEOUT_S = 1.0
# Both succeed only after a linearizable read, and need no credentials.
_READ_AT_PEER = "/readyz?exclude=non_learner&exclude=data_corruption"
_READ_AT_JOIN = "/health?exclude=NOSPACE&exclude=CORRUPT"


async def survey(
    config: ServerConfig, peers: HttpClient, local: Local, urls: Collection[str] = ()
) -> Survey:
    """Ask the members at the peer URLs `urls`, at the --join URLs, and at the URLs on record.

    Raises ConfigError if the member has no loaded data, and its --join certificate is unusable.
    """
    if local.data in Data.FLAGGED | Data.FLAGGED_AGAIN:
        return await _look_for_quorum(config, peers, local, urls)
    on_record = (await _first_lists(peers, local, (*local.removed_by, *local.replaced_by))).lists
    if local.data in Data.NEW | Data.RESTORED:
        found = await _first_lists(peers, local, urls)
        return found._replace(lists={**on_record, **found.lists})
    is_loaded = local.data in Data.INTACT | Data.PROVISIONAL
    timeout_s = config.peer_dial_timeout_s if is_loaded else config.request_timeout_s

    async def ask_join_urls() -> Responses:
        try:
            async with join_client(config.join) as client:
                return await fetch_reports(client, config.join.urls, timeout_s, _query(local))
        except ConfigError:
            if is_loaded:
                return {}
            raise

    at_peers = fetch_reports(peers, sorted(urls), timeout_s, _query(local))
    first, second = await asyncio.gather(ask_join_urls(), at_peers)
    responses = {**first, **second}
    if unasked := sorted(survivor_urls(local, Survey(responses)) - responses.keys()):
        responses |= await fetch_reports(peers, unasked, timeout_s, _query(local))
    return Survey(responses, on_record)


async def confirm(config: ServerConfig, peers: HttpClient, local: Local, found: Survey) -> Survey:
    """Return `found` with a quorum's confirmation, if the decision needs one and a quorum runs."""
    if local.data is Data.PROVISIONAL:
        with suppress(ConfigError):
            urls, timeout_s = old_readers(local, found), config.election_timeout_s
            return found._replace(reads=await _reads(config, peers, urls, timeout_s))
    # Only a --join URL can confirm, because a member that rejoins has no other way to join.
    join_urls = tuple(url for url in config.join.urls if url in confirmers(local, found))
    if not join_urls or decide(local, found).action is not Action.CONFIRM:
        return found
    try:
        standing = await _confirmed_standing(with_join_urls(config, join_urls), peers, local)
    except (ClientError, ConfigError) as error:
        return found._replace(obstacle=_obstacle(error))
    obstacle = "the cluster that responds does not know this member"
    return found._replace(confirmed=standing, obstacle=obstacle)


def with_join_urls(config: ServerConfig, urls: tuple[str, ...]) -> ServerConfig:
    """Return the configuration with other --join URLs."""
    return replace(config, join=replace(config.join, urls=urls))


def _query(local: Local) -> str:
    if local.data is Data.NONE:
        return f"nonce={local.candidate.nonce}" if local.candidate else ""
    fields = {
        "member": format_id(local.member_id),
        "name": local.applicant.name,
        "peer": local.applicant.peer_urls,
        "timeline": local.lineage.timeline_text,
        "directories": local.lineage.directories_text,
    }
    return urlencode(fields, doseq=True, errors="replace")


async def _fetch_list(fetching: Awaitable[Response]) -> RemoteCluster | Silence:
    try:
        response = await fetching
    except (ExchangeFailed, OSError) as error:
        return Silence(str(error))
    return parse_members(response) or Silence(response.body[:200].decode("latin-1").strip())


async def _first_lists(peers: HttpClient, local: Local, urls: Iterable[str]) -> Survey:
    """Ask one URL after the other until the member's own cluster responds, as etcd does.

    A member that has yet to learn its IDs needs a list, so it waits longer, and takes the first.
    """
    timeout_s = BOOTSTRAP_TIMEOUT_S if local.cluster_id else MEMBERS_TIMEOUT_S
    lists, silences = {}, {}
    for url in sorted(urls):
        found = await _fetch_list(peers.fetch(url, "GET", "/members", timeout_s=timeout_s))
        if isinstance(found, Silence):
            silences[url] = found
            continue
        lists[url] = found
        if local.cluster_id in (0, found.cluster_id):
            break
    return Survey(silences, lists)


async def all_lists(
    cluster: ClusterMembers,
    urls: Iterable[str],
    own_id: int,
    own_urls: Iterable[str],
    wait_s: float,
) -> Survey:
    """Ask `urls` for their member lists, and every other member that those lists name."""
    lists: dict[str, RemoteCluster] = {}
    silences: dict[str, Silence] = {}
    listed, asked = set(urls), set(own_urls)

    async def ask(url: str) -> None:
        found = await _fetch_list(cluster.fetch(url, "/members", timeout_s=wait_s))
        if isinstance(found, Silence):
            silences[url] = found
        else:
            lists[url] = found
            listed.update(u for each in found.members if each.id != own_id for u in each.peer_urls)

    while pending := listed - asked:
        asked |= pending
        await asyncio.gather(*map(ask, sorted(pending)))
    return Survey(silences, lists)


async def _look_for_quorum(
    config: ServerConfig, peers: HttpClient, local: Local, urls: Collection[str]
) -> Survey:
    cluster, timeout_s = ClusterMembers(peers, local.cluster_id), config.request_timeout_s
    own_urls = {*config.initial_advertise_peer_urls, *config.listen_peer_urls}
    found, reads = await asyncio.gather(
        all_lists(cluster, urls, local.member_id, own_urls, timeout_s),
        _reads(config, peers, config.join.urls, timeout_s),
    )
    responses = await fetch_reports(peers, sorted(found.lists), timeout_s, _query(local))
    return Survey(responses, found.lists, reads)


async def _reads(
    config: ServerConfig, peers: HttpClient, urls: Sequence[str], timeout_s: float
) -> list[str]:
    """Return the `urls` at which a linearizable read succeeds. Raises ConfigError."""
    join = with_join_urls(config, tuple(url for url in urls if url in config.join.urls)).join

    async def succeeds(url: str) -> bool:
        client, path = (at_join, _READ_AT_JOIN) if url in join.urls else (peers, _READ_AT_PEER)
        with suppress(ExchangeFailed, OSError):
            return (await client.fetch(url, "GET", path, timeout_s=timeout_s)).status == 200
        return False

    async with join_client(join) as at_join:
        results = await asyncio.gather(*map(succeeds, urls))
    return [url for url, has_succeeded in zip(urls, results, strict=True) if has_succeeded]


async def _confirmed_standing(
    config: ServerConfig, peers: HttpClient, local: Local
) -> Standing | None:
    """Return the member's standing in a linearizable list, or None if that is another cluster's."""
    async with join_link(config, peers) as link:
        cluster_id, members = await list_members(link)
        if cluster_id != local.cluster_id:
            return None
        # etcd 3.4 lists its members without a quorum. This check rejects that version, and any
        # other cluster that the member could not join after it has set its data aside.
        others = [each for each in members if not shares_url(each, local.applicant)]
        await link.check_peers(cluster_id, others)
    found = (standing_as(each, local.applicant) for each in members if each.id == local.member_id)
    return next(found, Standing.UNKNOWN)


def _obstacle(error: ClientError | ConfigError) -> str:
    try:
        return explain(error) if isinstance(error, ClientError) else str(error)
    except ConfigError as cause:
        return str(cause)
