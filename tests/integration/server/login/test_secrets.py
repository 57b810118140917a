"""Passwords and tokens stay between a client and its member, however much is logged."""

import pytest

from petcd.client import methods
from petcd.client.errors import InvalidArgument, Unauthenticated
from petcd.server.config.auth_token import AuthConfig
from petcd.server.cycle import slow_requests
from petcd.wire.auth import (
    AuthEnableRequest,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest,
)
from petcd.wire.kv import PutRequest

ADMIN = "password-of-root"
OLD, NEW = "password-of-ann", "password-that-ann-chose"
WRONG, WRONG_TOKEN = "password-that-is-wrong", "token-that-nobody-has.7"


def test_logs_and_errors_contain_no_password_or_token(start, tmp_path, monkeypatch) -> None:
    """The thresholds make every request a slow one, which is logged with what it holds."""
    monkeypatch.setattr(slow_requests, "LINE_INTERVAL_S", 0.0)
    cheap = AuthConfig(bcrypt_cost=4, token_ttl_s=300.0, jwt=None)
    member = start(warning_apply_s=0.0, warning_unary_request_s=0.0, auth=cheap)
    tokens: list[bytes] = []
    refusals: list[str] = []

    def call(path: bytes, request) -> bytes:
        sent = ((b"token", tokens[-1]),) if tokens else ()
        return member.connection.unary(path, request.encode(), 10.0, sent)

    def log_in(user: str, password: str) -> None:
        answer = call(methods.AUTHENTICATE, AuthenticateRequest(name=user, password=password))
        tokens.append(AuthenticateResponse.decode(answer).token.encode())

    call(methods.USER_ADD, AuthUserAddRequest(name="root", password=ADMIN))
    call(methods.USER_GRANT_ROLE, AuthUserGrantRoleRequest(user="root", role="root"))
    call(methods.AUTH_ENABLE, AuthEnableRequest())
    log_in("root", ADMIN)
    call(methods.USER_ADD, AuthUserAddRequest(name="ann", password=OLD))
    call(methods.USER_CHANGE_PASSWORD, AuthUserChangePasswordRequest(name="ann", password=NEW))
    call(methods.PUT, PutRequest(key=b"k", value=b"v"))
    for user, password in (("ann", WRONG), ("nobody", WRONG)):
        with pytest.raises(InvalidArgument) as refused:
            log_in(user, password)
        refusals.append(str(refused.value))
    tokens.append(WRONG_TOKEN.encode())
    with pytest.raises(Unauthenticated) as unknown:
        call(methods.PUT, PutRequest(key=b"k", value=b"v"))
    refusals.append(str(unknown.value))
    refusals.append(member.http("GET /metrics HTTP/1.1\r\nHost: m\r\n")[1].decode())
    member.stop()

    log = (tmp_path / "m.log").read_text()
    assert "request stats" in log and "authenticate:<name:" in log
    letters = tokens[0].partition(b".")[0].decode()
    for text in (log, *refusals):
        for secret in (ADMIN, OLD, NEW, WRONG, WRONG_TOKEN, letters):
            assert secret not in text
    files = [path.read_bytes() for path in (tmp_path / "m").rglob("*") if path.is_file()]
    for secret in (ADMIN, OLD, NEW, WRONG, WRONG_TOKEN, tokens[0].decode()):
        assert not any(secret.encode() in data for data in files)
