"""Logout invalidates one simple token, and cancels the watches that use it."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

import petcd
from petcd.core.auth.simple_tokens import etcd_form
from testkit.polling import wait_until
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


def test_a_member_that_catches_up_from_a_snapshot_drops_only_that_token(caplog) -> None:
    caplog.set_level("INFO", "petcd")
    settings = {"snapshot_count": 10, "snapshot_catchup_entries": 5}
    with petcd.Server(members=3, users={"root": "r"}, **settings) as server:
        urls, leader = dict(zip(server.members, server.endpoints, strict=True)), server.leader()
        away = next(name for name in urls if name != leader)
        token, other = log_in(server), log_in(server)
        assert is_valid(urls[away], token) and is_valid(urls[away], other)
        server.partition(away)
        assert post(urls[leader], "/console/api/logout", token=token)[0] == 200
        with petcd.Client(urls[leader], user="root", password="r") as client:
            for number in range(30):
                client.put("key", str(number))
        server.heal()
        wait_until(lambda: f"{away}: installed a snapshot" in caplog.text)
        assert is_valid(urls[away], other) and not is_valid(urls[away], token)
