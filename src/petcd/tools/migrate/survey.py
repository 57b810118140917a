"""The facts that the migration checks need, taken from the survey of `petcd doctor`."""

from contextlib import suppress
from dataclasses import dataclass

from petcd.client.errors import ClientError, Unavailable
from petcd.client.failures import Failure, failure_in
from petcd.core.cluster.versions import major_minor
from petcd.doctor.client_source import ClientSource, Contact
from petcd.doctor.examination import compare_hashes, observe
from petcd.doctor.pages import Metrics, arguments_of
from petcd.doctor.survey import NotCheckable
from petcd.wire.cluster import Member
from petcd.wire.maintenance import StatusResponse


@dataclass(slots=True)
class SurveyedMember:
    """A member that responded at `url`. A field is None if the member did not reveal it."""

    member: Member
    url: str
    status: StatusResponse
    is_petcd: bool = False
    arguments: list[str] | None = None
    keys: float | None = None
    hash: int | None = None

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

    `unreachable` pairs each member that did not respond with the error.
    """

    members: list[SurveyedMember]
    unreachable: list[tuple[Member, str]]
    has_auth: bool | None = None
    has_v2_keys: bool | None = None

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
    return failure_in(error.message) in (Failure.NO_USER, Failure.PERMISSION_DENIED)


async def survey_cluster(source: ClientSource) -> Survey:
    """Query every member. Raises ClientError if the cluster is unavailable or denies access."""
    found = await source.survey()
    if not found.is_listed:
        reasons = (f"{each.name}: {each.error or 'no member list'}" for each in found.members)
        raise Unavailable("; ".join(reasons))
    survey = Survey([], [], await source.has_auth())
    with suppress(NotCheckable):
        found.hashes = await compare_hashes(source, found.voters)
    for each in sorted(found.members, key=lambda each: each.name):
        contact = source.contact_of(each.member.ID)
        if contact is None or each.facts is None or each.status is None:
            reason = each.error if each.member.name else "it was added but has never started"
            survey.unreachable.append((each.member, reason))
        elif contact.status_error is None:
            is_petcd = bool(each.facts.petcd_version)
            member = SurveyedMember(each.member, contact.endpoint.text, each.status, is_petcd)
            if isinstance(found.hashes, dict) and each in found.hashes:
                member.hash = found.hashes[each].hash
            await _read_pages(source, contact, member, survey)
            survey.members.append(member)
        elif needs_login(contact.status_error):
            raise contact.status_error
        else:
            survey.unreachable.append((each.member, str(contact.status_error)))
    if not survey.unreachable:
        await observe(source.probe, found)
    if not (survey.unreachable or found.is_quorum_confirmed):
        raise Unavailable("a linearizable read failed")
    return survey


async def _read_pages(
    source: ClientSource, contact: Contact, member: SurveyedMember, survey: Survey
) -> None:
    member.arguments = arguments_of(await source.page(contact, "/debug/vars"))
    metrics = Metrics((await source.page(contact, "/metrics")).text)
    member.keys = metrics.value("etcd_debugging_mvcc_keys_total")
    if not member.is_petcd and survey.has_v2_keys is None:
        listing = (await source.page(contact, "/v2/keys/")).text  # truncated if it is very long
        if listing.startswith('{"action":"get"'):
            survey.has_v2_keys = '"nodes":[' in listing
