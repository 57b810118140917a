"""Surveys a petcd or etcd cluster through its client URLs. All requests are read-only.

The source connects to the given endpoints, and to the advertised client URLs as soon as any
endpoint returns the member list. All members are queried concurrently, so frozen members cost one
dial timeout in total. A busy host, even this one, also causes timeouts, so a URL is tried twice if
all URLs have timed out, or if a peer reaches the member. The source bypasses the client's
`Channel`, whose retries and failover would hide the failures that the checks look for.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.connection import Connection
from petcd.client.aio.io import Io
from petcd.client.dialing import DialError, DialTimeout
from petcd.client.endpoint import Endpoint, parse_endpoint
from petcd.client.failures import Failure, failure_in
from petcd.client.methods import Metadata
from petcd.client.tls import ClientTls
from petcd.doctor import pages
from petcd.doctor.checks import QUOTA_WARNING_SHARE
from petcd.doctor.survey import KeyHash, NotCheckable, Probe, Survey, Surveyed, stored_members
from petcd.wire import rpcs
from petcd.wire.auth import (
    AuthenticateRequest,
    AuthenticateResponse,
    AuthStatusRequest,
    AuthStatusResponse,
)
from petcd.wire.cluster import Member, MemberListRequest, MemberListResponse
from petcd.wire.codec import DecodeError, Message
from petcd.wire.doctor import ConnectedPeers, MemberFacts
from petcd.wire.kv import RangeRequest, RangeResponse
from petcd.wire.maintenance import HashKVRequest, HashKVResponse, StatusRequest, StatusResponse
from petcd.wire.usage import UsageRequest, UsageResponse

_DENIALS = (*e.STALE_TOKEN, e.PERMISSION_DENIED)
_TRANSIENT = (e.Unavailable, e.DeadlineExceeded, e.Cancelled)
_TOKEN_RETRY_S = 0.05


class Timeouts(NamedTuple):
    """How long a member may take to accept a connection, to respond, and to hash its keys."""

    dial_s: float
    request_s: float
    hash_s: float = 60.0


@dataclass(slots=True, eq=False)
class Contact:
    """One URL. If no member responds there, `facts` is None and `error` says why."""

    endpoint: Endpoint
    connection: Connection | None = None
    facts: MemberFacts | None = None
    error: str = ""
    page_error: str = ""
    status_error: e.ClientError | None = None
    are_facts_late: bool = False
    is_silent: bool = False

    @property
    def has_timed_out(self) -> bool:
        return self.facts is None and self.is_silent

    @property
    def member_id(self) -> int:
        seen = self.surveyed(Member())
        return _id_of(seen.status) or seen.state.member_id

    @property
    def url(self) -> str:
        text = self.endpoint.text
        is_bare = "://" not in text and self.endpoint.network != "unix"
        return f"{'https' if self.endpoint.tls else 'http'}://{text}" if is_bare else text

    def surveyed(self, member: Member) -> Surveyed:
        """Return `member` as it has responded here."""
        error = self.page_error if self.page_error.startswith("HTTP 4") else ""
        error = "; ".join(filter(None, (self.error, "" if self.facts else error)))
        return Surveyed(member, self.facts, error, self.url, is_silent=self.is_silent)

    def is_starting_as(self, member: Member) -> bool:
        """Whether a waiting process has the name or a URL of `member`, whatever its data says."""
        seen = self.surveyed(member)
        has_url = any(parse_endpoint(u).address == self.endpoint.address for u in member.clientURLs)
        has_name = bool(member.name) and seen.settings.get("name") == member.name
        has_peer_url = seen.settings.get("initial-advertise-peer-urls") in member.peerURLs
        return seen.is_waiting and (has_url or has_name or has_peer_url)


def _id_of(status: StatusResponse | None) -> int:
    return status.header.member_id if status and status.header else 0


def _unlisted(contact: Contact) -> Surveyed:
    each = contact.surveyed(Member(ID=contact.member_id))
    each.member.name = each.settings.get("name") or contact.endpoint.text
    return each


class ClientSource:
    """A `survey.Source` for one examination. Call `aclose` afterwards.

    `tls` is for gRPC, and `page_tls` for HTTP/1.1. `metadata` is sent with every call, and may hold
    a token. With `login`, which is a user name and a password, the source gets a token itself.
    With `reports_outage`, a cluster without a leader, where no login can succeed, is surveyed from
    its open pages. Do not set it for a caller who may have no access to those pages.
    """

    def __init__(
        self,
        *,
        endpoints: Sequence[Endpoint],
        tls: ClientTls | None,
        page_tls: ClientTls | None,
        timeouts: Timeouts,
        metadata: Metadata = (),
        login: tuple[str, str] | None = None,
        reports_outage: bool = False,
    ) -> None:
        self._reports_outage = reports_outage
        self._endpoints = endpoints
        self._io = Io(tls=tls)
        self._page_tls = page_tls
        self._timeouts = timeouts
        self._metadata = metadata
        self._login = login
        self._token_new_until_s = float("-inf")
        self._logging_in = asyncio.Lock()
        self._contacts: dict[str, Contact] = {}  # by address
        self._visits: list[asyncio.Task[None]] = []
        self._members: list[Member] = []
        self._rejection: e.ClientError | None = None

    async def aclose(self) -> None:
        """Cancel all requests, and close the connections."""
        for visit in self._visits:
            visit.cancel()
        connections = [each.connection for each in self._contacts.values() if each.connection]
        await asyncio.gather(*(connection.end() for connection in connections))

    async def survey(self) -> Survey:
        """Return the members with their facts.

        Raises ClientError if the cluster rejects the credentials, or requires a login.
        """
        await self._visit_all()
        clusters = self._endpoints_by_cluster()
        if members := self._members or self._stored_members():
            listed = await asyncio.gather(*map(self._investigated, members))
            survey = Survey(listed + self._applicants(listed, clusters), clusters=clusters)
            survey.strays = [_unlisted(each) for each in self._strays(members)]
        else:
            found = [_unlisted(each) for each in self._contacts.values()]
            survey = Survey(found, is_listed=False, clusters=clusters)
        if self._rejection and not (
            self._members or (self._reports_outage and survey.is_leaderless)
        ):
            raise self._rejection
        survey.usage = await self._usage(survey.leader)
        return survey

    async def _visit_all(self) -> None:
        for endpoint in self._endpoints:
            self._add(endpoint)
        for visit in self._visits:  # A visit may append further visits.
            await visit
            if visit is self._visits[-1] and not self._members:  # A stored list may be outdated.
                if all(each.has_timed_out for each in self._contacts.values()):
                    await asyncio.gather(*map(self._visit, list(self._contacts.values())))
                self._add_members(stored_members(each.facts for each in self._contacts.values()))

    def _endpoints_by_cluster(self) -> dict[int, list[str]]:
        clusters: dict[int, list[str]] = {}
        for contact in self._contacts.values():
            facts = contact.facts
            if facts and facts.status and (header := facts.status.header) and header.cluster_id:
                clusters.setdefault(header.cluster_id, []).append(contact.endpoint.text)
        return clusters

    async def _usage(self, member: Surveyed | None) -> str:
        """Return what fills a nearly full quota, if the user may read all keys."""
        status = member.status if member else None
        if status is None or not 0 < status.dbSizeQuota * QUOTA_WARNING_SHARE < status.dbSizeInUse:
            return ""
        try:
            contact, request = self.contact_of(_id_of(status)), UsageRequest(limit=1)
            found = await self._call(contact, rpcs.USAGE["Usage"].path, request, UsageResponse)
        except e.ClientError:
            return ""
        if found.is_restricted or not (found.total and found.prefixes):
            return ""
        live, old = found.total.live_bytes, found.total.history_bytes
        part = "old revisions that are not compacted" if old > live else "current keys"
        name = found.prefixes[0].name.decode(errors="replace")
        return f"most of the data is {part}" + (name and f", and the largest prefix is {name!r}")

    def _stored_members(self) -> list[Member]:
        """Return the member list from the members' facts, unless it hides where a member is."""
        members = stored_members(each.facts for each in self._contacts.values())
        is_hidden = any(m.name and not m.clientURLs and not self.contact_of(m.ID) for m in members)
        return [] if is_hidden else members

    def _applicants(self, listed: list[Surveyed], clusters: dict[int, list[str]]) -> list[Surveyed]:
        """Return the waiting processes that are not members. Add foreign ones to `clusters`."""
        found = []
        for contact in self._contacts.values():
            each = _unlisted(contact)
            if each.is_waiting and not any(
                contact.member_id == m.id or contact.is_starting_as(m.member) for m in listed
            ):
                if clusters and each.state.cluster_id not in (0, *clusters):
                    clusters[each.state.cluster_id] = [contact.endpoint.text]
                else:
                    each.member.isLearner = True
                    found.append(each)
        return found

    async def _investigated(self, member: Member) -> Surveyed:
        """Return a member. If it has not responded, add what its peers and the resolver know."""
        if (each := self._surveyed(member)).facts is not None:
            return each
        relayed = await self._relay(member)
        contacts = [self._contacts.get(parse_endpoint(url).address) for url in member.clientURLs]
        if relayed:
            late = [one for one in contacts if one and one.has_timed_out]
            await asyncio.gather(*map(self._visit, late))
            each = self._surveyed(member)
        if each.facts is None:
            each.relayed = relayed
            for contact in filter(None, contacts):
                each.resolved |= await pages.resolve(contact.endpoint, self._timeouts.dial_s)
        return each

    def _surveyed(self, member: Member) -> Surveyed:
        each = self._as_unreachable(member)
        starting = (one for one in self._contacts.values() if one.is_starting_as(member))
        if (contact := self.contact_of(member.ID) or next(starting, None)) is None:
            return each
        found = contact.surveyed(member)
        member.name = member.name or found.settings.get("name") or contact.url
        tried = [self._contacts.get(parse_endpoint(url).address) for url in member.clientURLs]
        if tried and all(one and one.member_id != member.ID for one in tried):
            found.url_error = "" if found.is_waiting else each.error
        return found

    def _as_unreachable(self, member: Member) -> Surveyed:
        """Return a member without facts, and with the error of each of its URLs."""
        each, reasons = Surveyed(member), []
        for url in member.clientURLs or self._silent_urls_on_host_of(member):
            reason = "not tried, because only some of the URLs use TLS; add it to --endpoints"
            if contact := self._contacts.get(parse_endpoint(url).address):
                reason = contact.surveyed(member).error or "another member responds there"
                each.is_silent |= contact.is_silent
            each.is_unasked |= contact is None or not contact.error
            reasons.append(f"{url}: {reason}")
        each.error = "; ".join(reasons) or "it has no client URL"
        return each

    def _silent_urls_on_host_of(self, member: Member) -> list[str]:
        """Return the endpoints that may belong to a member that has published no client URL."""
        hosts = {parse_endpoint(url).address.rpartition(":")[0] for url in member.peerURLs}
        strays = self._strays(self._members)
        return [one.url for one in strays if one.endpoint.address.rpartition(":")[0] in hosts]

    def _strays(self, members: Sequence[Member]) -> list[Contact]:
        """Return the contacts that neither respond nor are a member's client URL."""
        taken = {parse_endpoint(url).address for each in members for url in each.clientURLs}
        return [one for at, one in self._contacts.items() if one.facts is None and at not in taken]

    def contact_of(self, member_id: int) -> Contact | None:
        """Return where a member responds. Advertised URLs precede possible load balancers."""
        contacts = reversed(self._contacts.values())
        return next((one for one in contacts if one.member_id == member_id), None)

    def _add(self, endpoint: Endpoint) -> None:
        if endpoint.address not in self._contacts:
            contact = self._contacts[endpoint.address] = Contact(endpoint)
            self._visits.append(asyncio.create_task(self._visit(contact)))

    async def _connect(self, contact: Contact) -> None:
        dial_s, contact.error, contact.is_silent = self._timeouts.dial_s, "", False
        try:
            until = self._io.now() + dial_s
            contact.connection = await self._io.connect([contact.endpoint], until, lambda: True)
        except DialTimeout:
            contact.error, contact.is_silent = f"no response within {dial_s:g}s", True
        except DialError as error:
            contact.error = str(error).rpartition(": connect: ")[2]

    async def _state(
        self, contact: Contact, timeout_s: float, more: str = ""
    ) -> MemberFacts | None:
        target = pages.state_target(each.address for each in self._endpoints) + more
        page = await pages.fetch(contact.endpoint, self._page_tls, target, timeout_s, self._token)
        if not more:
            contact.are_facts_late, contact.page_error = page.has_timed_out, page.error
        return pages.facts_in_state(page.text)

    @property
    def _token(self) -> bytes:
        return next((v for name, v in self._metadata if name in (b"token", b"authorization")), b"")

    async def _relay(self, member: Member) -> MemberFacts | None:
        """Return the facts of a member that does not respond here, through a connected peer."""
        for contact in list(self._contacts.values()):
            if contact.facts and member.ID in (contact.facts.connected or ConnectedPeers()).IDs:
                facts = await self._state(contact, self._timeouts.request_s, f"&of={member.ID:x}")
                if facts and facts.state and facts.state.member_id == member.ID:
                    return facts
        return None

    async def _visit(self, contact: Contact) -> None:
        async with asyncio.TaskGroup() as tasks:
            connecting = tasks.create_task(self._connect(contact))
            facts = contact.facts = await self._state(contact, self._timeouts.dial_s)
            if facts and facts.state and facts.status is None:
                connecting.cancel()  # A member accepts gRPC connections only when it is ready.
                contact.error, contact.is_silent = f"it is not ready ({facts.state.phase})", False
        if contact.connection is None:
            return
        try:
            await self._log_in(contact)
            if not self._members:
                await self._list_members(contact)
        except e.ClientError as error:
            if not isinstance(error, _TRANSIENT) and error.message != e.NOT_SUPPORTED_FOR_LEARNER:
                self._rejection = self._rejection or error
        await self._read_facts(contact)

    async def _log_in(self, contact: Contact) -> None:
        """Get a token from this member, unless another member has already issued one."""
        async with self._logging_in:
            if self._login is None:
                return
            if self._rejection is not None:
                raise self._rejection
            request = AuthenticateRequest(name=self._login[0], password=self._login[1])
            try:
                response = await self._call(
                    contact, methods.AUTHENTICATE, request, AuthenticateResponse, needs_leader=True
                )
                self._metadata = (*self._metadata, (b"token", response.token.encode()))
                self._token_new_until_s = self._io.now() + self._timeouts.request_s
            except e.ClientError as error:
                if error.message != e.AUTH_NOT_ENABLED:
                    raise
            self._login = None

    async def _list_members(self, contact: Contact) -> None:
        request = MemberListRequest()
        listed = await self._call(contact, methods.MEMBER_LIST, request, MemberListResponse)
        self._members = self._members or listed.members
        self._add_members(self._members)

    def _add_members(self, members: Sequence[Member]) -> None:
        # The token must not be sent in plaintext if the user has asked for TLS.
        schemes = {endpoint.tls for endpoint in self._endpoints}
        for url in (url for member in members for url in member.clientURLs):
            if (endpoint := parse_endpoint(url)).tls in schemes:
                self._add(endpoint)

    async def _read_facts(self, contact: Contact) -> None:
        status = await self._status(contact)
        if self._token or not contact.facts:  # A login reveals more.
            contact.facts = await self._state(contact, self._timeouts.request_s) or contact.facts
        # Behind a proxy or a load balancer, the page may be another member's.
        if contact.facts and (status is None or _id_of(status) == contact.member_id):
            return
        await self._read_etcd_pages(contact, status)

    async def _read_etcd_pages(self, contact: Contact, status: StatusResponse | None) -> None:
        version, text = await asyncio.gather(
            self.page(contact, "/version"), self.page(contact, "/metrics")
        )
        metrics = pages.Metrics(text.text)
        derived = pages.status_of(metrics)
        if (status := status or derived) is None:
            return
        if derived is not None and _id_of(derived) != _id_of(status):  # behind a load balancer
            version, metrics = pages.Page(), pages.Metrics("")
        is_etcd = not pages.versions_of(version.text).petcd_version
        variables = await self.page(contact, "/debug/vars") if is_etcd else pages.Page()
        contact.facts, contact.error = pages.facts_of(version, metrics, variables), ""
        contact.facts.status = status
        status.dbSizeQuota = status.dbSizeQuota or metrics.integer(
            "etcd_server_quota_backend_bytes"
        )

    async def page(self, contact: Contact, path: str) -> pages.Page:
        """Fetch an HTTP page from a member. The page is empty on failure."""
        return await pages.fetch(contact.endpoint, self._page_tls, path, self._timeouts.request_s)

    async def _status(self, contact: Contact) -> StatusResponse | None:
        try:
            return await self._call(contact, methods.STATUS, StatusRequest(), StatusResponse)
        except e.ClientError as error:
            contact.error, contact.status_error = error.message, error
            return None

    async def _call[Response: Message](
        self,
        contact: Contact | None,
        path: bytes,
        request: Message,
        response: type[Response],
        *,
        needs_leader: bool = False,
        timeout_s: float | None = None,
    ) -> Response:
        """Send one request. Raises ClientError.

        Only the rejection of a new token is retried, because an etcd member rejects a token until
        it has applied the login.
        """
        metadata = (*self._metadata, *(methods.REQUIRE_LEADER if needs_leader else ()))
        timeout_s = timeout_s or self._timeouts.request_s
        while contact is not None and contact.connection is not None and contact.connection.usable:
            try:
                body = await contact.connection.unary(path, request.encode(), timeout_s, metadata)
                return response.decode(body)
            except DecodeError as error:
                raise e.Internal(f"malformed response: {error}") from None
            except e.ClientError as error:
                is_new = self._io.now() < self._token_new_until_s
                if not is_new or failure_in(error.message) is not Failure.INVALID_TOKEN:
                    raise
            await asyncio.sleep(_TOKEN_RETRY_S)
        raise e.Unavailable("the connection was closed")

    def _follower(self) -> Contact | None:
        """Return the voter with the highest term among the voters that know a leader."""
        terms = {
            each: status.raftTerm
            for each in self._contacts.values()
            if each.facts and (status := each.facts.status)
            if status.leader and not status.isLearner
        }
        return max(terms, key=terms.__getitem__, default=None)

    async def status(self, member: Surveyed) -> StatusResponse | None:
        """Return the current status of a member that has responded, or None on failure."""
        contact, before = self.contact_of(member.id), member.status
        if contact is None or before is None:
            return None
        if member.state.phase and contact.status_error:
            facts = await self._state(contact, self._timeouts.request_s)
            status = facts.status if facts else None
        elif before.raftTerm:
            status = await self._status(contact)
        else:
            status = pages.status_of(pages.Metrics((await self.page(contact, "/metrics")).text))
        if status is not None:
            status.dbSizeQuota = before.dbSizeQuota
        return status

    async def probe(self, member: Surveyed) -> Probe | None:
        """Return the result of `/readyz`, or of a read where that page does not exist."""
        if (contact := self.contact_of(member.id)) is None:
            return None
        timeout_s = max(self._timeouts.request_s, member.probe_timeout_s)
        page = await pages.fetch(contact.endpoint, self._page_tls, pages.READYZ, timeout_s)
        if page.has_timed_out:
            return pages.timed_out(timeout_s)
        if probe := pages.probe_in(page.text):
            if contact.are_facts_late and not probe.failure:
                failure = "its large responses time out, although small responses arrive"
                return Probe(probe.has_read, failure)
            return probe
        try:
            read = RangeRequest(key=b"health", count_only=True)
            await self._call(contact, methods.RANGE, read, RangeResponse, timeout_s=timeout_s)
        except e.ClientError as error:
            if error.message == e.NOT_SUPPORTED_FOR_LEARNER:
                return None
            if error.message not in _DENIALS:  # A member checks the permission after the read.
                return Probe(False, f"a linearizable read failed: {error.message}")
        return Probe(True)

    async def has_auth(self) -> bool | None:
        """Return whether authentication is enabled, or None on failure."""
        try:
            response = await self._call(
                self._follower(), methods.AUTH_STATUS, AuthStatusRequest(), AuthStatusResponse
            )
        except e.ClientError as error:
            return True if error.message in _DENIALS else None
        return response.enabled

    async def hash(self, member: Surveyed, revision: int) -> KeyHash | None:
        """Return a member's hash, or None if the member lacks `revision`. Raises NotCheckable."""
        try:
            found = await self._call(
                self.contact_of(member.id),
                methods.HASH_KV,
                HashKVRequest(revision=revision),
                HashKVResponse,
                timeout_s=self._timeouts.hash_s,
            )
        except e.OutOfRange:
            return None
        except e.ClientError as error:
            is_denied = failure_in(error.message) is Failure.PERMISSION_DENIED
            raise NotCheckable("needs_root" if is_denied else "failed") from None
        current = 0 if found.header is None else found.header.revision
        return KeyHash(revision or current, found.compact_revision, found.hash)
