"""The steps by which a member that was started with `--join` becomes a voter.

    list the members -> write the join record -> MemberAdd -> create the WAL
                                                           -> catch up -> MemberPromote

The member uses the Cluster API like `etcdctl`, so joining needs the permissions of `member add`. If
the cluster still lists a member with the same name and peer URLs, the MemberAdd request also asks
the leader to remove that old ID first (see `server.autopilot.reconciler`).

A process without a WAL never takes an ID that may have run before, because that ID may have voted
or acknowledged entries. The join record makes every step resumable after a crash:

| The member finds | It continues by |
| --- | --- |
| no record | starting over |
| a record, and a learner that was added after the record was written | taking that learner's ID |
| a record, and no such learner | repeating MemberAdd |
| a record and a WAL | catching up, and requesting the promotion if it is still a learner |

In the second case, a start without this volume may have run as that learner in the meantime. A
restarted member therefore replaces the learner instead, if the cluster has a reconciler.

`Joining` does no I/O and reads no clock: both come from a `Link`. `JoinLink` implements the link
for a real process, and the simulator's `cluster` suite has its own.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Protocol

from petcd.base.data_faults import Fault, fault_of
from petcd.client import errors, methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.credentials import Credentials
from petcd.client.aio.io import Io
from petcd.client.dialing import STAGGER_S
from petcd.client.endpoint import AddressError, parse_endpoint
from petcd.client.errors import ClientError, Unavailable
from petcd.client.failures import Failure, failure_in
from petcd.client.tls import TlsError
from petcd.core.cluster import MemberInfo, format_id
from petcd.core.cluster.join_rules import Applicant, is_meant_to_vote
from petcd.core.cluster.quorum_check import voters_of
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.password_sources import read_password_file
from petcd.server.config.settings import JoinConfig, ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.peers.member_reports import REPORT_S, RETRY_S
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.process.certificates import grpc_tls
from petcd.server.start.opening import FirstStart
from petcd.server.start.record import JoinRecord
from petcd.server.start.versions import check_versions
from petcd.transport.http1.client import HttpClient
from petcd.wire.cluster import (
    Member,
    MemberAddResponse,
    MemberListRequest,
    MemberListResponse,
    MemberPromoteRequest,
    MemberPromoteResponse,
)
from petcd.wire.codec import DecodeError, Message
from petcd.wire.internal import Metadata
from petcd.wire.join_request import JoinRequest

# The time limit for listing the members, in addition to one election timeout. The limit is short,
# because a --join URL may belong to a process that accepts connections but does not serve yet.
LIST_TIMEOUT_S = 1.0
VERSIONS_TIMEOUT_S = 2.0
# etcd's error strings, which are part of the protocol.
_URLS_IN_USE = "etcdserver: Peer URLs already exists"
_UNHEALTHY = "etcdserver: unhealthy cluster"
_NOT_READY = "etcdserver: can only promote a learner member which is in sync with leader"
_DENIED = (Failure.PERMISSION_DENIED, Failure.NO_USER, Failure.WRONG_PASSWORD)


class Link(Protocol):
    """The I/O and the clock of a joining member."""

    def now_s(self) -> float:
        """Return the monotonic time."""
        ...

    async def pause(self, span_s: float) -> None:
        """Wait for `span_s` seconds."""
        ...

    async def call(self, path: bytes, request: bytes) -> bytes:
        """Send a request to a member at one of the --join URLs. Raises ClientError."""
        ...

    async def check_peers(self, cluster_id: int, members: Sequence[MemberInfo]) -> None:
        """Raise ClientError if no peer port responds, and ConfigError for incompatible versions."""
        ...

    async def has_reconciler(self, cluster_id: int, members: Sequence[MemberInfo]) -> bool:
        """Whether the voters among `members` all run petcd, as far as known."""
        ...


class _NotYet(Exception):
    """The next step is not possible yet. The message says why."""


class _AwaitsVolume(_NotYet):
    """The member's data may still be mounted."""

    fault = Fault.AWAITS_VOLUME


class _NoPeer(Unavailable):
    """No member responds at its peer URL."""

    fault = Fault.NO_PEER


