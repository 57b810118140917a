"""Limits per tenant, through a running member."""

import asyncio
import base64
import json
import random
import time
import urllib.error
import urllib.request
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

import petcd
from petcd.api.tenants.limits import (
    CREDIT_MAX,
    PROMPT_REJECTIONS_PER_S,
    LimitExceeded,
    TenantLimits,
    TenantSettings,
)
from petcd.base.steps import finish
from petcd.client.errors import ResourceExhausted
from petcd.core.lease import Lessor
from petcd.core.member.errors import TimedOut
from petcd.core.mvcc.store import Store
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.storage.memory import MemoryBackend
from petcd.wire.fast.hot import internal_put
from petcd.wire.kv import PutRequest, RangeRequest
from testkit.connection import GrpcError, connect, literal
from testkit.polling import wait_until


def http(server, method, path, body=None, headers=()):
    request = urllib.request.Request(server.endpoint + path, body, dict(headers), method=method)
    try:
        with urllib.request.urlopen(request, timeout=20) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def b64(data):
    return base64.b64encode(data).decode()


def txn(server, operation, headers=()):
    return http(
        server, "POST", "/v3/kv/txn", json.dumps({"success": [operation]}).encode(), headers
    )


def wait_for_usage(server, limit, prefix, expected):
    line = f'petcd_tenant_usage{{limit="{limit}",tenant="{prefix}"}}'
    for _ in range(400):
        lines = http(server, "GET", "/metrics")[1].splitlines()
        found = next(float(each.split()[-1]) for each in lines if each.startswith(line))
        if found == expected:
            return
        time.sleep(0.05)
    raise AssertionError((found, expected))


def test_a_full_prefix_rejects_new_keys_until_keys_are_deleted():
    with petcd.Server(prefix_keys_limits="/a/=2") as server, server.client() as client:
        client.put("/a/1", "x")
        revision = client.put("/a/2", "x").revision
        with pytest.raises(ResourceExhausted, match='"/a/" would exceed its limit of 2 keys'):
            client.put("/a/3", "x")
        put = {"request_txn": {"success": [{"request_put": {"key": b64(b"/a/3")}}]}}
        assert txn(server, put)[0] == 429
        form = {"content-type": "application/x-www-form-urlencoded"}
        for method, path in (("PUT", "/v2/keys/a/3"), ("POST", "/v2/keys/a")):
            status, text = http(server, method, path, b"value=x", form)
            assert (status, json.loads(text)["errorCode"]) == (429, 429)
        assert client.put("/b/1", "x").revision == revision + 1
        client.put("/a/1", "y")
        client.delete("/a/2")
        client.put("/a/3", "x")


def test_a_prefix_rejects_growth_beyond_its_bytes():
    with petcd.Server(prefix_bytes_limits="/a/=1000") as server, server.client() as client:
        client.put("/a/1", "x" * 900)
        with pytest.raises(ResourceExhausted, match="limit of 1000 bytes"):
            client.put("/a/1", "x" * 1100)
        client.put("/a/1", "y" * 900)


def gateway(path, body):
    return "POST", f"/v3/{path}", json.dumps(body).encode()


def writes(name, leader):
    """One request for each way to store 100 bytes under the prefix `name`."""
    long = f"{name}{'k' * 100}"
    key, value = b64(long.encode()), b64(b"x" * 100)
    put = {"request_put": {"key": key}}
    never = [{"key": key, "version": 7}]
    form = {"content-type": "application/x-www-form-urlencoded"}
    return [
        gateway("kv/put", {"key": key}),
        gateway("kv/txn", {"compare": never, "failure": [{"request_txn": {"success": [put]}}]}),
        gateway("lock/lock", {"name": b64(f"{long}1".encode())}),
        gateway("election/campaign", {"name": b64(f"{name}c".encode()), "value": value}),
        gateway("election/proclaim", {"leader": leader, "value": value}),
        ("PUT", f"/v2/keys{long}2", b"value=x", form),
        ("PUT", f"/v2/keys{long}3?dir=true"),
        ("PUT", f"/v2/keys{name}a/b/c/d?value="),
        ("POST", f"/v2/keys{name}?value={'x' * 100}"),
    ]


