"""What `petcd install` asks of the running cluster. No request here changes a key or a revision."""

import asyncio
import os
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPException, HTTPSConnection
from urllib.parse import urlsplit

from petcd.client.blocking.client import Client
from petcd.client.blocking.leases import Lease
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import ClientError, FailedPrecondition, InvalidArgument, ResourceExhausted
from petcd.client.failures import Failure, failure_in
from petcd.client.reports import Member
from petcd.client.requests.leases import grant
from petcd.client.settings import Tls
from petcd.client.tls import ClientTls
from petcd.client.transactions import Key, Put
from petcd.core.member.quota import Quota
from petcd.doctor.client_source import ClientSource, Timeouts
from petcd.doctor.examination import survey_health
from petcd.doctor.pages import facts_in_state, state_target
from petcd.doctor.survey import LOOP_PAUSE_S_MAX, Survey, Surveyed
from petcd.server.config.settings import ServerConfig
from petcd.tools.cluster_files import restart_rule
from petcd.tools.cluster_files.folder import ROOT_CERTIFICATE
from petcd.tools.cluster_files.installation import InstallError
from petcd.transport.tls.contexts import TlsError, TlsSettings, client_context
from petcd.wire.doctor import MemberFacts, StateFacts

_REQUEST_TIMEOUT_S = 3.0
_RETRY_S = 20.0
"""Covers an election, and the five seconds after a start in which membership cannot change."""
_POLL_S = 0.5
_QUOTA_SPARE_BYTES = 1 << 20
_CHECK_KEY, _CHECK_VALUE = "petcd-install", "x" * 1024
_LOCK_LEASE_ID = int.from_bytes(b"\0install")
_LOCK_TTL_S = 15
_LOCK_TIMEOUT_S = 900.0
_TURN_S = 8.0
_BRIEF_TIMEOUT_S = 1.0
"""For a survey that only informs, and that a dead host must not delay."""
_ERRORS = (ClientError, OSError, ValueError)


class _RootClient(Client[str]):
    def take_restart_lock(self) -> Lease:
        """Raises FailedPrecondition while another host has the lease."""
        self._calls.send(grant(_LOCK_TTL_S, _LOCK_LEASE_ID))
        return self._leases.keep(_LOCK_LEASE_ID, _LOCK_TTL_S)