class Joining:
    """Adds this member to a cluster, and later requests its promotion.

    Both steps retry without a time limit, and log why they are waiting. They raise ConfigError if
    a retry cannot help.
    """

    def __init__(
        self,
        config: ServerConfig,
        link: Link,
        log: LogLines,
        on_wait: Callable[[str, Fault], None] = lambda reason, fault: None,
    ) -> None:
        """`on_wait` receives the reason for each pause."""
        self._on_wait = on_wait
        self._applicant = Applicant(config.name, tuple(sorted(config.initial_advertise_peer_urls)))
        self._learners_max = config.max_learners
        self._election_s = config.election_ms / 1000
        self._link = link
        self._log = log
        self._reported = ("", 0.0)

    async def add(
        self,
        record: JoinRecord | None,
        save: Callable[[JoinRecord], None],
        volume_wait_s: float = 0,
    ) -> FirstStart:
        """Become a learner, and return the new identity.

        `record` is the record of an interrupted attempt. `save` must store a record durably.
        A voter that has run is not replaced during the first `volume_wait_s` (`late_volume`).
        """
        is_resumed, replace_at_s = record is not None, self._link.now_s() + volume_wait_s
        while True:
            try:
                cluster_id, members = await list_members(self._link)
                old = self._predecessor(members)
                if record is None or record.cluster_id != cluster_id:
                    wants_vote = old is None or is_meant_to_vote(old)
                    record = JoinRecord(cluster_id, old.id if old else 0, wants_vote)
                    save(record)
                others = [m for m in members if m is not old]
                await self._link.check_peers(cluster_id, others)
                if is_resumed and old and await self._link.has_reconciler(cluster_id, others):
                    save(record := JoinRecord(cluster_id, old.id, is_meant_to_vote(old)))
                is_resumed = False
                if old is not None and has_never_run(old, record):
                    return self._added(old.id, cluster_id, members)
                is_early = self._link.now_s() < replace_at_s
                if is_early and old is not None and old.is_started and not old.is_learner:
                    raise _AwaitsVolume(
                        f"the data of the member {format_id(old.id)} is missing, so this member "
                        f"waits {volume_wait_s:g}s for its volume before it takes a new ID"
                    )
                return await self._request(old, record, members)
            except (ClientError, _NotYet) as obstacle:
                await self._wait("waiting to join the cluster", obstacle)

    def _predecessor(self, members: Sequence[MemberInfo]) -> MemberInfo | None:
        """Return the member that this member replaces, or None if there is none.

        Raises ConfigError if a member has only the name or only a peer URL of this member.
        """
        applicant = self._applicant
        conflicts = applicant.conflicts(members)
        old = applicant.predecessor(members)
        if old is None and conflicts:
            other = conflicts[0]
            raise ConfigError(
                f'cannot join as "{applicant.name}" at {",".join(applicant.peer_urls)}: the '
                f'cluster already has the member "{other.name}" at {",".join(other.peer_urls)}. '
                "To replace that member, use both its --name and its "
                "--initial-advertise-peer-urls, or run `etcdctl member remove "
                f"{format_id(other.id)}`. A new member needs its own name and peer URLs"
            )
        return old

    async def _request(
        self, old: MemberInfo | None, record: JoinRecord, members: Sequence[MemberInfo]
    ) -> FirstStart:
        others = [m for m in members if m is not old]
        learners = [m.name or format_id(m.id) for m in others if m.is_learner]
        is_full = len(learners) >= self._learners_max
        # etcd members would write each rejected request to the Raft log.
        if is_full and not await self._link.has_reconciler(record.cluster_id, others):
            raise _NotYet(
                f"--max-learners is {self._learners_max}, so the learner {', '.join(learners)} "
                "must be promoted or removed first"
            )
        request = JoinRequest(
            peerURLs=list(self._applicant.peer_urls),
            isLearner=True,
            name=self._applicant.name,
            replaces=old.id if old else 0,
            wants_vote=record.wants_vote,
        )
        try:
            response = await _call(self._link, methods.MEMBER_ADD, request, MemberAddResponse)
        except ClientError as error:
            if old is not None and error.message == _URLS_IN_USE:
                raise _NotYet(
                    f"the cluster still lists this member's old ID {format_id(old.id)}; if any "
                    "member runs etcd, run `etcdctl member remove` for that ID"
                ) from None
            raise
        if response.header is None or response.member is None:
            raise ConfigError(_not_a_member("the MemberAdd response is incomplete"))
        listed = [_info(member) for member in response.members]
        return self._added(response.member.ID, response.header.cluster_id, listed)

    def _added(self, member_id: int, cluster_id: int, members: Sequence[MemberInfo]) -> FirstStart:
        self._log.info(
            "joined the cluster as a learner",
            local_member_id=format_id(member_id),
            cluster_id=format_id(cluster_id),
        )
        return FirstStart(Metadata(NodeID=member_id, ClusterID=cluster_id), (), tuple(members))

    async def promote(self, learner: Learner) -> bool:
        """Wait until this member has caught up, and has become a voter.

        Returns whether a request of this call was the cause of the promotion.
        """
        is_cause = False
        while learner.is_learner():
            try:
                # The learner has caught up when it can apply everything that was committed at some
                # moment within one election timeout of that moment (Raft dissertation, 4.2.1).
                started_s = self._link.now_s()
                is_current = await learner.catch_up()
                if not is_current or self._link.now_s() - started_s > self._election_s:
                    raise _NotYet("this member is still catching up with the leader")
                if learner.is_learner():
                    request = MemberPromoteRequest(ID=learner.id)
                    await _call(self._link, methods.MEMBER_PROMOTE, request, MemberPromoteResponse)
                    is_cause = True
                    await learner.catch_up()
            except (ClientError, _NotYet) as obstacle:
                await self._wait("waiting to become a voting member", obstacle)
        return is_cause

    async def _wait(self, message: str, obstacle: Exception) -> None:
        """Log the obstacle and pause. Raises ConfigError if the obstacle is permanent."""
        reason = explain(obstacle) if isinstance(obstacle, ClientError) else str(obstacle)
        self._on_wait(reason, Fault.NO_PEER if _is_unanswered(obstacle) else fault_of(obstacle))
        now_s = self._link.now_s()
        if reason != self._reported[0] or now_s - self._reported[1] >= REPORT_S:
            self._reported = (reason, now_s)
            self._log.info(message, reason=reason)
        await self._link.pause(RETRY_S)


