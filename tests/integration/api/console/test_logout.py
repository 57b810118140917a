"""Logout invalidates one simple token, and cancels the watches that use it."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

import petcd
from petcd.core.auth.simple_tokens import etcd_form
from tests.support.tools.console_sessions import is_valid, post

pytestmark = pytest.mark.petcd(users={"root": "r"})


def log_in(server: petcd.Server) -> str:
    login = {"name": "root", "password": "r"}
    return post(server.endpoint, "/v3/auth/authenticate", login)[1]["token"]


@pytest.mark.parametrize("form", [str, etcd_form])
def test_a_logout_ends_only_its_own_token_and_watches(petcd_server: petcd.Server, form) -> None:
    url, token, other = petcd_server.endpoint, log_in(petcd_server), log_in(petcd_server)
    with closing(HTTPConnection("127.0.0.1", petcd_server.port, timeout=60)) as connection:
        request = '{"create_request": {"key": "YQ=="}}'
        connection.request("POST", "/v3/watch", request, {"authorization": token})
        watch = connection.getresponse()
        assert json.loads(watch.readline())["result"]["created"]
        assert post(url, "/console/api/logout", token=form(token)) == (
            200,
            {"is_invalidated": True},
        )
        assert "invalid auth token" in json.loads(watch.readline())["result"]["cancel_reason"]
    assert not is_valid(url, token) and not is_valid(url, etcd_form(token))
    assert is_valid(url, other)


def test_a_login_without_a_name_logs_nobody_out(petcd_server: petcd.Server) -> None:
    token = log_in(petcd_server)
    assert post(petcd_server.endpoint, "/v3/auth/authenticate", {"password": token})[0] == 400
    assert is_valid(petcd_server.endpoint, token)
