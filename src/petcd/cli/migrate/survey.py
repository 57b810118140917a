"""Collects facts about a running cluster through its client URLs. All requests are read-only.

Besides the gRPC API, the survey reads these HTTP paths: `/version` identifies petcd members,
`/debug/vars` has etcd's command line, `/metrics` has the quota and the number of keys, and
`/v2/keys/` lists the v2 keys.
"""

import json
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from petcd.cli.ctl.member import member_list
from petcd.cli.ctl.server_metrics import MetricFault, fetch, metric
from petcd.cli.ctl.session import Session
from petcd.client import methods
from petcd.client.errors import ClientError
from petcd.core.cluster.versions import major_minor
from petcd.wire.auth import AuthStatusRequest, AuthStatusResponse
from petcd.wire.cluster import Member
from petcd.wire.codec import Message
from petcd.wire.maintenance import HashKVRequest, HashKVResponse, StatusRequest, StatusResponse

_Response = TypeVar("_Response", bound=Message)
_LOGIN_ERRORS = ("user name is empty", "permission denied")


@dataclass(slots=True)
class SurveyedMember:
    """A member that responded at `url`. A field is None if the member did not reveal it."""

    member: Member
    url: str
    status: StatusResponse
    is_petcd: bool = False
    arguments: list[str] | None = None
    quota_bytes: int | None = None
    keys: int | None = None
    hashkv: HashKVResponse | None = None

    @property
    def name(self) -> str:
        return self.member.name

    @property
    def series(self) -> tuple[int, int]:
        """The major and minor version, or (0, 0) if the version is malformed."""
        return major_minor(self.status.version) or (0, 0)


@dataclass(slots=True)
class Survey:
    """The facts about a cluster. A field is None if the cluster did not reveal it.

    `unreachable` pairs each member that did not respond with the error. `v2_names` is the number of
    keys and directories in the root directory of the v2 API.
    """

    members: list[SurveyedMember]
    unreachable: list[tuple[Member, str]]
    has_auth: bool | None = None
    v2_names: int | None = None

    @property
    def etcd_members(self) -> list[SurveyedMember]:
        """The members that still have to be migrated."""
        return [each for each in self.members if not each.is_petcd]

    @property
    def voters(self) -> int:
        """The number of members that are not learners."""
        listed = [each.member for each in self.members] + [each for each, _ in self.unreachable]
        return sum(not member.isLearner for member in listed)


def needs_login(error: ClientError) -> bool:
    """Return whether a request failed because it was not sent as a user with the root role."""
    return any(text in str(error) for text in _LOGIN_ERRORS)


def survey_cluster(session: Session) -> Survey:
    """Query every member. Raises ClientError if the member list is unavailable."""
    listed = sorted(member_list(session).members, key=lambda member: member.name)
    statuses = _Statuses(session)
    survey = Survey([], [])
    for member in listed:
        found = statuses.find(member)
        if isinstance(found, str):
            survey.unreachable.append((member, found))
        else:
            _read_pages(session, found)
            survey.members.append(found)
    survey.has_auth = _has_auth(session)
    survey.v2_names = _count_v2_names(session, survey)
    _read_hashes(session, [each for each in survey.members if not each.member.isLearner])
    return survey


class _Statuses:
    """Sends at most one Status request to each URL."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._results: dict[str, StatusResponse | str] = {}

    def find(self, member: Member) -> SurveyedMember | str:
        """Return the member with its status, or the reason why it is unreachable.

        `--endpoints` is tried first, because the advertised URLs may be unreachable from here.
        """
        reason = "it was added but has never started"
        for url in (*self._session.endpoint_texts, *member.clientURLs):
            result = self._status(url)
            if isinstance(result, str):
                reason = f"{url}: {result}" if url in member.clientURLs else reason
            elif result.header is not None and result.header.member_id == member.ID:
                return SurveyedMember(member, url, result)
            elif url in member.clientURLs:
                reason = f"another member responds at {url}"
        return reason

    def _status(self, url: str) -> StatusResponse | str:
        if url not in self._results:
            try:
                self._results[url] = _call(
                    self._session, url, methods.STATUS, StatusRequest(), StatusResponse
                )
            except ClientError as error:
                if needs_login(error):
                    raise
                self._results[url] = str(error)
        return self._results[url]


def _call(
    session: Session, url: str, path: bytes, request: Message, response: type[_Response]
) -> _Response:
    with closing(session.open_channel([url])) as channel:
        return session.call(path, request, response, repeatable=True, channel=channel)


def _page(session: Session, url: str, path: str) -> str:
    """Return the body of an HTTP response, or "" if the request fails."""
    endpoint = session.parsed(url)
    try:
        return fetch(endpoint, session.tls_for([endpoint], "http/1.1"), path)
    except MetricFault:
        return ""


def _json_object(text: str) -> dict[str, Any]:
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


def _read_pages(session: Session, found: SurveyedMember) -> None:
    found.is_petcd = "petcd" in _json_object(_page(session, found.url, "/version"))
    words = _json_object(_page(session, found.url, "/debug/vars")).get("cmdline")
    if isinstance(words, list):
        found.arguments = [str(word) for word in words[1:]]
    metrics = _page(session, found.url, "/metrics")
    with suppress(MetricFault, ValueError, OverflowError):
        found.quota_bytes = int(metric(metrics, "etcd_server_quota_backend_bytes"))
    with suppress(MetricFault, ValueError, OverflowError):
        found.keys = int(metric(metrics, "etcd_debugging_mvcc_keys_total"))


def _has_auth(session: Session) -> bool | None:
    try:
        return session.call(
            methods.AUTH_STATUS, AuthStatusRequest(), AuthStatusResponse, repeatable=True
        ).enabled
    except ClientError as error:
        return True if needs_login(error) else None  # etcd 3.4 has no AuthStatus


def _count_v2_names(session: Session, survey: Survey) -> int | None:
    for each in survey.etcd_members:
        root = _json_object(_page(session, each.url, "/v2/keys/")).get("node")
        if isinstance(root, dict):
            names = root.get("nodes")
            return len(names) if isinstance(names, list) else 0
    return None


def _read_hashes(session: Session, members: list[SurveyedMember]) -> None:
    """Hash each member's history up to a revision that all of `members` have applied."""
    revisions = [each.status.header.revision for each in members if each.status.header]
    if len(revisions) < 2:
        return
    request = HashKVRequest(revision=min(revisions))
    for each in members:
        with suppress(ClientError):
            each.hashkv = _call(session, each.url, methods.HASH_KV, request, HashKVResponse)
