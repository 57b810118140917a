"""Reads other members' facts from `/petcd/state`, which needs neither a quorum nor a login.

A member without data serves only its client URLs, and a member with another history rejects the
requests that name this cluster. Both still serve this page.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from petcd.api.console.doctor import MEMBER_TIMEOUT_S
from petcd.api.tasks import callback_arguments
from petcd.doctor.examination import observe
from petcd.doctor.findings import SETUP, Options
from petcd.doctor.pages import READYZ, facts_in_state, probe_in, state_target, timed_out
from petcd.doctor.report import report_of
from petcd.doctor.survey import Probe, Survey, Surveyed, stored_members
from petcd.server.config.flag_values import is_secure
from petcd.server.config.settings import ServerConfig
from petcd.server.health.member_facts import OwnFacts, withhold_names
from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.connection import TlsFailed
from petcd.transport.http1.response import ExchangeFailed
from petcd.transport.tls.contexts import ClientTls, TlsError
from petcd.wire.cluster import Member
from petcd.wire.doctor import DoctorResponse, MemberFacts

CACHE_S = 1.0
"""Anonymous callers share one report, so that they cannot make the member flood its peers."""


class OpenPages:
    """Asks the other members until `close`. `get_own` serves one of this member's own pages."""

    def __init__(
        self,
        config: ServerConfig,
        own: OwnFacts,
        peer_tls: ClientTls,
        get_own: Callable[[str], Awaitable[str]],
    ) -> None:
        self.own, self._config, self._get_own = own, config, get_own
        tls = None
        if any(map(is_secure, (*config.join.urls, *config.advertise_client_urls))):
            with suppress(TlsError):
                tls = ClientTls(config.join.tls, lambda why: None, verify=config.join.verify)
        self._at_peers, self._at_clients = (
            HttpClient(MEMBER_TIMEOUT_S, one) for one in (peer_tls, tls)
        )
        self._report: asyncio.Task[DoctorResponse] | None = None
        self._expires_s = 0.0

    async def close(self) -> None:
        """Cancel the requests, and close the connections."""
        if self._report is not None:
            self._report.cancel()
        await self._at_peers.close()
        await self._at_clients.close()

    async def ask(self, member: Member) -> Surveyed:
        """Return `member` with the facts from its peer URL, or else from its client URL."""
        results = await asyncio.gather(
            *(_fetch(self._at_peers, url) for url in member.peerURLs[:1]),
            *(_fetch(self._at_clients, url) for url in member.clientURLs[:1]),
        )
        facts = next((each for each in results if isinstance(each, MemberFacts)), None)
        why = "" if facts else [*results, "its URL is unknown"][0]
        return Surveyed(member, facts, str(why), is_silent=isinstance(why, TimeoutError))

    async def probe(self, each: Surveyed) -> Probe | None:
        """Run a member's health check, at the first of its URLs that offers one."""
        with suppress(TimeoutError):
            async with asyncio.timeout(each.probe_timeout_s):
                if each.state.member_id == self.own.member_id != 0:
                    return probe_in(await self._get_own(READYZ))
                return await self._probe(each)
        return timed_out(each.probe_timeout_s)

    async def _probe(self, each: Surveyed) -> Probe | None:
        requests = [(self._at_peers, url, READYZ) for url in each.member.peerURLs]
        if each.facts and not each.facts.petcd_version:  # etcd responds after a linearizable read.
            requests += [(self._at_peers, u, "/downgrade/enabled") for u in each.member.peerURLs]
        requests += [(self._at_clients, url, READYZ) for url in each.member.clientURLs]
        for client, url, target in requests:
            with suppress(ExchangeFailed, OSError):
                body = (await client.fetch(url, "GET", target, timeout_s=60)).body
                if body in (b"true", b"false"):
                    return Probe(True)
                if probe := probe_in(body.decode(errors="replace")):
                    return probe
        return None

    async def public_report(self) -> DoctorResponse:
        """Return the incidents, with only what `/petcd/state` shows to an anonymous caller."""
        loop = asyncio.get_running_loop()
        if self._report is None or (self._report.done() and loop.time() >= self._expires_s):
            self._report = loop.create_task(self._examine())
        return await asyncio.shield(self._report)

    async def _examine(self) -> DoctorResponse:
        survey = await self._survey()
        await observe(self.probe, survey)
        self._expires_s = asyncio.get_running_loop().time() + CACHE_S
        if self.own.may_have_auth or any(facts.has_auth for _, facts in survey.responding):
            for number, each in enumerate(survey.members, 1):
                member_id, is_learner = each.member.ID, each.member.isLearner
                name = each.member.name and (f"{member_id:x}" if member_id else f"#{number}")
                each.member = Member(ID=member_id, name=name, isLearner=is_learner)
                withhold_names(each.facts or MemberFacts())
        survey.members.sort(key=lambda each: each.name)
        report = report_of(survey, Options(skipped=frozenset({"lag", "tls"})))
        report.findings = [each for each in report.findings if each.kind != SETUP]
        report.status = report.verdict
        return report

    async def _survey(self) -> Survey:
        await callback_arguments(self.own.refresh)
        config, facts = self._config, self.own.message()
        own = Surveyed(Member(name=config.name, clientURLs=[*config.advertise_client_urls]), facts)

        async def surveyed(member: Member) -> Surveyed:
            is_own = not set(member.peerURLs).isdisjoint(config.initial_advertise_peer_urls)
            is_own = is_own or own.state.member_id == member.ID
            return Surveyed(member, facts) if is_own else await self.ask(member)

        if not (members := stored_members([facts])):
            urls = [url for url in config.join.urls if url not in own.member.clientURLs]
            asked = await asyncio.gather(
                *(self.ask(Member(name=u.rpartition("@")[2], clientURLs=[u])) for u in urls)
            )
            members = stored_members(each.facts for each in asked)
            if not any(member.peerURLs for member in members):
                has_leader = any(each.has_leader for each in asked)
                return Survey([own, *asked], is_listed=False, is_quorum_confirmed=has_leader)
        listed = await asyncio.gather(*map(surveyed, members))
        own.member.isLearner = True
        return Survey(listed if any(each.facts is facts for each in listed) else [*listed, own])


async def _fetch(client: HttpClient, url: str) -> MemberFacts | TimeoutError | str:
    """Return the facts at `url`, or why there are none."""
    try:
        response = await client.fetch(url, "GET", state_target(), timeout_s=MEMBER_TIMEOUT_S)
    except ConnectionRefusedError:
        return "connection refused"
    except TlsFailed:
        return "tls: a certificate was rejected"
    except ExchangeFailed, OSError:
        return TimeoutError(f"no response within {MEMBER_TIMEOUT_S:g}s")
    if response.status not in (200, 404):  # etcd lacks the page.
        return f"HTTP status {response.status}"
    return facts_in_state(response.body.decode(errors="replace")) or MemberFacts()
