"""A member treats each method as its row in the table of RPCs says."""

import json

import pytest

from petcd.api.v3.health import HealthService
from petcd.client import methods as m
from petcd.client.errors import ClientError
from petcd.transport.grpc_status import UNIMPLEMENTED
from petcd.transport.router import UNARY, Method
from petcd.wire import auth as a


def test_a_method_without_a_row_is_rejected(start, monkeypatch) -> None:
    method = Method(b"/etcdserverpb.KV/Truncate", UNARY, lambda call, body: call.reply(b""))
    monkeypatch.setattr(HealthService, "register", lambda self, router: router.add(method))
    with pytest.raises(ClientError) as failure:
        start().connection.unary(method.path, b"", 20.0)
    assert failure.value.code == UNIMPLEMENTED


def test_renewals_and_health_checks_stay_urgent_behind_the_interceptors(start) -> None:
    methods = start().server._resources.client_ports.listener.router.methods()
    assert {method.name for method in methods if method.is_urgent} == {"LeaseKeepAlive", "Check"}


def test_console_calls_count_towards_the_rate_limit(start) -> None:
    member = start(user_rate_limits={"ann": 1})
    for path, request in (
        (m.USER_ADD, a.AuthUserAddRequest(name="root", password="p")),
        (m.USER_ADD, a.AuthUserAddRequest(name="ann", password="p")),
        (m.USER_GRANT_ROLE, a.AuthUserGrantRoleRequest(user="root", role="root")),
        (m.AUTH_ENABLE, a.AuthEnableRequest()),
    ):
        member.connection.unary(path, request.encode(), 20.0)
    body = json.dumps({"key": "YQ==", "range_end": "Yg==", "text": "YQ=="}).encode()
    for user, status in (("ann", 429), ("root", 200)):
        login = a.AuthenticateRequest(name=user, password="p")
        token = member.call(m.AUTHENTICATE, login, a.AuthenticateResponse).token
        for name in ("children", "search", "members", "samples", "doctor", "usage", "top"):
            head = (
                f"POST /console/api/{name} HTTP/1.1\r\nHost: localhost\r\n"
                f"Authorization: {token}\r\nContent-Length: {len(body)}"
            )
            assert status in (member.http(head, body)[0] for _ in range(50)), (user, name)
