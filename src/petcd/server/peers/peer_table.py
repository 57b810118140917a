"""What this member knows about its peers' conditions, and the only code that asks for it.

The table sends a request only when a caller wants one. A cached report (`latest`) is a hint,
because the peer may have restarted since. A step that cannot be undone takes a `Survey`, whose
requests were all sent after the question arose.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from petcd.api.tasks import Tasks
from petcd.core.cluster import Membership
from petcd.server.peers.network import PeerCalls, call_peer
from petcd.wire.codec import DecodeError
from petcd.wire.member_report import REPORT_PATH, MemberReport, ReportRequest, Section

SURVEY_TIMEOUTS: Final = 2  # how many election timeouts a peer has for its response


class Heard(NamedTuple):
    """A peer's report, and the loop times of its request and its response."""

    report: MemberReport
    asked_s: float
    received_s: float


class Survey(NamedTuple):
    """The result of `PeerTable.refresh`.

    Attributes:
        reports: The responses, by member ID.
        silent: The petcd members that were asked, and have not returned a report.
    """

    reports: Mapping[int, MemberReport]
    silent: tuple[int, ...]


class PeerTable:
    """Asks the other members for their reports. All methods run on the loop thread."""

    def __init__(
        self, membership: Membership, calls: PeerCalls, tasks: Tasks, election_timeout_s: float
    ) -> None:
        self._membership = membership
        self._calls = calls
        self._tasks = tasks
        self._timeout_s = SURVEY_TIMEOUTS * election_timeout_s
        self._heard: dict[tuple[int, int], Heard] = {}  # by member ID and requested sections

    def petcd_ids(self) -> list[int]:
        """Return the other members that have published that they run petcd."""
        membership = self._membership
        others = [each.id for each in membership.members() if each.id != membership.local_id]
        return [peer_id for peer_id in others if membership.kind_of(peer_id)]

    def latest(self, member_id: int, sections: Section) -> Heard | None:
        """Return a peer's response to the newest request for `sections` that it has answered."""
        return self._heard.get((member_id, sections))

    async def refresh(self, sections: Section, timeout_s: float | None = None) -> Survey:
        """Ask all petcd members now, and return once each has responded or timed out."""
        request = ReportRequest(sections=sections)
        asked = {
            peer_id: self._tasks.spawn(self.ask(peer_id, request, timeout_s or self._timeout_s))
            for peer_id in self.petcd_ids()
        }
        reports = {}
        for peer_id, response in asked.items():
            if (report := await response) is not None:
                reports[peer_id] = report
        return Survey(reports, tuple(peer_id for peer_id in asked if peer_id not in reports))

    async def ask(
        self, member_id: int, request: ReportRequest, timeout_s: float
    ) -> MemberReport | None:
        """Return one peer's report, or None if that peer sends no valid report in time."""
        asked_s, key = self._tasks.now_s(), (member_id, request.sections)
        response = await call_peer(self._calls, member_id, REPORT_PATH, request.encode(), timeout_s)
        report = report_in(*response)
        # The ID exposes a peer URL that leads to another member.
        if report is None or report.member_id != member_id:
            return None
        if key not in self._heard or self._heard[key].asked_s <= asked_s:
            self._heard[key] = Heard(report, asked_s, self._tasks.now_s())
        self._heard = {k: v for k, v in self._heard.items() if self._membership.get(k[0])}
        return report


def report_in(status: int, body: bytes) -> MemberReport | None:
    """Return the report in an HTTP response, or None."""
    try:
        return MemberReport.decode(body) if status == 200 else None
    except DecodeError:
        return None
