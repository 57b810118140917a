"""Setting passwords through a running member: empty ones, long ones and ready-made hashes."""

import base64
import json
from dataclasses import replace

import pytest

from petcd.core.auth.password_hashes import unmatchable_hash
from petcd.server.config.bcrypt_hashes import hash_at
from petcd.server.config.settings import default_config, load_config

ENCODED = base64.b64encode(hash_at("second", 4)).decode()
TOO_LONG = "bcrypt: password length exceeds 72 bytes"


class Api:
    """A member with authentication enabled and the users root and ann, through the JSON gateway."""

    def __init__(self, member) -> None:
        self.member = member
        self.token = ""
        for name in ("root", "ann"):
            self.post("user/add", name=name, password="first")
        self.post("user/grant", user="root", role="root")
        self.post("enable")
        self.token = self.post("authenticate", name="root", password="first")[1]["token"]

    def send(self, line: str, authorization: str, fields: dict) -> tuple[int, dict]:
        body = json.dumps(fields).encode()
        head = f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}"
        head += f"\r\nAuthorization: {authorization}" if authorization else ""
        status, response = self.member.http(head, body)
        return status, json.loads(response)

    def post(self, path: str, **fields: object) -> tuple[int, dict]:
        return self.send(f"POST /v3/auth/{path}", self.token, fields)

    def accepted(self, name: str, *passwords: str) -> list[str]:
        return [p for p in passwords if self.post("authenticate", name=name, password=p)[0] == 200]


@pytest.fixture
def api(start) -> Api:
    return Api(start(auth=replace(default_config("").auth, bcrypt_cost=4)))


@pytest.mark.parametrize(
    "encoded", [ENCODED, f"{ENCODED[:76]}\n{ENCODED[76:]}\n"], ids=["one line", "wrapped"]
)
def test_a_change_with_only_a_hash_stores_that_hash(api: Api, encoded: str) -> None:
    assert api.accepted("ann", "first") == ["first"]  # now in the cache of verified passwords
    assert api.post("user/changepw", name="ann", hashedPassword=encoded)[0] == 200
    assert api.accepted("ann", "second", "", "first") == ["second"]


def test_a_plaintext_password_takes_precedence_over_a_hash(api: Api) -> None:
    api.post("user/changepw", name="ann", password="third", hashedPassword=ENCODED)
    assert api.accepted("ann", "third", "second") == ["third"]


@pytest.mark.parametrize("encoded", ["", "\n", "bm8gaGFzaA==", "JDJhJDA0JGE="])
def test_a_change_without_a_usable_hash_disables_password_login(api: Api, encoded: str) -> None:
    assert api.post("user/changepw", name="ann", hashedPassword=encoded)[0] == 200
    assert api.accepted("ann", "", "first") == []


def test_an_empty_password_is_proposed_as_an_explicit_hash(api: Api) -> None:
    """petcd 0.1.0 members would apply an empty hash as the hash of the empty password."""
    api.post("user/changepw", name="ann", password="")
    users = api.member.server.engine.member.applier.users
    assert api.member.read(lambda: users.password_hash("ann")) == unmatchable_hash()


@pytest.mark.parametrize("encoded", ["$2a$04$", "QUJD====", "QQ", "é"])
def test_a_hash_that_is_not_base64_is_rejected(api: Api, encoded: str) -> None:
    _, response = api.post("user/changepw", name="ann", hashedPassword=encoded)
    assert response["message"].startswith("auth: authentication failed")
    assert api.accepted("ann", "first") == ["first"]


def test_a_user_added_with_only_a_hash_does_not_accept_the_empty_password(api: Api) -> None:
    api.post("user/add", name="bob", hashedPassword=ENCODED)
    assert api.accepted("bob", "second", "") == ["second"]


def test_a_user_added_with_an_empty_password_logs_in_with_it_as_in_etcd(api: Api) -> None:
    api.post("user/add", name="bob")
    assert api.accepted("bob", "") == [""]


def test_a_no_password_user_never_gets_a_password(api: Api) -> None:
    api.post("user/add", name="cn", password="x" * 80, options={"no_password": True})
    assert api.post("user/changepw", name="cn", hashedPassword=ENCODED)[0] == 200
    assert api.accepted("cn", "", "second") == []


@pytest.mark.parametrize(("path", "name"), [("user/add", "bob"), ("user/changepw", "ann")])
def test_a_new_password_has_at_most_72_bytes(api: Api, path: str, name: str) -> None:
    _, response = api.post(path, name=name, password="é" * 36 + "x")
    assert (response.get("code"), response.get("message")) == (2, TOO_LONG)
    assert api.post(path, name=name, password="é" * 36)[0] == 200
    assert len(api.accepted(name, "é" * 36, "é" * 36 + "x")) == 2  # a login truncates, as in etcd


@pytest.mark.parametrize("name", ["bob", "ann"])
def test_the_v2_api_rejects_a_long_password_too(api: Api, name: str) -> None:
    basic = "Basic " + base64.b64encode(b"root:first").decode()
    response = api.send(f"PUT /v2/auth/users/{name}", basic, {"user": name, "password": "x" * 73})
    assert response == (400, {"message": TOO_LONG})


def test_an_empty_auth_token_flag_disables_tokens(start, api: Api) -> None:
    api.member.stop()
    api.member = start(auth=load_config(["--auth-token="], {}).auth)
    assert api.accepted("root", "first") == []
    assert api.post("user/list")[1]["message"] == "etcdserver: invalid auth token"