class Learner(Protocol):
    """The running member that waits for its promotion."""

    @property
    def id(self) -> int: ...

    def is_learner(self) -> bool:
        """Whether the member is a learner, as of the entries that it has applied."""
        ...

    async def catch_up(self) -> bool:
        """Apply all entries that are committed now. Return False if that timed out."""
        ...


async def list_members(link: Link) -> tuple[int, list[MemberInfo]]:
    """Return the cluster ID and the members, as a quorum confirms them during this call.

    Raises ClientError and ConfigError.
    """
    request = MemberListRequest(linearizable=True)
    response = await _call(link, methods.MEMBER_LIST, request, MemberListResponse)
    if response.header is None or not response.members:
        raise ConfigError(_not_a_member("the member list is empty"))
    return response.header.cluster_id, [_info(member) for member in response.members]


async def _call[Response: Message](
    link: Link, path: bytes, request: Message, response: type[Response]
) -> Response:
    try:
        return response.decode(await link.call(path, request.encode()))
    except DecodeError as error:
        raise ConfigError(_not_a_member(str(error))) from None


def has_never_run(member: MemberInfo, record: JoinRecord) -> bool:
    """Whether `member` is a learner that was added after `record` was written.

    Only this data directory can have run as that learner, and the directory has no WAL.
    """
    return member.is_learner and not member.is_started and member.id != record.old_id


def explain(error: ClientError) -> str:
    """Return why a request failed. Raises ConfigError if the configuration is the cause."""
    # The operating system denies a connection with the same words as a member.
    if failure_in(error.message) in _DENIED and not isinstance(error, errors.TRANSIENT):
        raise ConfigError(
            f"cannot join the cluster: {error.message}. Authentication is enabled, so --join needs "
            "a user with the root role: set --join-user and --join-password-file, or pass that "
            "user's certificate in --join-cert-file and --join-key-file. Without these flags, "
            "--initial-root-password-file or ETCD_ROOT_PASSWORD must have root's current password"
        )
    if failure_in(error.message) is Failure.RETIRED:
        raise ConfigError(f"cannot join the cluster: {error.message}", is_permanent=True)
    if isinstance(error, errors.Unimplemented):
        raise ConfigError(_not_a_member(error.message))
    if isinstance(error, errors.TRANSIENT) and not errors.is_transient(error):
        raise ConfigError(
            f"cannot join the cluster: {error.explain()}. Check the --join URLs, "
            "--join-trusted-ca-file and --join-cert-file"
        )
    if error.message == _UNHEALTHY:
        return f"{_UNHEALTHY}: enough members must have been connected for five seconds"
    if error.message == _NOT_READY:
        return f"{_NOT_READY}; if this lasts, `petcd doctor` shows what the leader is waiting for"
    if _is_unanswered(error):
        return "timed out: no cluster with a quorum responds at the --join URLs"
    return error.explain()


