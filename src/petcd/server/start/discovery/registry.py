"""Cluster discovery through a registry: keys on another etcd, where new members sign up.

```
  registry     _config/size = 3                   written by the creator of the token
               MEMBER ID    = NAME=PEER URL,...   one entry per member, in creation order

  join:  read (full?) -> register -> read -> wait for a change and read, until `size` entries exist
```

The protocol is the same for registries on the v2 API and on the v3 API. The first `size` members
that register form the cluster. Any other member gets a "cluster is full" error. Requests to an
unavailable service are retried indefinitely with exponential backoff. Source: etcd's discovery
protocol.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from petcd.base.go_text.numbers import is_digits
from petcd.server.config.flag_texts import ConfigError
from petcd.server.observability.log import LogLines
from petcd.server.start.initial_cluster import parse_initial_cluster

EXPONENTIAL_RETRIES_MAX = 8
"""The exponent of the longest retry delay. As in etcd, the delay starts at 2 s and doubles after
each failure until it reaches 2**8 = 256 s."""

SIZE_NOT_FOUND = "discovery: size key not found"
BAD_SIZE = "discovery: size key is bad"
DUPLICATE_ID = "discovery: found duplicate id"
DUPLICATE_NAME = "discovery: found duplicate name"
INVALID_URL = "discovery: invalid URL"
BAD_ENDPOINT = "discovery: bad discovery endpoint"


class DiscoveryFailed(ConfigError):
    """Discovery failed permanently. The message matches etcd's."""


class ClusterFull(DiscoveryFailed):
    """The cluster has reached its configured size, because enough other members registered first.

    `initial_cluster` lists those members in the format of --initial-cluster.
    """

    def __init__(self, initial_cluster: str) -> None:
        super().__init__("discovery: cluster is full")
        self.initial_cluster = initial_cluster


class ServiceUnavailable(Exception):
    """The discovery service is unreachable or has no leader. The request should be retried."""


class Entry(NamedTuple):
    """A registered member.

    `peers` is its `NAME=PEER URL,...` list. `created` is the v2 store index or v3 revision at which
    it registered, which gives the order of registration.
    """

    member_id: str
    peers: str
    created: int


class Registry(Protocol):
    """The registry of one discovery token.

    Methods raise ServiceUnavailable for temporary failures and DiscoveryFailed for permanent ones.
    """

    async def size(self) -> str:
        """Return the expected number of members, as the unparsed string in the registry."""

    async def entries(self) -> tuple[list[Entry], int]:
        """Return the registered members and the registry's current index.

        The index is the store index of a v2 registry, or the revision of a v3 registry.
        """

    async def register(self, member_id: str, peers: str) -> bool:
        """Register a member. Return False if its ID is already registered."""

    async def changed_since(self, index: int) -> None:
        """Wait until the registry may have changed since `index`.

        `index` is the value that an earlier call of `entries` returned.
        """


class DiscoverySession:
    """Runs the discovery protocol against a registry, for one member or proxy."""

    def __init__(
        self,
        registry: Registry,
        where: str,
        log: LogLines,
        sleep: Callable[[float], Awaitable[None]],
    ) -> None:
        """`where` is the discovery URL or token, used only in log messages."""
        self._registry = registry
        self._where = where
        self._log = log
        self._sleep = sleep
        self._retries = 0
        self._logged: set[str] = set()

    async def join(self, member_id: str, peers: str) -> str:
        """Register, wait for the peers, and return the initial cluster. Raises DiscoveryFailed."""
        await self._read(member_id)
        await self._register(member_id, peers)
        return await self._wait(member_id)

    async def find(self) -> str:
        """Return the initial cluster without registering. Raises DiscoveryFailed."""
        try:
            return await self._wait("")
        except ClusterFull as full:
            return full.initial_cluster

    async def _wait(self, member_id: str) -> str:
        while True:
            size, entries, index = await self._read(member_id)
            if len(entries) >= size:
                self._log.info(
                    "found all needed peers from discovery server",
                    discovery_url=self._where,
                    found_peers=size,
                )
                return initial_cluster(entries[:size])
            self._log.info(
                "found peers from discovery server; waiting for more",
                discovery_url=self._where,
                found_peers=len(entries),
                needed_peers=size - len(entries),
            )
            try:
                await self._registry.changed_since(index)
            except ServiceUnavailable as error:
                await self._back_off("waiting for other nodes", error)

    async def _read(self, member_id: str) -> tuple[int, list[Entry], int]:
        """Read the registry, and return (expected cluster size, members, registry index).

        The members are in order of registration. The index is the registry's v2 store index or v3
        revision at the time of the read. Raises ClusterFull if other members took all places in the
        cluster before `member_id` registered.
        """
        while True:
            try:
                size = _size(await self._registry.size())
                entries, index = await self._registry.entries()
                break
            except ServiceUnavailable as error:
                await self._back_off("cluster status check", error)
        entries = sorted(entries, key=lambda entry: entry.created)
        first = entries[:size]
        if len(first) == size and all(entry.member_id != member_id for entry in first):
            raise ClusterFull(initial_cluster(first))
        for entry in first:
            if entry.member_id not in self._logged:
                self._logged.add(entry.member_id)
                self._log.info(
                    "found peer from discovery server",
                    discovery_url=self._where,
                    peer=entry.member_id,
                )
        return size, entries, index

    async def _register(self, member_id: str, peers: str) -> None:
        unsure = False
        while True:
            try:
                if await self._registry.register(member_id, peers):
                    return
                break
            except ServiceUnavailable as error:
                unsure = True
                await self._back_off("register member itself", error)
        # The registry already has an entry with this member ID. This member may have created that
        # entry itself, if an earlier request that seemed to fail actually succeeded.
        if unsure:
            _, entries, _ = await self._read(member_id)
            if any((entry.member_id, entry.peers) == (member_id, peers) for entry in entries):
                return
        raise DiscoveryFailed(DUPLICATE_ID)

    async def _back_off(self, reason: str, error: ServiceUnavailable) -> None:
        self._retries += 1
        seconds = float(1 << min(self._retries, EXPONENTIAL_RETRIES_MAX))
        self._log.warn(
            "retry connecting to discovery service",
            url=self._where,
            reason=reason,
            error=str(error),
            backoff=f"{seconds:g}s",
        )
        await self._sleep(seconds)


def _size(text: str) -> int:
    if not (is_digits(text) and int(text) > 0):
        raise DiscoveryFailed(BAD_SIZE)
    return int(text)


def initial_cluster(entries: Sequence[Entry]) -> str:
    """Return the --initial-cluster value for `entries`. Raises DiscoveryFailed."""
    text = ",".join(entry.peers for entry in entries)
    try:
        members = parse_initial_cluster(text)
    except ConfigError:
        raise DiscoveryFailed(INVALID_URL) from None
    if len(members) != len(entries):
        raise DiscoveryFailed(DUPLICATE_NAME)
    return text
