"""Take on a running member: access during a wait, tenant limits and the audit log."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import pytest

from petcd.client.blocking.channel import Channel
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import ClientError
from petcd.server.config.settings import default_config
from petcd.wire import auth as a
from petcd.wire.kv import PutRequest, RangeRequest, RequestOp
from petcd.wire.take import TakeRequest, TakeResponse
from testkit.polling import wait_until
from tests.integration.server.test_access import DENIED, Secured

TAKE = "/petcd.Claims/Take"
AUTH = replace(default_config("").auth, bcrypt_cost=4)


def request(**fields) -> TakeRequest:
    return TakeRequest(**{"source_prefix": b"b/", "claim_prefix": b"c/", "lease": 5} | fields)


def sources_of(world: Secured):
    return world.member.server.engine.watches.listeners.sources


@pytest.fixture
def secured(start) -> Secured:
    world = Secured(start(auth=AUTH))
    world("Auth/AuthEnable")
    return world


def test_a_denied_call_makes_the_member_track_nothing(secured) -> None:
    for denied in (request(source_prefix=b"y/"), request(claim_prefix=b"y/")):
        assert secured.refusal(TAKE, denied, "ann") == DENIED
    assert len(sources_of(secured)) == 0


@pytest.mark.parametrize("loss", ["permission", "token"])
def test_a_call_that_loses_access_while_it_waits_claims_nothing(secured, loss) -> None:
    tokens = secured.member.server.engine.member.applier.users.tokens
    host, port = secured.member.server.client_addresses[0]
    channel = Channel(endpoints=[parse_endpoint(f"{host}:{port}")])
    with closing(channel), ThreadPoolExecutor(1) as pool:
        body = request(wait_ms=30_000).encode()
        waiting = pool.submit(channel.unary, TAKE.encode(), body, 10.0, secured.metadata("ann"))
        wait_until(lambda: len(sources_of(secured)), "the call")
        if loss == "permission":
            revoke = a.AuthRoleRevokePermissionRequest(role="some", key=b"a", range_end=b"d")
            secured("Auth/RoleRevokePermission", revoke, "root")
            assert waiting.exception().message == DENIED  # without a key that would have woken it
            return
        tokens.ttl_s, ttl_s = -1.0, tokens.ttl_s
        secured("KV/Range", RangeRequest(key=b"a"), "ann")  # This use restarts the token's TTL.
        tokens.ttl_s = ttl_s
        secured("KV/Put", PutRequest(key=b"b/1"), "root")
        assert waiting.exception().message == "etcdserver: invalid auth token"
    assert TakeResponse.decode(secured(TAKE, request(), "root")).kv.version == 2


def test_a_claim_counts_towards_the_limit_of_its_prefix(start) -> None:
    world = Secured(start(auth=AUTH, prefix_keys_limits={"c/": 1}))
    for key in (b"b/1", b"b/2"):
        world("KV/Put", PutRequest(key=key))
    world(TAKE, request())
    with pytest.raises(ClientError, match="limit"):
        world(TAKE, request())


@pytest.mark.parametrize("value_bytes", [1, 1 << 20])
def test_the_audit_log_has_the_keys_and_revisions_but_no_value(
    start, tmp_path, value_bytes
) -> None:
    path = tmp_path / "audit.log"
    world = Secured(start(auth=AUTH, audit_log=str(path)))
    world("KV/Put", PutRequest(key=b"b/1", value=b"v" * value_bytes))
    read = [RequestOp(request_range=RangeRequest(key=b"b/1"))]
    taking = request(claim_value=b"secret", success=read, failure=read)
    taken, empty = (TakeResponse.decode(world(TAKE, taking)) for _ in range(2))
    assert taken.kv == taken.responses[0].response_range.kvs[0]
    assert taken.kv == empty.responses[0].response_range.kvs[0]
    world.member.stop()
    assert "secret" not in path.read_text()
    first, second = map(json.loads, path.read_text().splitlines()[-2:])
    searched = [
        {"op": "range", "key": "b/", "range_end": "b0"},
        {"op": "range", "key": "c/", "range_end": "c0"},
    ]
    claim = [{"op": "put", "key": "c/1"}, {"op": "put", "key": "b/1"}]
    done, skipped = {"op": "range", "key": "b/1"}, {"op": "range", "key": "b/1", "done": False}
    assert first["keys"] == [*searched, *claim, done, skipped]
    assert second["keys"] == [*searched, skipped, done]
    after = taken.header.revision
    assert (first["revision_before"], first["revision_after"]) == (after - 1, after)
    assert (second["revision_before"], second["revision_after"]) == (after, after)
