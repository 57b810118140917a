"""What is served below /console, by a server in this process."""

import json
from base64 import b64decode, b64encode
from collections.abc import Callable
from http.client import HTTPConnection, HTTPResponse

import pytest

import petcd
from petcd.api.console import samples
from petcd.api.console.files import files
from petcd.server.metrics import chart_samples
from testkit.polling import wait_until

BROWSER = {"accept": "text/html,*/*;q=0.8", "user-agent": "Mozilla/5.0 (X11; Linux x86_64)"}
WHOLE = {"range_end": "AA=="}


def ask(server: petcd.Server, method: str, path: str, body: object = None, **headers: str):
    connection = HTTPConnection("127.0.0.1", server.port, timeout=10)
    text = None if body is None else json.dumps(body)
    connection.request(method, path, text, headers)
    answer: HTTPResponse = connection.getresponse()
    data = answer.read()
    connection.close()
    return answer, data


def search(server: petcd.Server, text: bytes, **more: object) -> list[bytes]:
    body = {**WHOLE, "text": b64encode(text).decode(), **more}
    answer, data = ask(server, "POST", "/console/api/search", body)
    assert answer.status == 200, data
    return [b64decode(found["key"]) for found in json.loads(data).get("found", [])]


def test_the_page_has_a_strict_content_security_policy(petcd_server: petcd.Server) -> None:
    answer, data = ask(petcd_server, "GET", "/console/")
    assert data == files()["index.html"].body
    policy = answer.headers["content-security-policy"]
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy
    assert "unsafe" not in policy and "*" not in policy
    assert answer.headers["x-frame-options"] == "DENY"
    assert "access-control-allow-origin" not in answer.headers


def test_a_member_that_accepts_logins_serves_no_public_report(petcd_server: petcd.Server) -> None:
    response, data = ask(petcd_server, "GET", "/console/health")
    assert (response.status, data) == (204, b"")


def test_a_file_in_the_browser_cache_is_not_sent_again(petcd_server: petcd.Server) -> None:
    answer, data = ask(petcd_server, "GET", "/console/main.js")
    assert answer.headers["content-type"].startswith("text/javascript") and data
    again, nothing = ask(
        petcd_server, "GET", "/console/main.js", **{"if-none-match": answer.headers["etag"]}
    )
    assert again.status == 304 and not nothing


@pytest.mark.parametrize(
    "path", ["/console/none.js", "/console/../cli/petcd.py", "/console/%2e%2e/"]
)
def test_unknown_files_return_404(petcd_server: petcd.Server, path: str) -> None:
    answer, _ = ask(petcd_server, "GET", path)
    assert answer.status == 404


def test_the_console_is_small_and_never_builds_html_from_strings() -> None:
    assert sum(len(file.body) for file in files().values()) < 520_000
    for name, file in files().items():
        if name.endswith(".js"):
            assert not any(
                word in file.body for word in (b"innerHTML", b"insertAdjacent", b"eval(")
            )


def test_yaml_is_checked_up_to_a_size(petcd_server: petcd.Server) -> None:
    def check(value: bytes) -> tuple[int, dict]:
        body = {"value": b64encode(value).decode()}
        response, data = ask(petcd_server, "POST", "/console/api/check-yaml", body)
        return response.status, json.loads(data)

    assert check(b"a: 1\n") == (200, {})
    assert check(b"a: 1\nb: *c\n") == (
        200,
        {"reason": "undefined alias", "line": "2", "column": "4"},
    )
    status, error = check(b"a" * 600_000)
    assert status == 400 and "the value has more than" in error["message"]


def test_cross_origin_requests_are_rejected(petcd_server: petcd.Server) -> None:
    for origin in (
        "http://evil.example",
        f"http://localhost:{petcd_server.port}",
        "null",
        "http://[",
    ):
        answer, data = ask(petcd_server, "POST", "/console/api/children", WHOLE, origin=origin)
        assert answer.status == 403 and b"cross-origin" in data
    stranger = {"host": "evil.example:2379", "origin": "http://evil.example:2379"}
    assert ask(petcd_server, "POST", "/console/api/children", WHOLE, **stranger)[0].status == 403
    answer, data = ask(petcd_server, "POST", "/console/api/children", WHOLE, host=stranger["host"])
    assert answer.status == 421 and b"to --host-whitelist" in data
    own = f"http://127.0.0.1:{petcd_server.port}"
    answer, _ = ask(petcd_server, "POST", "/console/api/children", WHOLE, origin=own)
    assert answer.status == 200


