"""Members ask each other for reports, and keep the latest ones."""

import pytest

from petcd.wire.member_report import REPORT_PATH, MemberReport, ReportRequest, Section
from tests.support.members.in_memory_cluster import Cluster


@pytest.fixture
def trio():
    cluster = Cluster("abc", "/data")
    cluster.run_until(lambda: all(node.published for node in cluster.nodes.values()))
    cluster.run(1)
    return cluster


def start(trio, operation):
    outcomes = []
    trio["a"].engine.tasks.serve(operation, list.append, outcomes)
    return outcomes


def survey(trio, sections):
    outcomes = start(trio, trio["a"].engine.context.peer_table.refresh(sections))
    trio.run_until(lambda: outcomes)
    return outcomes[0]


def test_a_report_has_only_the_requested_sections(trio):
    report = survey(trio, Section.STATUS | Section.POSITION).reports[trio["b"].id]
    assert report.status.header.member_id == trio["b"].id
    assert report.position.index == trio["b"].member.log.last
    assert report.leadership is None and not report.revisions


@pytest.mark.parametrize(
    "respond_as",
    [
        lambda other_id: (404, b"404 page not found\n"),
        lambda other_id: (200, b"\xff"),
        lambda other_id: (200, MemberReport(member_id=other_id).encode()),
    ],
)
def test_a_survey_never_has_an_earlier_report_or_that_of_another_member(trio, respond_as):
    b, c = trio["b"], trio["c"]
    earlier = survey(trio, Section.STATUS).reports[b.id]
    b.port.answer = lambda target, body, respond: respond(*respond_as(c.id))
    later = survey(trio, Section.STATUS)
    assert (list(later.reports), later.silent) == ([c.id], (b.id,))
    assert trio["a"].engine.context.peer_table.latest(b.id, Section.STATUS).report is earlier


def test_a_late_response_does_not_replace_a_newer_report(trio):
    b, table, held = trio["b"], trio["a"].engine.context.peer_table, []
    answer, b.port.answer = b.port.answer, lambda target, body, respond: held.append(respond)
    late = start(trio, table.ask(b.id, ReportRequest(sections=Section.STATUS), 5))
    trio.run(0.1)
    b.port.answer = answer
    newer = survey(trio, Section.STATUS).reports[b.id]
    for respond in held:
        respond(200, MemberReport(member_id=b.id).encode())
    trio.run_until(lambda: late)
    assert late[0] is not None and table.latest(b.id, Section.STATUS).report is newer


def test_the_empty_request_of_release_0_7_gets_the_history(trio):
    responses = []
    trio["b"].engine.peer_requests.handle(
        "/petcd/history", b"", lambda *both: responses.append(both)
    )
    ((status, body),) = responses
    assert (status, REPORT_PATH) == (200, "/petcd/history")
    assert MemberReport.decode(body) == trio["b"].engine.retention.report()
    assert MemberReport.decode(body).configured_quota_bytes > 0
