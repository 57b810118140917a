"""Large reads in every encoding, on a running member whose `responses` account holds 0.8 MiB."""

import base64
import json
import socket
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd.transport import buffer_budget
from testkit.polling import wait_until

ABORTED = "petcd_large_responses_aborted_total"
KEYS, VALUE = 100, b"v" * 100_000
RANGE = {"key": base64.b64encode(b"/d/").decode(), "range_end": base64.b64encode(b"/d0").decode()}
REQUESTS = {
    "range": ("POST", "/v3/kv/range", RANGE),
    "sorted": ("POST", "/v3/kv/range", {**RANGE, "sort_target": "VALUE", "sort_order": "DESCEND"}),
    "txn": ("POST", "/v3/kv/txn", {"success": [{"request_range": RANGE}]}),
    "write": (
        "POST",
        "/v3/kv/txn",
        {"success": [{"request_put": {"key": "eA=="}}, {"request_range": RANGE}]},
    ),
    "keys": ("GET", "/v3/keys?key=/d/&prefix", None),
    "v2": ("GET", "/v2/keys/d", None),
}


@pytest.fixture(scope="module")
def member():
    with petcd.Server(memory_budget_bytes=4 << 20) as server, server.client() as client:
        for number in range(KEYS):
            client.put(f"/d/{number}", VALUE)
        yield server


def fetch(member, method, path, body):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(member.endpoint + path, data, method=method)
    with urllib.request.urlopen(request, timeout=60) as response:
        return response.read()


def metric(member, name):
    lines = fetch(member, "GET", "/metrics", None).decode().splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(name))


def wait_for_usage(member, is_expected, account="responses"):
    name = f'petcd_memory_budget_used_bytes{{account="{account}"}}'
    wait_until(lambda: is_expected(metric(member, name)), name, timeout_s=30, interval_s=0.02)


@pytest.mark.parametrize("name", REQUESTS)
def test_a_client_that_does_not_read_gives_way_to_other_readers(member, monkeypatch, name):
    method, path, body = REQUESTS[name]
    data = b"" if body is None else json.dumps(body).encode()
    account = "write_responses" if name == "write" else "responses"
    aborted = metric(member, ABORTED)
    head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(data)}\r\n\r\n"
    with socket.socket() as stalled:
        stalled.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        stalled.connect(("127.0.0.1", member.port))
        stalled.sendall(head.encode() + data)
        stalled.recv(1)
        wait_for_usage(member, lambda used: used > 1 << 20, account)
        with ThreadPoolExecutor(1) as pool:
            monkeypatch.setattr(buffer_budget, "STALL_CHECKS", 1)
            response = pool.submit(fetch, member, method, path, body)
            while metric(member, ABORTED) == aborted:
                assert not response.done() or metric(member, ABORTED) > aborted
                time.sleep(0.02)
            monkeypatch.undo()
    assert json.dumps(json.loads(response.result())).count('"value"') == KEYS
    wait_for_usage(member, lambda used: used == 0, account)


def test_concurrent_grpc_reads_that_exceed_the_budget_all_succeed(member):
    def read(_):
        with member.client() as client:
            return len(list(client.range(prefix="/d/")))

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(read, range(4))) == [KEYS] * 4
    wait_for_usage(member, lambda used: used == 0)
