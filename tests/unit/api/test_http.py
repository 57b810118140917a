"""The checks under /livez and /readyz, as probes of an orchestrator see them."""

from types import SimpleNamespace

import pytest

from petcd.api.http import WAITING_BYTES_MAX, HttpEndpoints
from petcd.server.observability.member_state import MemberState
from petcd.transport.http import HttpRequest
from petcd.wire.routes import CLIENT, CONSOLE_API, EARLY, ROUTES


class Answers:
    """Records the response."""

    def send(self, status, headers, body):
        self.last = status, body


@pytest.fixture
def ask():
    """`ask(target, learner=False, corrupt=False)`: (status, body) of a GET."""

    def ask(target, learner=False, corrupt=False):
        member = SimpleNamespace(
            membership=SimpleNamespace(local=SimpleNamespace(is_learner=learner)),
            alarms=SimpleNamespace(corrupt=corrupt),
        )
        host = SimpleNamespace(member=member, read=lambda finish, context: finish(context, None))
        answers = Answers()
        request = HttpRequest("GET", target, [(b"host", b"x")], b"", "peer")
        endpoints = HttpEndpoints(state=MemberState(), metrics=lambda: b"")
        endpoints.host = host
        endpoints.serve_clients()
        endpoints.handle(request, answers)
        return answers.last

    return ask


def test_a_learner_is_not_ready_with_the_message_of_etcd(ask):
    failed = b"[-]non_learner failed: not supported for learner\n\n"
    assert ask("/readyz/non_learner", learner=True) == (503, failed)
    status, body = ask("/readyz", learner=True)
    assert status == 503 and failed.strip() in body
    assert ask("/livez", learner=True) == (200, b"ok\n")


def test_a_check_is_left_out_of_the_whole_but_not_of_itself(ask):
    assert ask("/readyz", corrupt=True)[0] == 503
    assert ask("/readyz?exclude=data_corruption", corrupt=True) == (200, b"ok\n")
    target = "/readyz/data_corruption?exclude=data_corruption"
    assert ask(target, corrupt=True)[0] == 503


@pytest.mark.parametrize("path", ["/livez/", "/readyz//non_learner", "/livez/non_learner"])
def test_only_the_exact_paths_are_checks(ask, path):
    assert ask(path)[0] == 404


def test_the_requests_that_wait_for_a_starting_member_are_bounded():
    endpoints = HttpEndpoints(state=MemberState(), metrics=lambda: b"")
    body, (left, rejected, waiting) = bytes(WAITING_BYTES_MAX // 2), (Answers() for _ in range(3))
    for answers in (left, rejected):
        endpoints.handle(HttpRequest("POST", "/v3/kv/put", [], body, "peer"), answers)
    assert rejected.last == (503, b"the member is not ready (loading)\n")
    left.on_close()
    endpoints.handle(HttpRequest("POST", "/v3/kv/put", [], body, "peer"), waiting)
    assert [respond for _, respond in endpoints.serve_clients()] == [waiting]


@pytest.mark.parametrize("row", [row for row in ROUTES if CLIENT in row.ports])
def test_a_starting_member_serves_only_the_early_routes(row):
    def console(request, respond, more):
        respond.send(200, [], b"")

    endpoints = HttpEndpoints(state=MemberState(), metrics=lambda: b"", console=console)
    answers, browser = Answers(), [(b"accept", b"text/html"), (b"user-agent", b"Mozilla/5.0")]
    method = row.methods[0].replace("*", "GET")
    endpoints.handle(HttpRequest(method, row.paths[0], browser, b"", "peer"), answers)
    if row is CONSOLE_API:
        assert answers.last == (503, b"the member is not ready (loading)\n")
    else:
        assert hasattr(answers, "last") == (row.startup is EARLY)
