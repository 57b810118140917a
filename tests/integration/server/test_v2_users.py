"""The v2 API of a member with authentication and guest access, as its clients see it."""

import base64
import http.client
import json
import threading
import time
from collections.abc import Iterator
from dataclasses import replace

import pytest

from petcd.api.v2.errors import NO_CREDENTIALS
from petcd.server.config.settings import default_config
from petcd.wire import auth as a

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
KEYS_REFUSAL = {
    "errorCode": 110,
    "message": "The request requires user authentication",
    "cause": NO_CREDENTIALS,
    "index": 0,
}


class Secured:
    """ann reads and writes `/ann/*`; all callers read `/open`."""

    def __init__(self, member) -> None:
        self.member = member
        self.connections: list[http.client.HTTPConnection] = []
        for user in ("root", "ann"):
            self.call("UserAdd", a.AuthUserAddRequest(name=user, password="pw"))
        for role, kind, key, end in (("some", 2, b"/ann/", b"/ann0"), ("guest", 0, b"/open", b"")):
            permission = a.Permission(permType=kind, key=key, range_end=end)
            self.call("RoleAdd", a.AuthRoleAddRequest(name=role))
            grant = a.AuthRoleGrantPermissionRequest(name=role, perm=permission)
            self.call("RoleGrantPermission", grant)
        for user, role in (("root", "root"), ("ann", "some")):
            self.call("UserGrantRole", a.AuthUserGrantRoleRequest(user=user, role=role))
        for path in ("/open", "/ann/x", "/other"):
            assert self.ask("PUT", f"/v2/keys{path}", form="value=1")[0] == 201

    def call(self, method: str, request=None, token: str = "") -> bytes:
        body = b"" if request is None else request.encode()
        metadata = [(b"token", token.encode())] if token else []
        path = f"/etcdserverpb.Auth/{method}".encode()
        return self.member.connection.unary(path, body, 10.0, metadata)

    def as_root(self, method: str, request=None) -> None:
        answer = self.call("Authenticate", a.AuthenticateRequest(name="root", password="pw"))
        self.call(method, request, a.AuthenticateResponse.decode(answer).token)

    def begin(self, method: str, target: str, user: str = "", form: str | None = None):
        """Return the response as soon as its headers have arrived."""
        connection = http.client.HTTPConnection(*self.member.address, timeout=10)
        headers = dict(FORM) if form is not None else {}
        if user:
            headers["Authorization"] = f"Basic {base64.b64encode(user.encode()).decode()}"
        self.connections.append(connection)
        connection.request(method, target, form, headers)
        return connection.getresponse()

    def ask(self, method: str, target: str, user: str = "", form: str | None = None):
        """(status, body): JSON where it is."""
        response = self.begin(method, target, user, form)
        body = response.read().decode()
        self.connections.pop().close()
        return response.status, json.loads(body) if body.startswith("{") else body


@pytest.fixture
def plain(start) -> Iterator[Secured]:
    auth = replace(default_config("").auth, bcrypt_cost=4)
    made = Secured(start(auth=auth, v2_guest_access=True))
    yield made
    for connection in made.connections:
        connection.close()


@pytest.fixture
def secured(plain) -> Secured:
    plain.call("AuthEnable")
    return plain


# The permitted callers: all, ann, or only root.
ANYBODY, ANN, ROOT = ("", "ann:pw", "root:pw"), ("ann:pw", "root:pw"), ("root:pw",)
ROUTES = [
    ("GET", "/v2/keys/open", None, ("", "root:pw")),
    ("HEAD", "/v2/keys/ann/x", None, ANN),
    ("GET", "/v2/keys/ann/x", None, ANN),
    ("GET", "/v2/keys/ann/x?quorum=true", None, ANN),
    ("GET", "/v2/keys/ann", None, ANN),
    ("GET", "/v2/keys/ann/?recursive=true", None, ANN),
    ("GET", "/v2/keys/ann?wait=true&waitIndex=2&recursive=true", None, ANN),
    ("GET", "/v2/keys/", None, ROOT),
    ("GET", "/v2/keys/other", None, ROOT),
    ("GET", "/v2/keys/other?wait=true&waitIndex=2", None, ROOT),
    ("PUT", "/v2/keys/ann/x", "value=2", ANN),
    ("PUT", "/v2/keys/ann/y?ttl=100", "value=2", ANN),
    ("PUT", "/v2/keys/open", "value=2", ROOT),
    ("POST", "/v2/keys/ann", "value=2", ANN),
    ("POST", "/v2/keys/", "value=2", ROOT),
    ("DELETE", "/v2/keys/ann/none", None, ANN),
    ("DELETE", "/v2/keys/none", None, ROOT),
    ("GET", "/v2/members", None, ANYBODY),
    ("GET", "/v2/members/leader", None, ANYBODY),
    ("POST", "/v2/members", "{}", ROOT),
    ("PUT", "/v2/members/1", "{}", ROOT),
    ("DELETE", "/v2/members/1", None, ROOT),
    ("GET", "/v2/machines", None, ANYBODY),
    ("GET", "/v2/stats/self", None, ANYBODY),
    ("GET", "/v2/stats/leader", None, ANYBODY),
    ("GET", "/v2/stats/store", None, ANYBODY),
]


