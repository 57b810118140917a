"""Keys as paths, and keys and values as text, on a running member."""

import json
from collections.abc import Iterator
from contextlib import closing

import pytest

from petcd.base.steps import STEP_BYTES
from tests.support.members.running_member import Running
from tests.support.protocols.http_calls import HttpCalls


@pytest.fixture(scope="module")
def member(tmp_path_factory) -> Iterator[Running]:
    running = Running(str(tmp_path_factory.mktemp("plain") / "m"))
    yield running
    running.stop()


@pytest.fixture
def curl(member) -> Iterator[HttpCalls]:
    calls = HttpCalls(*member.address)
    yield calls
    assert calls("DELETE", "/v3/keys?key=&prefix").status == 200
    calls.close()


def test_a_value_is_written_read_and_deleted_as_it_is(curl) -> None:
    for value in (b"hello", "größe\n".encode(), b"<script>", b"\xff\0", b""):
        assert curl("PUT", "/v3/keys/app/greeting", value).status == 200
        found = curl("GET", "/v3/keys/app/greeting")
        assert found.body == value and found.headers["x-content-type-options"] == "nosniff"
        kind = "application/octet-stream" if value == b"\xff\0" else "text/plain; charset=utf-8"
        assert found.headers["content-type"] == kind
    assert json.loads(curl("DELETE", "/v3/keys/app/greeting").body)["deleted"] == "1"
    for method in ("GET", "DELETE"):
        assert curl(method, "/v3/keys/app/greeting").status == 404


@pytest.mark.parametrize(
    ("target", "key"),
    [
        ("/v3/keys//registry/pods", "/registry/pods"),
        ("/v3/keys/a+b%20c%2Fd%25", "a+b c/d%"),
        ("/v3/keys?key=%2Fa%2F..%2Fb+c%2B", "/a/../b c+"),
        ("/v3/keys/%D0%BA%3F", "к?"),
        ("/v3/keys/%FF", {"base64": "/w=="}),
    ],
)
def test_a_key_is_the_bytes_after_the_slash(curl, target: str, key: object) -> None:
    curl("PUT", target, b"1")
    (kv,) = json.loads(curl("GET", "/v3/keys/?prefix").body)["kvs"]
    assert kv["key"] == key
    assert json.loads(curl("GET", target, Accept="application/json").body) == kv


def test_a_write_can_be_conditional_on_an_etag(curl) -> None:
    made = curl("PUT", "/v3/keys/a", b"1", If_None_Match="*")
    assert made.status == 200
    assert curl("PUT", "/v3/keys/a", b"2", If_None_Match="*").status == 412
    seen = curl("GET", "/v3/keys/a").headers["etag"]
    assert seen == made.headers["etag"]
    assert curl("GET", "/v3/keys/a", If_None_Match=seen).status == 304
    changed = curl("PUT", "/v3/keys/a", b"3", If_Match=seen)
    assert changed.status == 200
    for method in ("PUT", "DELETE"):
        refused = curl(method, "/v3/keys/a", b"4", If_Match=seen)
        assert refused.status == 412 and changed.headers["etag"].encode() in refused.body
    assert curl("GET", "/v3/keys/a").body == b"3"
    assert curl("DELETE", "/v3/keys/a", If_Match=changed.headers["etag"]).status == 200
    gone = curl("PUT", "/v3/keys/a", b"5", If_Match="*")
    assert (gone.status, b"does not exist" in gone.body) == (412, True)


def test_a_listing_supports_pagination_and_past_revisions(curl) -> None:
    for name in "abc":
        revision = json.loads(curl("PUT", f"/v3/keys/p/{name}", b"1").body)["revision"]
    curl("PUT", "/v3/keys/p/b", b"2")
    page = json.loads(curl("GET", f"/v3/keys/p/?prefix&limit=2&rev={revision}").body)
    assert [kv["value"] for kv in page["kvs"]] == ["1", "1"]
    assert (page["more"], page["count"], int(page["revision"])) == (True, "3", int(revision) + 1)
    rest = json.loads(curl("GET", "/v3/keys/p/?prefix&limit=2&after=p/b&keys_only").body)
    assert [(kv["key"], kv["value"]) for kv in rest["kvs"]] == [("p/c", "")]
    assert curl("GET", f"/v3/keys/p/b?rev={revision}").body == b"1"


