"""`petcd load` and `petcd diff` read the output of `etcdctl get -w json`."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdctl
from petcd.cli import petcd_runner as program
from tests.support.tools.commands import Ran, run

HEADER = '"header":{"cluster_id":14841639068965178418,"member_id":1,"revision":9,"raft_term":2}'
A = '{"key":"L2E=","create_revision":2,"mod_revision":2,"version":1,"value":"w7w="}'
EMPTY = '{"key":"L2U=","create_revision":3,"mod_revision":3,"version":1}'
LEASED = '{"key":"L2w=","value":"MQ==","lease":7587862072907194123}'
EXPORT = f'{{{HEADER},"kvs":[{A},{EMPTY}],"count":2}}\n'
LOADED = {b"/a": "ü".encode(), b"/e": b""}


@pytest.fixture
def client(petcd_server: petcd.Server) -> Iterator[petcd.Client[bytes]]:
    with petcd.Client(petcd_server.endpoint, codec=petcd.BYTES) as client:
        client.delete(prefix="")
        yield client


@pytest.fixture
def load(petcd_server: petcd.Server) -> Callable[..., Ran]:
    def call(text: str | bytes, *flags: str) -> Ran:
        data = text.encode() if isinstance(text, str) else text
        return run(program, "load", f"--endpoints={petcd_server.endpoint}", *flags, "-", stdin=data)

    return call


def content(client: petcd.Client[bytes]) -> dict[bytes, bytes]:
    return {kv.raw_key: kv.value for kv in client.range(prefix="")}


def test_etcdctl_json_output_is_compared_and_loaded(
    petcd_server: petcd.Server, client, load, tmp_path: Path
) -> None:
    keys = {**LOADED, b"\xff": b"\x00\xfe"}
    for key, value in keys.items():
        client.put(key, value)
    endpoints = f"--endpoints={petcd_server.endpoint}"
    export = tmp_path / "export.json"
    export.write_text(run(etcdctl, endpoints, "get", "", "--prefix", "-w", "json").out)
    assert run(program, "diff", export, petcd_server.endpoint) == (0, "", "")
    client.delete(prefix="")
    assert run(program, "diff", export, petcd_server.endpoint).code == 1
    assert load(export.read_text()).out.startswith("loaded: 3 new")
    assert content(client) == keys


@pytest.mark.parametrize(
    "data",
    [
        EXPORT.encode(),
        EXPORT.encode("utf-8-sig"),
        ("\n" + json.dumps(json.loads(EXPORT), indent=2, sort_keys=True)).replace("\n", "\r\n"),
        f'{{{HEADER},"kvs":[{{"key":"L2E=","value":"MQ=="}}]}}\n{{{HEADER}}}\n{EXPORT}',
        EXPORT.replace('"revision":9', '"revision":"9"').replace('"count":2', '"count":"2"'),
    ],
    ids=["plain", "bom", "indented", "concatenated", "gateway"],
)
def test_saved_forms_of_the_output_load_the_same_keys(client, load, data: str | bytes) -> None:
    assert load(data).code == 0
    assert content(client) == LOADED


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (EXPORT[:-20], "is truncated"),
        (EXPORT.replace("w7w=", "ü"), "the value of kvs[0] is not base64"),
        (EXPORT.replace('"key":"L2U=",', ""), "kvs[1] has no key"),
        (EXPORT.replace('"value"', '"valeu"'), "unknown field 'valeu'"),
        (EXPORT.replace('"version":1}', '"lease":"x"}'), "the lease of kvs[1]"),
        (EXPORT + "[]", "not a JSON object"),
        (f'{{{HEADER},"members":[]}}', "unknown field 'members'"),
        (f'{{{HEADER},"count":2}}', "--count-only"),
        (f'{{{HEADER},"kvs":[{EMPTY}],"count":1}}', "--keys-only"),
        (f'{{{HEADER},"kvs":[{A},{LEASED}],"count":2}}', "--leased-keys"),
    ],
)
def test_invalid_or_ambiguous_output_writes_nothing(client, load, text: str, cause: str) -> None:
    ran = load(text)
    assert (ran.code, content(client)) == (1, {})
    assert cause in ran.err and "nothing was written" in ran.err


def test_only_empty_values_are_loaded_on_request(client, load) -> None:
    assert load(f'{{{HEADER},"kvs":[{EMPTY}]}}', "--allow-empty-values").code == 0
    assert content(client) == {b"/e": b""}


def test_a_limited_export_is_loaded_with_a_warning(client, load) -> None:
    ran = load(EXPORT.replace('"count":2', '"more":true,"count":7'))
    assert ran.err.startswith("Warning: ") and "--limit" in ran.err
    assert content(client) == LOADED


@pytest.mark.parametrize(
    ("mode", "lease"), [("skip", None), ("permanent", 0), ("2m", 7587862072907194123)]
)
def test_a_flag_decides_on_leased_keys(client, load, mode: str, lease: int | None) -> None:
    assert load(f'{{{HEADER},"kvs":[{A},{LEASED}]}}', f"--leased-keys={mode}").code == 0
    found = client.get("/l")
    assert (found and found.lease) == lease and client.get("/a") is not None
    if lease:
        assert client.leases.status(lease).ttl == 120


@pytest.mark.parametrize("mode", ["drop", "60", "0s", "-5s"])
def test_an_invalid_choice_for_leased_keys_is_rejected(load, mode: str) -> None:
    ran = load(EXPORT, f"--leased-keys={mode}")
    assert ran.code == 128 and "a TTL of at least 1s" in ran.err