def test_every_route_enforces_its_permissions(secured) -> None:
    for method, target, form, allowed in ROUTES:
        for user in ("", "ann:pw", "root:pw"):
            status, body = secured.ask(method, target, user, form)
            is_allowed = user in allowed or allowed == ANYBODY
            assert (status != 401) == is_allowed, (method, target, user, body)
            if status == 401 and method != "HEAD":
                plain = {"message": NO_CREDENTIALS}
                assert body == (KEYS_REFUSAL if "/keys/" in target else plain)


def test_invalid_credentials_do_not_fall_back_to_the_guest_role(secured) -> None:
    for user in ("ann:wrong", "none:pw"):
        assert secured.ask("GET", "/v2/keys/open", user) == (401, KEYS_REFUSAL)
        assert secured.ask("DELETE", "/v2/members/1", user)[0] == 401
        assert secured.ask("GET", "/v2/members", user)[0] == 200


def test_both_apis_share_the_same_permissions(secured) -> None:
    assert secured.ask("PUT", "/v2/keys/new", "ann:pw", "value=1")[0] == 401
    permission = a.Permission(permType=a.PermissionType.WRITE, key=b"/new")
    grant = a.AuthRoleGrantPermissionRequest(name="some", perm=permission)
    secured.as_root("RoleGrantPermission", grant)
    assert secured.ask("PUT", "/v2/keys/new", "ann:pw", "value=1")[0] == 201
    # A write-only user does not get the previous value.
    status, body = secured.ask("PUT", "/v2/keys/new", "ann:pw", "value=2")
    assert (status, body["node"]["value"], "value" in body["prevNode"]) == (200, "2", False)
    secured.as_root("AuthDisable")
    assert secured.ask("GET", "/v2/keys/other")[0] == 200


def test_a_new_password_takes_effect_immediately(secured) -> None:
    assert secured.ask("GET", "/v2/keys/ann/x", "ann:pw")[0] == 200
    secured.as_root("UserChangePassword", a.AuthUserChangePasswordRequest(name="ann", password="n"))
    assert secured.ask("GET", "/v2/keys/ann/x", "ann:pw")[0] == 401
    assert secured.ask("GET", "/v2/keys/ann/x", "ann:n")[0] == 200


def ends_within(response, seconds: float) -> bool:
    """Whether the response ends within the given time."""
    thread = threading.Thread(target=response.read, daemon=True)
    thread.start()
    thread.join(seconds)
    return not thread.is_alive()


def test_open_watches_end_when_their_user_may_not_read_any_more(plain) -> None:
    """This includes watches that were created before auth was enabled."""
    wait = "?wait=true&stream=true"
    nobody, guest = (plain.begin("GET", f"/v2/keys/{key}{wait}") for key in ("ann/x", "open"))
    plain.call("AuthEnable")
    assert ends_within(nobody, 1.0)
    ann = plain.begin("GET", f"/v2/keys/ann{wait}&recursive=true", "ann:pw")
    root = plain.begin("GET", f"/v2/keys/ann{wait}&recursive=true", "root:pw")
    plain.as_root("UserRevokeRole", a.AuthUserRevokeRoleRequest(name="ann", role="some"))
    assert ends_within(ann, 1.0)
    for key in ("open", "ann/x"):
        assert plain.ask("PUT", f"/v2/keys/{key}", "root:pw", "value=new")[0] == 200
    for stream in (guest, root):
        assert json.loads(stream.readline())["node"]["value"] == "new"


def test_the_log_says_once_that_guests_are_served(plain) -> None:
    def told() -> int:
        with open(plain.member.log_path) as log:
            return log.read().count("without credentials")

    assert told() == 0
    plain.call("AuthEnable")
    assert plain.ask("GET", "/v2/keys/open")[0] == 200
    plain.as_root("RoleAdd", a.AuthRoleAddRequest(name="another"))
    assert told() == 1


def test_nodes_expire_with_auth_enabled(secured) -> None:
    assert secured.ask("PUT", "/v2/keys/ann/short?ttl=0", "ann:pw", "value=1")[0] == 201
    until = time.monotonic() + 5
    while secured.ask("GET", "/v2/keys/ann/short", "ann:pw")[0] != 404:
        assert time.monotonic() < until
        time.sleep(0.05)