def test_every_api_is_limited():
    with petcd.Server(prefix_bytes_limits="/small/=140,/large/=9000") as server:
        for name, statuses in (("/small/", {429}), ("/large/", {200, 201})):
            campaign = gateway("election/campaign", {"name": b64(f"{name}e".encode())})
            leader = json.loads(http(server, *campaign)[1])["leader"]
            for request in writes(name, leader):
                assert http(server, *request)[0] in statuses, request


def test_concurrent_writes_of_a_user_fill_a_prefix_exactly():
    async def run():
        settings = {"tls": True, "users": {"root": "secret"}, "prefix_keys_limits": "/a/=10"}
        async with petcd.Server(**settings) as server, server.client() as root:
            await root.roles.add("a")
            await root.roles.grant("a", "readwrite", prefix="/a/")
            await root.users.add("alice", "secret")
            await root.users.grant("alice", "a")
            async with server.client(user="alice", password="secret") as alice:
                await alice.put("/a/first", "x")
                puts = [alice.put(f"/a/{number}", "x") for number in range(25)]
                results = await asyncio.gather(*puts, return_exceptions=True)
                assert sum(isinstance(each, ResourceExhausted) for each in results) == 16
                await root.put("/a/root", "x")
                await asyncio.gather(*[alice.put("/a/first", "y") for _ in range(20)])
                await alice.transaction(then=[petcd.Delete("/a/first"), petcd.Put("/a/new", "x")])

    asyncio.run(run())


def test_a_transaction_that_takes_several_steps_is_checked_and_released():
    def puts(name, count):
        keys = [b64(f"/a/{name}{number}".encode()) for number in range(count)]
        return {"request_txn": {"success": [{"request_put": {"key": key}} for key in keys]}}

    with petcd.Server(prefix_keys_limits="/a/=100") as server:
        assert txn(server, puts("x", 101))[0] == 429
        wait_until(lambda: txn(server, puts("y", 100))[0] == 200)
        wait_for_usage(server, "keys", "/a/", 100)


def limit_of_one_key(due, reads):
    """Return limits whose clock stands still. Timers are added to `due`, and reads to `reads`."""
    backend = MemoryBackend()
    store = Store(backend, Lessor(backend=backend))
    applier = SimpleNamespace(users=None, v2=SimpleNamespace(store=store))
    host = SimpleNamespace(
        member=SimpleNamespace(store=store, applier=applier),
        scheduler=Mock(run=lambda steps, done, context, **_: done(context, finish(steps))),
        read=lambda serve, context: reads.append(partial(serve, context)),
        max_txn_ops=128,
    )
    loop = SimpleNamespace(time=lambda: 0, call_later=lambda _, callback: due.append(callback))
    return TenantLimits(TenantSettings({}, {}, {b"/": 1}), host, loop)


def test_each_admitted_write_earns_its_connection_one_immediate_rejection():
    limits = limit_of_one_key([], [])
    worker, producer, other = (SimpleNamespace(share=object()) for _ in range(3))

    def immediate_rejections(caller, key, writes):
        outcomes, data = [], internal_put(1, PutRequest(key=key).encode())
        for _ in range(writes):
            limits.propose(lambda *_: None, 1, data, list.append, outcomes, caller)
        return len(outcomes)

    assert immediate_rejections(worker, b"/a", 30) == 0
    assert immediate_rejections(worker, b"/b", 25) == 25
    assert immediate_rejections(producer, b"/b", 99) == PROMPT_REJECTIONS_PER_S
    assert immediate_rejections(worker, b"/b", 99) == 5
    assert immediate_rejections(other, b"/a", 2 * CREDIT_MAX) == 0
    assert immediate_rejections(other, b"/b", 2 * CREDIT_MAX) == CREDIT_MAX


def test_a_write_that_timed_out_keeps_its_reservation_until_a_read_succeeds():
    due, reads, proposed, outcomes = [], [], [], []
    limits = limit_of_one_key(due, reads)

    def put(key):
        data = internal_put(1, PutRequest(key=key).encode())
        limits.propose(lambda *what: proposed.append(what[2]), 1, data, list.append, outcomes, None)

    put(b"/a")
    proposed.pop()(outcomes, TimedOut())
    for read_outcome in (TimedOut(), None):
        put(b"/b")
        assert isinstance(outcomes.pop(), LimitExceeded)
        due.pop()()
        reads.pop()(read_outcome)
    put(b"/b")
    assert proposed