def test_keys_and_values_are_searched(
    petcd_server: petcd.Server, petcd_client: petcd.Client[str]
) -> None:
    for key, value in (("a/1", "red"), ("a/2", "blue"), ("b", "a/1")):
        petcd_client[key] = value
    assert search(petcd_server, b"a/") == [b"a/1", b"a/2"]
    assert search(petcd_server, b"a/", limit=1) == [b"a/1"]
    assert search(petcd_server, b"a/1", in_values=True) == [b"b"]
    assert search(petcd_server, b"", key="YQ==", range_end="") == []
    _, data = ask(petcd_server, "POST", "/console/api/search", {**WHOLE, "text": "eA=="})
    assert json.loads(data)["looked_at"] == "3"


@pytest.mark.petcd(users={"root": "r", "ann": "a"})
def test_a_search_needs_permission_for_the_whole_range(petcd_server: petcd.Server) -> None:
    with petcd_server.client() as root:
        root["a/1"] = root["b"] = "1"
        root.roles.add("reader")
        root.roles.grant("reader", "read", prefix="a/")
        root.users.grant("ann", "reader")
    login = {"name": "ann", "password": "a"}
    _, data = ask(petcd_server, "POST", "/v3/auth/authenticate", login)
    token = json.loads(data)["token"]
    for path in ("/console/api/children", "/console/api/search"):
        for body, status in (
            ({"key": "YS8=", "range_end": "YTA="}, 200),
            (WHOLE, 403),
            ({"key": "Yg=="}, 403),
        ):
            answer, data = ask(petcd_server, "POST", path, body, authorization=token)
            assert answer.status == status, data
        answer, _ = ask(petcd_server, "POST", path, WHOLE)
        assert answer.status in (400, 401)


@pytest.mark.petcd(console=False)
def test_the_console_can_be_disabled(petcd_server: petcd.Server) -> None:
    answer, _ = ask(petcd_server, "GET", "/console/")
    assert answer.status == 404
    assert ask(petcd_server, "GET", "/", **BROWSER)[0].status == 404


def test_the_root_path_leads_only_browsers_to_the_console(petcd_server: petcd.Server) -> None:
    answer, _ = ask(petcd_server, "GET", "/", **BROWSER)
    assert (answer.status, answer.headers["location"]) == (307, "/console/")
    java = {"accept": "text/html, image/gif, image/jpeg, */*", "user-agent": "Java/17.0.2"}
    for method, headers in (
        *(("GET", {}), ("GET", java), ("POST", BROWSER)),
        ("GET", BROWSER | {"accept": "*/*"}),
    ):
        answer, data = ask(petcd_server, method, "/", **headers)
        assert (answer.status, data) == (404, b"404 page not found\n")


def test_a_member_samples_its_work_and_keeps_a_bounded_number_of_samples(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def wait_for(is_enough: Callable[[list[dict]], bool], after_ms: str = "0") -> list[dict]:
        def samples() -> list[dict]:
            _, data = ask(server, "POST", "/console/api/samples", {"after_ms": after_ms})
            return json.loads(data).get("samples", [])

        return wait_until(lambda: is_enough(found := samples()) and found, samples)

    def total(found: list[dict], name: str) -> int:
        return sum(int(sample.get(name, 0)) for sample in found)

    monkeypatch.setattr(chart_samples, "INTERVAL_S", 0.05)
    with petcd.Server() as server, server.client() as client:
        for number in range(7):
            client[f"k{number}"] = "1"
        client.get("k1")
        found = wait_for(lambda found: total(found, "reads") and total(found, "db_bytes"))
        assert (total(found, "writes"), total(found, "reads")) == (7, 1)
        assert total(found, "wal_sync_us")
        assert total(wait_for(bool, found[-1]["time_ms"]), "writes") == 0
    monkeypatch.setattr(samples, "KEPT_S", 3 * samples.INTERVAL_S)
    with petcd.Server() as server:
        first = wait_for(bool)[0]
        assert len(wait_for(lambda found: first not in found)) == 3
