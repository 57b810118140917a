"""Only a caller that keeps getting the same error becomes a condition."""

from types import SimpleNamespace

import pytest

from petcd.server.observability.conditions import CONDITIONS
from petcd.server.observability.log import Logger
from petcd.server.observability.rejected_callers import SERIES_MAX, RejectedCallers
from petcd.server.observability.slow_callers import report_slow_callers
from petcd.transport.grpc_status import CANCELLED, INVALID_ARGUMENT, PERMISSION_DENIED, UNAVAILABLE
from petcd.transport.rejections import Cause, Rejection
from petcd.transport.tls.handshake_errors import LEFT, TOO_SLOW, rejection_for
from tests.support.raft.peer_endpoints import Lines


class Port:
    def __init__(self) -> None:
        self.now_s, self.log = 0.0, Lines()
        self.callers = RejectedCallers(self.log, lambda: self.now_s)

    def fail(self, peer: str, code: int = PERMISSION_DENIED, text: str = "denied") -> None:
        method = SimpleNamespace(name="Put", path=b"/etcdserverpb.KV/Put")
        call = SimpleNamespace(peer=peer, identity=None, method=method)
        self.callers.request(call, code, text)

    @property
    def severities(self) -> list[str]:
        return [CONDITIONS[text].severity for text, _ in self.log.lines if text in CONDITIONS]


@pytest.mark.parametrize(
    ("step_s", "hosts", "code", "is_reported"),
    [
        (1, 1, PERMISSION_DENIED, True),
        (0.01, 1, PERMISSION_DENIED, False),  # a burst
        (5, 1, PERMISSION_DENIED, False),  # a health check
        (1, 50, PERMISSION_DENIED, False),  # many clients, each rarely
        (15, 1, INVALID_ARGUMENT, True),  # a throttled login
        (1, 1, CANCELLED, False),
        (1, 1, UNAVAILABLE, False),
    ],
)
def test_a_request_counts_if_one_host_keeps_failing(step_s, hosts, code, is_reported) -> None:
    port = Port()
    for number in range(100):
        port.now_s += step_s
        port.fail(f"10.0.0.{number % hosts}:{number}", code, f'"alice" must wait {number} ms')
    assert bool(port.severities) == is_reported and "alice" not in str(port.log.lines)


@pytest.mark.parametrize(
    ("why", "severities"),
    [
        (Rejection("revoked", Cause.DISTRUST), {"warning"}),
        (rejection_for("tlsv1 alert unknown ca"), {"warning"}),
        (rejection_for("peer did not return a certificate"), {"setup"}),
        (LEFT, set()),
        (TOO_SLOW, set()),
    ],
)
def test_only_a_rejected_certificate_is_an_incident(why, severities) -> None:
    port = Port()
    for port.now_s in range(20):
        port.callers.client_connection(why, "[::1]:7", 1)
    assert set(port.severities) == severities


@pytest.mark.parametrize(("span_s", "is_reported"), [(4, False), (15, True)])
def test_slow_requests_count_if_they_last_and_name_the_heaviest_caller(span_s, is_reported) -> None:
    log = Logger(level="fatal", style="json", outputs=())
    samples = [
        SimpleNamespace(at_s=3 + n / 4, took_s=took_s, client=client, method="Range")
        for n in range(4 * span_s)
        for client, took_s in (("light:1", 1.1), ("heavy:1", 9), *[("fast:1", 0.9)] * 20)
    ]
    for now_s in range(0, 25, 5):
        report_slow_callers([each for each in samples if each.at_s <= now_s], now_s, log)
    details = [each.detail for each in log.conditions.active()]
    assert details == ["source heavy, method Range, up to 9.0s"] * is_reported


def test_a_flood_has_bounded_memory_and_few_log_lines() -> None:
    port = Port()
    for number in range(20_000):
        port.now_s += 0.001
        port.fail(f"host{number}:1")
        port.fail(f"steady{number % 9}:1")
    assert len(port.callers._series) == SERIES_MAX and len(port.log.lines) == 3