def test_the_usage_follows_writes_compactions_and_restarts(tmp_path):
    chance, keys = random.Random(1), set()
    settings = {"data_dir": tmp_path, "prefix_keys_limits": "/a/=1000,/a/1=1000"}
    with petcd.Server(**settings) as server, server.client() as client:
        for number in range(200):
            key = f"/{chance.choice('ab')}/{chance.randrange(40)}"
            if chance.random() < 0.3:
                client.delete(key)
                keys.discard(key)
            else:
                revision = client.put(key, "x").revision
                keys.add(key)
            if number == 100:
                client.compact(revision)
        wait_for_usage(server, "keys", "/a/1", sum(key.startswith("/a/1") for key in keys))
    with petcd.Server(**settings) as server:
        wait_for_usage(server, "keys", "/a/", sum(key.startswith("/a/") for key in keys))


def fake_limits(rates):
    loop = SimpleNamespace(now_s=0.0, due=[])
    loop.time = lambda: loop.now_s
    loop.call_later = lambda delay_s, callback: loop.due.append(callback)
    store = SimpleNamespace(revision=1)
    member = SimpleNamespace(
        store=store, applier=SimpleNamespace(users=SimpleNamespace(is_root=lambda user: False))
    )
    host = SimpleNamespace(member=member, scheduler=SimpleNamespace(job=lambda *what: None))
    return TenantLimits(TenantSettings(rates, {}, {}), host, loop), loop


def test_each_user_has_a_rate_of_its_own():
    limits, loop = fake_limits({"alice": 10, "*": 4})

    def admitted(user):
        return sum(limits.count_request(user) is None for _ in range(100))

    assert [admitted(user) for user in ("alice", "bob", "carol", "")] == [10, 4, 4, 100]
    loop.now_s += 0.5
    assert admitted("alice") == 5


def test_a_flood_of_rejections_is_delayed():
    limits, loop = fake_limits({"alice": 1})
    limits.count_request("alice")
    sent = []
    for _ in range(100):
        limits.reject(limits.count_request("alice"), sent.append)
    assert len(sent) == PROMPT_REJECTIONS_PER_S
    for callback in loop.due:
        callback()
    assert len(sent) == 100


def token_of(server, name):
    login = json.dumps({"name": name, "password": "secret"}).encode()
    token = json.loads(http(server, "POST", "/v3/auth/authenticate", login)[1])["token"]
    return {"authorization": token}


async def stream_ranges(server, token):
    connection = await connect(server.port)
    connection.metadata = literal(b"token", token.encode())
    try:
        for _ in range(50):
            await connection.call("/etcdserverpb.KV/RangeStream", RangeRequest(key=b"a").encode())
    finally:
        connection.close()


@pytest.fixture(scope="module")
def limited():
    """A member on which alice may use every key, and send one request per second."""
    with petcd.Server(users={"root": "secret"}, user_rate_limits="*=1") as server:
        root = token_of(server, "root")
        everything = {"permType": "READWRITE", "key": "AA==", "range_end": "AA=="}
        for path, body in (
            ("user/add", {"name": "alice", "password": "secret"}),
            ("role/add", {"name": "all"}),
            ("role/grant", {"name": "all", "perm": everything}),
            ("user/grant", {"user": "alice", "role": "all"}),
        ):
            assert (
                http(server, "POST", f"/v3/auth/{path}", json.dumps(body).encode(), root)[0] == 200
            )
        yield server


def test_a_user_over_the_rate_can_still_delete_and_root_is_exempt(limited):
    server, root = limited, token_of(limited, "root")
    alice, key = token_of(server, "alice"), {"key": b64(b"a")}
    responses = [txn(server, {"request_put": key}, alice) for _ in range(10)]
    assert responses[0][0] == 200
    assert any(
        status == 429 and "limit of 1 requests per second" in text for status, text in responses
    )
    assert 429 in [http(server, "GET", "/v2/keys/a", None, BASIC)[0] for _ in range(5)]
    delete, read_all = {"request_delete_range": key}, {**key, "range_end": "AA=="}
    for request in (
        gateway("kv/range", key),
        gateway("kv/txn", {"success": [{"request_range": read_all}], "failure": [delete]}),
        gateway("election/leader", {"name": key["key"]}),
    ):
        assert any(http(server, *request, alice)[0] == 429 for _ in range(50)), request
    with pytest.raises(GrpcError, match="limit of 1 requests"):
        asyncio.run(stream_ranges(server, alice["authorization"]))
    conditional = gateway("kv/txn", {"success": [delete], "failure": [{"request_range": key}]})
    for _ in range(10):
        assert http(server, *conditional, alice)[0] == 200
        assert http(server, "DELETE", "/v2/keys/a", None, BASIC)[0] == 404
        assert txn(server, {"request_delete_range": key}, alice)[0] == 200
        assert txn(server, {"request_put": key}, root)[0] == 200