def _is_unanswered(error: Exception) -> bool:
    return isinstance(error, errors.DeadlineExceeded) and not errors.timeout_cause(error)


def _not_a_member(why: str) -> str:
    return f"cannot join the cluster: {why}. --join takes client URLs of members, not peer URLs"


def _info(member: Member) -> MemberInfo:
    urls = tuple(member.peerURLs), tuple(member.clientURLs)
    return MemberInfo(member.ID, urls[0], member.name, urls[1], member.isLearner)


class JoinLink:
    """The `Link` that uses gRPC for the --join URLs and `peers` for the peer ports."""

    def __init__(self, config: ServerConfig, peers: HttpClient) -> None:
        """Raises ConfigError if a URL, a certificate or the password file is unusable."""
        self._channel = open_channel(config.join)
        self._peers = peers
        self._timeout_s = config.request_timeout_s
        self._list_timeout_s = LIST_TIMEOUT_S + config.election_timeout_s
        self._list_timeout_s += STAGGER_S * len(config.join.urls)  # to dial past starting members
        self._checked_cluster_id = 0

    def now_s(self) -> float:
        """Return the event loop's time."""
        return asyncio.get_running_loop().time()

    async def pause(self, span_s: float) -> None:
        """Wait for `span_s` seconds."""
        await asyncio.sleep(span_s)

    async def call(self, path: bytes, request: bytes) -> bytes:
        """Send a request to a member that has a leader. Raises ClientError."""
        timeout_s = self._list_timeout_s if path == methods.MEMBER_LIST else self._timeout_s
        return await self._channel.unary(path, request, timeout_s, methods.REQUIRE_LEADER)

    async def check_peers(self, cluster_id: int, members: Sequence[MemberInfo]) -> None:
        """Check that this member can reach a peer port, and supports the cluster's version.

        A learner that failed this check could not catch up, and would block other learners.
        """
        if cluster_id == self._checked_cluster_id:
            return
        started = [member for member in members if member.is_started]
        peers = ClusterMembers(self._peers, cluster_id)
        found = await peers.versions(started, VERSIONS_TIMEOUT_S)
        known = [versions for versions in found.values() if versions is not None]
        if not known:
            urls = ",".join(url for member in started for url in member.peer_urls)
            raise _NoPeer(
                f"no member responds at its peer URL ({urls}); check the network and this "
                "member's --peer-cert-file and --peer-trusted-ca-file"
            )
        if all(versions.cluster == "not_decided" for versions in known):
            raise Unavailable("the cluster has not decided on its version yet")
        check_versions(found)
        self._checked_cluster_id = cluster_id

    async def has_reconciler(self, cluster_id: int, members: Sequence[MemberInfo]) -> bool:
        """Whether a voter among `members` reports a petcd version, and none responds as etcd."""
        peers = ClusterMembers(self._peers, cluster_id)
        found = await peers.versions(voters_of(members), self._list_timeout_s)
        return {bool(each.petcd) for each in found.values() if each is not None} == {True}

    async def close(self) -> None:
        """Close the connections to the --join URLs."""
        await self._channel.close()


def open_channel(join: JoinConfig) -> Channel:
    """Return a channel to the --join URLs. Raises ConfigError."""
    try:
        endpoints = [parse_endpoint(url) for url in join.urls]
        has_tls = any(endpoint.tls for endpoint in endpoints)
        tls = grpc_tls(join.tls, verify=join.verify) if has_tls else None
    except (AddressError, TlsError) as error:
        raise ConfigError(f"--join: {error}") from None
    io = Io(tls=tls)
    password = join.password
    if join.user and join.password_file:
        password = read_password_file("--join-password-file", join.password_file)
    login = Credentials(user=join.user, password=password, io=io) if join.user else None
    return Channel(endpoints=endpoints, io=io, credentials=login)


@asynccontextmanager
async def join_link(config: ServerConfig, peers: HttpClient) -> AsyncIterator[JoinLink]:
    """Open a link to the cluster at the --join URLs. Raises ConfigError."""
    link = JoinLink(config, peers)
    try:
        yield link
    finally:
        await link.close()


async def peer_urls_at_join(config: ServerConfig, peers: HttpClient) -> list[str]:
    """Return the peer URLs of the cluster at the --join URLs, or none if they are unavailable."""
    if config.join.urls:
        with suppress(ConfigError, ClientError, DecodeError):
            async with join_link(config, peers) as link:
                listed = MemberListResponse.decode(await link.call(methods.MEMBER_LIST, b""))
                return [url for member in listed.members for url in member.peerURLs]
    return []