@dataclass(frozen=True, slots=True)
class LiveCluster:
    """The cluster of the member with `config`, reached with the certificates in `directory`.

    The methods raise InstallError.
    """

    config: ServerConfig
    directory: str

    @property
    def own_url(self) -> str:
        return self.config.advertise_client_urls[0]

    def serving(self, urls: Iterable[str] | None = None) -> dict[str, list[Member]]:
        """Return the member list of each URL that serves clients with a quorum."""
        known = [self.own_url, *self.config.join.urls]
        wanted = list(dict.fromkeys(known if urls is None else urls))
        with ThreadPoolExecutor() as pool:
            found = zip(wanted, pool.map(self._members_at, wanted), strict=True)
            return {url: members for url, members in found if members}

    def write_error(self, url: str, wait_s: float = _RETRY_S / 2) -> str:
        """Return why the member at `url` rejects writes, or "".

        The transaction passes the limits, the quota and the Raft log like any put. Its condition
        is always false, so that no application sees a key.
        """
        until_s = time.monotonic() + wait_s
        while True:
            try:
                with self._client([url]) as client:
                    put = Put(_CHECK_KEY, _CHECK_VALUE)
                    client.transaction([Key(_CHECK_KEY).version < 0], [put])
                return ""
            except _ERRORS as error:
                is_final = isinstance(error, InvalidArgument) or _is_full(error)
                if is_final or time.monotonic() > until_s:
                    return str(error)
            time.sleep(_POLL_S)

    def facts_at(self, url: str) -> MemberFacts | None:
        """Return what the member at `url` reports about itself, or None. Needs no quorum."""
        files = TlsSettings(cert_file=self._pair, key_file=self._pair, trusted_ca_file=self._ca)
        with suppress(OSError, HTTPException, TlsError):
            tls = client_context(files)
            tls.set_alpn_protocols(["http/1.1"])
            host = urlsplit(url).netloc
            with closing(HTTPSConnection(host, timeout=_REQUEST_TIMEOUT_S, context=tls)) as http:
                http.request("GET", state_target([host]))
                return facts_in_state(http.getresponse().read().decode(errors="replace"))
        return None

    def state_at(self, url: str) -> StateFacts | None:
        """Return the startup state of the member at `url`, or None. Needs no quorum."""
        facts = self.facts_at(url)
        return facts.state if facts else None

    def links(self, urls: Iterable[str]) -> dict[tuple[int, int], bool]:
        """Return whether the first member connects to the second, for each pair with this one."""
        found = {url: state for url in urls if (state := self.state_at(url))}
        member_ids = {state.member_id for state in found.values()}
        own_ids = {state.member_id for url, state in found.items() if url == self.own_url}
        return {
            (state.member_id, peer.ID): peer.is_dialed
            for state in found.values()
            for peer in state.peers
            if peer.ID in member_ids and (state.member_id in own_ids) != (peer.ID in own_ids)
        }

    def health(self) -> tuple[list[str], list[tuple[str, str]]]:
        """Return the healthy voters, and each pair of them with a broken link, by peer URL."""
        survey = self._survey(_BRIEF_TIMEOUT_S)
        links = _broken_links_in(survey)
        if links:  # A member that has just started may still be connecting.
            time.sleep(2 * _POLL_S)
            links &= _broken_links_in(self._survey(_BRIEF_TIMEOUT_S))
        return [url for voter in survey.healthy_voters for url in voter.peer_urls], sorted(links)

    def check_links(self, urls: Sequence[str], before: dict[tuple[int, int], bool]) -> None:
        """Fail unless the `links` that worked before a restart work again.

        A member that rejects its peers still serves through its own connections to them. Without
        this check, the cluster would fail only when the other members had the same setting.
        """
        until_s = time.monotonic() + _RETRY_S
        while any(before.get(pair) and not works for pair, works in self.links(urls).items()):
            if time.monotonic() > until_s:
                raise InstallError(
                    f"{self.config.name} and its peers no longer connect in both directions; check "
                    "the peer URLs and the peer TLS settings"
                )
            time.sleep(_POLL_S)

    def check_quota(self, urls: Sequence[str], old_bytes: int | None) -> None:
        """Refuse a lowered quota whose alarm would stop the writes of all members.

        `old_bytes` is the member's previous setting, or None for a new member.
        """
        quota = Quota(self.config.quota_backend_bytes)
        for url in urls:
            try:
                with self._client([url]) as client:
                    status = client.maintenance.status()
            except _ERRORS:
                continue
            old = Quota(status.quota_bytes if old_bytes is None else old_bytes)
            is_lower = quota.headroom_bytes(0) < old.headroom_bytes(0)
            used = status.database_bytes_in_use
            if is_lower and not quota.may_clear_alarm(used + _QUOTA_SPARE_BYTES):
                raise InstallError(
                    f"quota-backend-bytes is {quota.bytes_max} bytes, but the database already has "
                    f"{used} bytes, so the cluster would reject writes; set a larger quota"
                )

    def clear_own_alarm(self) -> None:
        """End this member's NOSPACE alarm. The next write raises it again if it is justified."""
        with suppress(*_ERRORS), self._client([self.own_url]) as client:
            own = client.maintenance.status().member_id
            for alarm in client.maintenance.alarms():
                if (alarm.member_id, alarm.kind) == (own, "NOSPACE"):
                    client.maintenance.disarm(alarm)

    @contextmanager
    def restart_turn(self, report: Callable[[str], None], *, has_served: bool) -> Iterator[None]:
        """Wait until no other host restarts its member, and check that the others have a quorum.

        The lock is a lease with a fixed ID, which only one host can be granted, and which expires
        if its holder is killed. The check follows the lock, so it sees a member that an earlier
        holder has left stopped. A cluster without a quorum has none to lose. If the member
        `has_served`, the silence must last, because it may be only an election or a slow moment.
        """
        members = self._members(_RETRY_S if has_served else 0)
        if len(members) < 2:
            yield
            return
        urls = [url for member in members for url in member.client_urls[:1]]
        with self._client(urls) as client:
            lease = self._wait_for_turn(client, report)
            try:
                self._await_spare_quorum(members, report, has_lock=lease is not None)
                yield
            finally:
                if lease and not lease.lost:  # A lost lease may be another host's by now.
                    with suppress(ClientError):
                        lease.revoke()

    def await_restart(self, report: Callable[[str], None]) -> None:
        """Wait until a restart would not cost the quorum. The caller has the hosts' locks."""
        if members := self._members():
            self._await_spare_quorum(members, report, has_lock=True)

    def check_restart(self) -> None:
        """Refuse a restart that would now cost the quorum, without a lock and without waiting."""
        survey = self._survey(_REQUEST_TIMEOUT_S)
        if survey.has_quorum and (obstacle := self._obstacle(survey)):
            raise self._refusal(obstacle)

    def remove_member(self, peer_url: str) -> None:
        """Remove a member, unless the cluster no longer lists it."""
        until_s, why = time.monotonic() + _RETRY_S, "no member serves clients"
        while time.monotonic() < until_s:
            if members := self._members():
                leaving = [member for member in members if peer_url in member.peer_urls]
                if not leaving:
                    return None
                rest = [m for m in members if m not in leaving and not m.is_learner]
                urls = list(self.serving(url for member in rest for url in member.client_urls[:1]))
                why = "the other members would have no quorum"
                if len(urls) > len(rest) // 2:
                    try:
                        with self._client(urls) as client:
                            return client.members.remove(leaving[0].id)
                    except ClientError as error:
                        why = str(error)
            time.sleep(_POLL_S)
        raise InstallError(f"cannot remove the member at {peer_url}: {why}; see `petcd doctor`")

    def _wait_for_turn(self, client: _RootClient, report: Callable[[str], None]) -> Lease | None:
        """Return the lock, or None if the cluster grants no lease."""
        started_s = answered_s = time.monotonic()
        while time.monotonic() < started_s + _LOCK_TIMEOUT_S:
            try:
                return client.take_restart_lock()
            except FailedPrecondition:
                if answered_s == started_s:
                    report("waiting for the restart of another member")
                answered_s = time.monotonic()
            except ClientError as error:
                if _is_full(error) or time.monotonic() > answered_s + _RETRY_S:
                    return None
            time.sleep(_POLL_S)
        raise InstallError("petcd install is still running on another host; retry when it ends")

    def _await_spare_quorum(
        self, members: Sequence[Member], report: Callable[[str], None], *, has_lock: bool
    ) -> None:
        """Wait while another member lags, reconnects, or has restarted a moment ago."""
        timeout_s = _RETRY_S if has_lock else len(members) ** 2 * _TURN_S
        started_s = time.monotonic()
        shown = ""
        if not has_lock:
            report("the cluster grants no lock, so waiting for this host's time slot")
        while True:
            if not has_lock:
                self._wait_for_time_slot(members)
            survey = self._survey(_REQUEST_TIMEOUT_S)
            if not (obstacle := self._obstacle(survey)):
                return
            # After a few failed rollouts, the peers report a restart loop for a while.
            if any(map(survey.restart_loop, survey.voters)):
                timeout_s = max(timeout_s, LOOP_PAUSE_S_MAX + _RETRY_S)
            if time.monotonic() > started_s + timeout_s:
                raise self._refusal(obstacle)
            if obstacle != shown:
                report(f"waiting to restart {self.config.name}, because {obstacle}")
                shown = obstacle
            time.sleep(_POLL_S)

    def _wait_for_time_slot(self, members: Sequence[Member]) -> None:
        """A cluster that rejects writes grants no lease, but may need new settings to recover.

        The hosts then take turns by their clocks, which must agree within a few seconds.
        """
        ranked = sorted(members, key=lambda member: member.id)
        rank = next((n for n, member in enumerate(ranked) if self._is_own(member)), 0)
        time.sleep((rank * _TURN_S - time.time()) % (len(members) * _TURN_S))

    def _obstacle(self, survey: Survey) -> str:
        return restart_rule.obstacle(survey, next(filter(self._is_own, survey.members), None))

    def _refusal(self, obstacle: str) -> InstallError:
        return InstallError(
            f"a restart of {self.config.name} would cost the cluster its quorum, because "
            f"{obstacle}; repair that first (see `petcd doctor`), or accept the outage with "
            "`systemctl stop etcd`, and repeat this command"
        )

    def _survey(self, timeout_s: float) -> Survey:
        """Return doctor's survey, which has no members if the certificates are unusable."""

        async def survey() -> Survey:
            tls = ClientTls("h2", ca_file=self._ca, cert_file=self._pair, key_file=self._pair)
            source = ClientSource(
                endpoints=list(map(parse_endpoint, (self.own_url, *self.config.join.urls))),
                tls=tls,
                page_tls=tls.with_protocol("http/1.1"),
                timeouts=Timeouts(dial_s=timeout_s, request_s=max(timeout_s, 2.0)),
            )
            async with aclosing(source):
                return await survey_health(source)

        try:
            return asyncio.run(survey())
        except (*_ERRORS, TlsError):
            return Survey([], is_listed=False)

    def _is_own(self, member: Member | Surveyed) -> bool:
        urls = {self.own_url, *self.config.initial_advertise_peer_urls}
        return not urls.isdisjoint((*member.client_urls, *member.peer_urls))

    def _members(self, wait_s: float = 0) -> list[Member]:
        until_s = time.monotonic() + wait_s
        while not (found := self.serving()) and time.monotonic() < until_s:
            time.sleep(_POLL_S)
        return next(iter(found.values()), [])

    def _members_at(self, url: str) -> list[Member]:
        if accepts_connections(url):
            with suppress(*_ERRORS), self._client([url]) as client:
                return list(client.members.list())
        return []

    def _client(self, urls: Sequence[str]) -> _RootClient:
        tls = Tls(ca=self._ca, cert=self._pair, key=self._pair)
        return _RootClient(urls, tls=tls, timeout=_REQUEST_TIMEOUT_S)

    @property
    def _ca(self) -> str:
        return os.path.join(self.directory, "ca.pem")

    @property
    def _pair(self) -> str:
        return os.path.join(self.directory, ROOT_CERTIFICATE)


def accepts_connections(url: str) -> bool:
    """Whether a process listens at `url`."""
    parts = urlsplit(url)
    with suppress(OSError):
        socket.create_connection((parts.hostname, parts.port or 0), _REQUEST_TIMEOUT_S).close()
        return True
    return False


def _broken_links_in(survey: Survey) -> set[tuple[str, str]]:
    pairs = [(a.peer_urls[0], b.peer_urls[0]) for a, b in survey.broken_links]
    return {(min(pair), max(pair)) for pair in pairs}


def _is_full(error: Exception) -> bool:
    return isinstance(error, ResourceExhausted) and failure_in(error.message) is Failure.NO_SPACE
