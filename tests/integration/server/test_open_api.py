"""The description at /openapi.json, and whether a running member does what it says."""

import json
import re
from collections.abc import Iterator

import pytest

from petcd.api.json_gateway.key_requests import PARAMETERS
from petcd.api.json_gateway.routes import PREFIX
from petcd.wire.rpcs import json_routes
from tests.support.members.running_member import Running
from tests.support.protocols.http_calls import HttpCalls
from tests.support.protocols.open_api import misfit


@pytest.fixture(scope="module")
def curl(tmp_path_factory) -> Iterator[HttpCalls]:
    running = Running(str(tmp_path_factory.mktemp("described") / "m"))
    calls = HttpCalls(*running.address)
    yield calls
    calls.close()
    running.stop()


@pytest.fixture(scope="module")
def document(curl) -> dict:
    answer = curl("GET", "/openapi.json")
    assert (answer.status, answer.headers["content-type"]) == (200, "application/json")
    return json.loads(answer.body)


def operations(document: dict) -> Iterator[tuple[str, str, dict]]:
    for path, item in document["paths"].items():
        for method in item.keys() - {"parameters"}:
            yield method.upper(), path, item[method]


def test_every_path_is_described(document) -> None:
    served = set(json_routes(PREFIX))
    assert document["paths"].keys() == served | {"/v3/keys", "/v3/keys/{key}"}


def test_operation_ids_are_unique_and_schema_references_resolve(document) -> None:
    ids = [operation["operationId"] for _, _, operation in operations(document)]
    assert len(ids) == len(set(ids))
    named = set(re.findall('"#/components/schemas/(\\w+)"', json.dumps(document)))
    assert named == document["components"]["schemas"].keys()


def test_documented_parameters_match_the_accepted_parameters(document) -> None:
    for method, path, operation in operations(document):
        if path.startswith("/v3/keys"):
            said = {one["name"] for one in operation["parameters"] if one["in"] == "query"}
            assert said | {"plain"} == PARAMETERS[method], method


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("kv/put", {"key": "YQ==", "value": "/w=="}),
        ("kv/range", {"key": "YQ=="}),
        ("kv/txn", {"success": [{"request_range": {"key": "YQ=="}}]}),
        ("kv/txn", {"success": [{"request_txn": {"failure": []}}]}),
        ("kv/lease/leases", {}),
        ("cluster/member/list", {}),
        ("maintenance/status", {}),
        ("maintenance/alarm", {}),
        ("auth/role/list", {}),
        ("auth/role/get", {"role": "none"}),
    ],
)
def test_rpc_responses_match_their_schemas(curl, document, path: str, body: dict) -> None:
    responses = document["paths"][PREFIX + path]["post"]["responses"]
    for query in ("", "?plain"):
        sent = json.dumps(body).replace("YQ==", "a").replace('"/w=="', '{"base64":"/w=="}')
        answer = curl("POST", PREFIX + path + query, (sent if query else json.dumps(body)).encode())
        response = responses["200" if answer.status == 200 else "default"]
        schema = response["content"]["application/json"]["schema"]
        assert misfit(document, schema, json.loads(answer.body)) == ""


def test_key_responses_match_their_schemas(curl, document) -> None:
    for method, target in (
        ("put", "/v3/keys/a?ttl=60"),
        ("put", "/v3/keys/a"),
        ("get", "/v3/keys/a?plain"),
        ("get", "/v3/keys/a?prefix"),
        ("delete", "/v3/keys/a"),
    ):
        answer = curl(method.upper(), target)
        described = document["paths"]["/v3/keys/{key}"][method]["responses"][str(answer.status)]
        schema = described["content"][answer.headers["content-type"]]["schema"]
        assert misfit(document, schema, json.loads(answer.body)) == "", target