def test_a_long_list_is_whole(curl) -> None:
    value = b"x" * (STEP_BYTES // 2)
    for number in range(5):
        curl("PUT", f"/v3/keys/{number}", value)
    listed = json.loads(curl("GET", "/v3/keys/?prefix").body)
    assert [len(kv["value"]) for kv in listed["kvs"]] == [len(value)] * 5
    assert (listed["count"], listed["more"]) == ("5", False) and int(listed["revision"]) > 5


def test_a_key_can_have_a_ttl_or_a_lease(member, curl) -> None:
    leases = member.server.engine.member.lessor.leases
    lease = json.loads(curl("PUT", "/v3/keys/a?ttl=600", b"1").body)["lease"]
    assert [int(lease)] == list(leases())
    assert curl("PUT", f"/v3/keys/b?lease={int(lease):#x}", b"1").status == 200
    assert curl("PUT", "/v3/keys/a?ttl=600", b"2", If_None_Match="*").status == 412
    assert [int(lease)] == list(leases()), "the lease of a refused write is left"
    curl("POST", "/v3/lease/revoke?plain", json.dumps({"ID": lease}).encode())
    assert curl("GET", "/v3/keys/b").status == 404


@pytest.mark.parametrize(
    ("method", "target", "headers", "status", "way_out"),
    [
        ("GET", "/v3/keys", {}, 400, "?prefix"),
        ("GET", "/v3/keys/a?prefx", {}, 400, "prefix"),
        ("GET", "/v3/keys/a?limit=5", {}, 400, "?prefix"),
        ("GET", "/v3/keys/a?prefix=5", {}, 400, "true or false"),
        ("GET", "/v3/keys/a?rev=-1", {}, 400, "integer of at least 1"),
        ("GET", "/v3/keys/a?rev=0_1", {}, 400, "integer of at least 1"),
        ("GET", "/v3/keys/a?rev=99999", {}, 404, "?rev"),
        ("GET", "/v3/keys/a?key=b", {}, 400, "one of them"),
        ("GET", "/v3/keys/100%", {}, 400, "%25"),
        ("POST", "/v3/keys/a", {}, 405, "PUT"),
        ("PUT", "/v3/keys/a?ttl=5&lease=5", {}, 400, "not both"),
        ("PUT", "/v3/keys/a?lease=5", {}, 404, "?ttl"),
        ("PUT", "/v3/keys/a", {"If_Match": "W/x"}, 400, "ETag"),
        ("PUT", "/v3/keys/a", {"If_Match": "5", "If_None_Match": "*"}, 400, "together"),
        ("DELETE", "/v3/keys/?prefix", {}, 400, "?key=&prefix"),
        ("GET", "/v3/keys/a", {"Origin": "http://page.example"}, 403, "--cors"),
        ("POST", "/v3/kv/range?plain=true", {"Origin": "http://page.example"}, 403, "--cors"),
        ("PUT", "/v3/keys/a", {"Host": "page.example"}, 421, "--host-whitelist"),
    ],
)
def test_an_error_is_one_line_with_advice(
    curl, method: str, target: str, headers: dict[str, str], status: int, way_out: str
) -> None:
    answer = curl(method, target, b"", **headers)
    assert answer.status == status
    (line,) = answer.body.decode().splitlines()
    assert way_out in line
    assert "access-control-allow-origin" not in answer.headers


def test_the_cors_preflight_allows_conditional_headers(start) -> None:
    """A browser sends a preflight request first."""
    with closing(HttpCalls(*start(cors=("*",)).address)) as curl:
        asked = curl("OPTIONS", "/v3/keys/a", Origin="http://page.example")
    assert "if-match, if-none-match" in asked.headers["access-control-allow-headers"]


def test_the_gateways_paths_have_text_if_that_is_asked_for(curl) -> None:
    put = {"key": "größe", "value": {"base64": "/w=="}}
    assert curl("POST", "/v3/kv/put?plain=true", json.dumps(put).encode()).status == 200
    asked = json.dumps({"key": "größe"}).encode()
    plain = curl("POST", "/v3/kv/range", asked, Accept="application/vnd.petcd+json")
    (kv,) = json.loads(plain.body)["kvs"]
    assert (kv["key"], kv["value"], kv["lease"]) == ("größe", {"base64": "/w=="}, "0")
    usual = curl("POST", "/v3/kv/range?plain=false", b'{"key":"Z3LDtsOfZQ=="}')
    assert json.loads(usual.body)["kvs"][0]["value"] == "/w=="
