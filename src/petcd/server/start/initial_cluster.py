"""Parses --initial-cluster into the initial members of a cluster.

All initial members get the same flag value and token, so each derives the same IDs independently.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import ip_address
from urllib.parse import urlsplit

from petcd.api.peer_urls import BadPeerUrls, read_peer_urls
from petcd.base.go_text.strings import trim_space
from petcd.core.cluster import MemberInfo, member_id
from petcd.core.member.initial_auth import initial_cluster_id
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.wire.internal import Metadata


def parse_initial_cluster(text: str) -> dict[str, tuple[str, ...]]:
    """Parse `name=URL,name=URL` into peer URLs by member name.

    A member with several peer URLs is listed once per URL. Raises ConfigError.
    """
    found: dict[str, list[str]] = {}
    for part in filter(None, (trim_space(piece) for piece in text.split(","))):
        name, equals, url = part.partition("=")
        # An empty name is valid, because a member that was added but never started has no name.
        if not equals or not url:
            raise ConfigError(
                f'--initial-cluster: expected name=URL, not "{part}"', is_permanent=True
            )
        found.setdefault(name, []).append(_checked(url.removesuffix("/")))
    urls = [url for of_member in found.values() for url in of_member]
    if len(set(urls)) != len(urls):
        raise ConfigError(f"initial cluster {text} has duplicate url", is_permanent=True)
    return {name: tuple(sorted(of_member)) for name, of_member in found.items()}


def _checked(url: str) -> str:
    try:
        return read_peer_urls([url])[0]
    except BadPeerUrls as error:
        raise ConfigError(f"error setting up initial cluster: {error}", is_permanent=True) from None


def initial_members(config: ServerConfig) -> dict[str, tuple[str, ...]]:
    """Return peer URLs by member name. Raises ConfigError if the local member is not listed."""
    cluster = parse_initial_cluster(config.initial_cluster)
    if config.name not in cluster:
        raise ConfigError(
            f'couldn\'t find local name "{config.name}" in the initial cluster configuration',
            is_permanent=True,
        )
    return cluster


def bootstrap_members(config: ServerConfig) -> list[MemberInfo]:
    """Return the initial members of a new cluster, with their IDs. Raises ConfigError."""
    token = config.initial_cluster_token
    return [
        MemberInfo(member_id(urls, token), urls, name)
        for name, urls in initial_members(config).items()
    ]


def check_advertised(config: ServerConfig, local: Sequence[str]) -> None:
    """Raise ConfigError unless the advertised peer URLs match those in --initial-cluster."""
    advertised = sorted(config.initial_advertise_peer_urls)
    # A host name may resolve to another address at the next start.
    is_permanent = not any(map(_needs_dns, {*advertised} ^ {*local}))
    missing = [f"{config.name}={url}" for url in local if url not in advertised]
    if missing:
        raise ConfigError(
            f"--initial-cluster has {','.join(missing)} but missing from "
            f"--initial-advertise-peer-urls={','.join(advertised)}",
            is_permanent=is_permanent,
        )
    missing = [url for url in advertised if url not in local]
    if missing:
        raise ConfigError(
            f"--initial-advertise-peer-urls has {','.join(missing)} but missing from "
            f"--initial-cluster={','.join(f'{config.name}={url}' for url in local)}",
            is_permanent=is_permanent,
        )


def _needs_dns(url: str) -> bool:
    host = urlsplit(url).hostname or ""
    try:
        ip_address(host)
    except ValueError:
        return host != "localhost"
    return False


def is_outdated(config: ServerConfig, members: Iterable[MemberInfo]) -> bool:
    """Return whether --initial-cluster differs from the peer URLs of the current members.

    A difference is not an error, because a member takes the membership from the flag only on its
    first start.
    """
    try:
        given = parse_initial_cluster(config.initial_cluster)
    except ConfigError:
        return True
    urls = {url for member in members for url in member.peer_urls}
    return {url for of_member in given.values() for url in of_member} != urls


def identity_of(
    config: ServerConfig, members: Sequence[MemberInfo], *, with_auth: bool = False
) -> Metadata:
    """Return the local member ID and the cluster ID, given the initial members.

    `with_auth` is whether the cluster is bootstrapped with an initial root password.
    """
    local = next(member.id for member in members if member.name == config.name)
    return Metadata(NodeID=local, ClusterID=initial_cluster_id(members, with_auth=with_auth))


def bootstrap_members_of(config: ServerConfig, identity: Metadata) -> list[MemberInfo]:
    """Return the initial members from the flags, if this member bootstrapped the cluster.

    Returns an empty list unless --initial-cluster-state is `new` and the member ID and cluster ID
    derived from the flags equal `identity`.
    """
    if config.initial_cluster_state != "new":
        return []
    if config.join.urls and config.name not in parse_initial_cluster(config.initial_cluster):
        return []
    members = bootstrap_members(config)
    possible = [identity_of(config, members, with_auth=each) for each in (False, True)]
    ids = Metadata(NodeID=identity.NodeID, ClusterID=identity.ClusterID)  # without the directory ID
    return members if ids in possible else []


def initial_peer_urls(config: ServerConfig) -> set[str]:
    """Return the other members' URLs in --initial-cluster, which outlast a forced removal."""
    urls: set[str] = set()
    with suppress(ConfigError):
        urls.update(*parse_initial_cluster(config.initial_cluster).values())
    return urls - {*config.initial_advertise_peer_urls, *config.listen_peer_urls}