KEY = {"key": b64(b"/k")}
READ, DELETE = {"request_range": KEY}, {"request_delete_range": KEY}
NEVER = [{**KEY, "target": "VALUE", "value": b64(b"other")}]
READ_ON_FAILURE = {"compare": NEVER, "success": [DELETE], "failure": [READ]}
EMPTY_RANGE = {"request_delete_range": {**KEY, "range_end": b64(b"/a")}}
BASIC = {"authorization": f"Basic {b64(b'alice:secret')}"}


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/v3/kv/txn", READ_ON_FAILURE),
        ("POST", "/v3/kv/txn", {"success": [READ], "failure": [DELETE]}),
        ("POST", "/v3/kv/txn", {"success": [{"request_txn": READ_ON_FAILURE}]}),
        ("POST", "/v3/kv/txn", {"success": [{"request_txn": {**READ_ON_FAILURE, "failure": []}}]}),
        ("POST", "/v3/kv/txn", {"success": [EMPTY_RANGE, READ]}),
        ("POST", "/v3/lock/lock", {"name": b64(b"lock"), "lease": 404}),
        ("POST", "/v3/election/campaign", {"name": b64(b"lock"), "lease": 404}),
        ("DELETE", "/v3/keys?key=/k", None),
        ("DELETE", "/v2/keys/k?prevValue=other", None),
        ("PUT", "/v2/keys/k?refresh=true&ttl=600&prevIndex=1", None),
        ("PUT", "/v2/keys/k?refresh=true&ttl=600&prevExist=false", None),
        ("POST", "/v2/keys/queue?refresh=true&ttl=600", None),
        ("GET", "/v2/keys/k?wait=true&quorum=true", None),
    ],
)
def test_a_request_that_frees_nothing_counts_whichever_branch_ran(limited, method, path, body):
    root = token_of(limited, "root")
    assert txn(limited, {"request_put": KEY}, root)[0] == 200
    headers = (
        BASIC if path.startswith("/v2/") else {**token_of(limited, "alice"), "if-match": '"1"'}
    )
    data = None if body is None else json.dumps(body).encode()
    assert any(http(limited, method, path, data, headers)[0] == 429 for _ in range(50))
    assert KEY["key"] in txn(limited, READ, root)[1]


def test_a_conditional_delete_that_deletes_is_not_counted(limited, monkeypatch):
    alice, root, counted = token_of(limited, "alice"), token_of(limited, "root"), []
    monkeypatch.setattr(TenantLimits, "count_request", lambda limits, user: counted.append(user))
    on_failure = {"compare": NEVER, "success": [READ], "failure": [DELETE]}
    for request, headers in (
        (gateway("kv/txn", on_failure), alice),
        (gateway("kv/txn", {"success": [{"request_txn": on_failure}]}), alice),
        (("DELETE", "/v2/keys/k?prevValue=1", None), BASIC),
        (("PUT", "/v2/keys/k?refresh=true&ttl=600", None), BASIC),
    ):
        assert txn(limited, {"request_put": {**KEY, "value": b64(b"1")}}, root)[0] == 200
        assert http(limited, *request, headers)[0] == 200
    assert "alice" not in counted
    assert http(limited, "GET", "/v2/keys/k", None, BASIC)[0] == 200 and "alice" in counted


@pytest.mark.parametrize("text", ["/a/", "/a/=0", "=5", "/a/=1GB", "/a/=1,/a/=2"])
def test_an_invalid_limit_is_reported(text):
    with pytest.raises(ConfigError, match='--prefix-bytes-limits: "'):
        load_config([f"--prefix-bytes-limits={text}"], {})
