"""Requests that are decoded in steps get the same responses as small requests."""

import json
from base64 import b64encode
from itertools import count
from urllib.parse import quote_from_bytes

import pytest

from petcd.api.v2.form import URLENCODED, form_of, form_steps
from petcd.base.steps import finish
from petcd.client.errors import ClientError
from petcd.transport.http import HttpRequest
from petcd.transport.http1.web_socket import TEXT, WebSocketReader
from petcd.wire import auth as a
from petcd.wire import kv, lease
from petcd.wire.fast.hot import parse_internal
from tests.support.members.server_cluster import ServerCluster
from tests.support.protocols.large_requests import nested_txn
from tests.unit.transport.test_web_socket import sent

KV, AUTH = b"/etcdserverpb.KV/", b"/etcdserverpb.Auth/"
LEASE = b"/etcdserverpb.Lease/"
PADDING = b"\x78\1" * 5_000


def many_puts(*first: bytes) -> kv.TxnRequest:
    keys = (first[n] if n < len(first) else b"t%d" % n for n in count())
    return nested_txn((kv.RequestOp(request_put=kv.PutRequest(key=key)) for key in keys), 20_000)


def test_a_padded_put_is_applied(start) -> None:
    running = start()
    body = kv.PutRequest(key=b"k", value=b"v").encode()
    running.connection.unary(KV + b"Put", PADDING + body, 10)
    assert running.call(KV + b"Range", kv.RangeRequest(key=b"k"), kv.RangeResponse).count == 1
    with pytest.raises(ClientError, match="error unmarshalling request"):
        running.connection.unary(KV + b"Put", PADDING + body[:-1], 10)


def test_a_padded_message_keeps_its_place_in_a_stream(start) -> None:
    stream = start().connection.stream(b"/etcdserverpb.Lease/LeaseKeepAlive")
    for number in range(1, 41):
        body = lease.LeaseKeepAliveRequest(ID=number).encode()
        stream.send(body + PADDING * (number % 4 == 1), last=number == 40)
    responses = iter(lambda: stream.receive(10), None)
    assert [lease.LeaseKeepAliveResponse.decode(one).ID for one in responses] == [*range(1, 41)]


def test_a_large_transaction_is_checked_like_a_small_transaction(start) -> None:
    running = start()
    assert running.call(KV + b"Txn", many_puts(), kv.TxnResponse).succeeded
    for request, error in (
        (many_puts(b"t1000"), "duplicate key"),
        (many_puts(b""), "key is not provided"),
        (kv.TxnRequest(success=[kv.RequestOp()] * 50_000), "too many operations"),
    ):
        with pytest.raises(ClientError, match=error):
            running.call(KV + b"Txn", request, kv.TxnResponse)
    assert running.server.engine.memory.requests.used_bytes == 0


@pytest.mark.parametrize("padding", [b"", PADDING], ids=["canonical", "padded"])
def test_a_large_transaction_is_proposed_canonically_and_decoded_only_once(start, padding) -> None:
    running, body, seen = start(), many_puts().encode(), []
    applier = running.server.engine.member.applier
    applier.before_entry = lambda _, data: seen.append(
        (parse_internal(data)[2], len(applier._decoded))
    )
    running.connection.unary(KV + b"Txn", body + padding, 10)
    assert (body, 1) in seen and not applier._decoded


def test_a_large_transaction_needs_permission_for_every_key(start) -> None:
    running = start()
    permission = a.Permission(permType=a.PermissionType.WRITE, key=b"t", range_end=b"u")
    readable = a.Permission(key=b"absent")
    for name, request in (
        (b"UserAdd", a.AuthUserAddRequest(name="root", password="x")),
        (b"UserGrantRole", a.AuthUserGrantRoleRequest(user="root", role="root")),
        (b"UserAdd", a.AuthUserAddRequest(name="ann", password="x")),
        (b"RoleAdd", a.AuthRoleAddRequest(name="t")),
        (b"RoleGrantPermission", a.AuthRoleGrantPermissionRequest(name="t", perm=permission)),
        (b"RoleGrantPermission", a.AuthRoleGrantPermissionRequest(name="t", perm=readable)),
        (b"UserGrantRole", a.AuthUserGrantRoleRequest(user="ann", role="t")),
        (b"AuthEnable", a.AuthEnableRequest()),
    ):
        running.connection.unary(AUTH + name, request.encode(), 10)
    login = a.AuthenticateRequest(name="ann", password="x")
    token = running.call(AUTH + b"Authenticate", login, a.AuthenticateResponse).token
    metadata = ((b"token", token.encode()),)
    running.connection.unary(KV + b"Txn", many_puts().encode(), 10, metadata)
    proposed = running.server.engine.member.committed_index
    with pytest.raises(ClientError, match="permission denied"):
        running.connection.unary(KV + b"Txn", many_puts(b"other").encode(), 10, metadata)
    assert running.server.engine.member.committed_index == proposed


def test_a_long_v2_value_is_stored_and_returned_unchanged(start) -> None:
    running = start(enable_v2=True)
    value = 'a€"\x01 &' * 20_000
    body = b"x=1&value=" + quote_from_bytes(value.encode()).encode()
    head = f"PUT /v2/keys/a HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\nContent-Type: "
    for _ in range(2):
        event = json.loads(running.http(head + URLENCODED.decode(), body)[1])
    assert event["node"]["value"] == event["prevNode"]["value"] == value


@pytest.mark.parametrize("tail", [b"", b"%", b"%4&ttl=1", b"%+z", b"&ttl=%31&ttl=2", b"&a%=1"])
@pytest.mark.parametrize(
    "head", [b"value=", b"value=x", b"value=xx", b"", b"ttl&" * 9_000], ids=len
)
def test_a_long_form_is_parsed_like_a_short_form(head: bytes, tail: bytes) -> None:
    body = head + b"%41+" * 10_000 + tail
    request = HttpRequest("PUT", "/", [(b"content-type", URLENCODED)], body, "")
    names = (b"value", b"ttl", b"dir")
    whole, stepwise = form_of(request, b"dir=1"), finish(form_steps(request, b"dir=1", names))
    assert stepwise.error == whole.error
    assert whole.error or [*map(stepwise.get, names)] == [*map(whole.get, names)]


def test_a_web_socket_frame_is_unmasked_as_it_arrives() -> None:
    payload = b64encode(bytes(range(256)) * 4)
    data, reader = sent(TEXT, payload) * 2, WebSocketReader(1 << 20)
    messages = [one for at in range(0, len(data), 7) for one in reader.feed(data[at : at + 7])]
    assert messages == [(TEXT, payload)] * 2


def test_a_follower_lists_the_many_keys_of_a_lease(tmp_path) -> None:
    cluster = ServerCluster(tmp_path, ["a", "b"])
    try:
        cluster.start("a", "b")
        grant = lease.LeaseGrantRequest(ID=7, TTL=600)
        cluster.call("a", LEASE + b"LeaseGrant", grant, lease.LeaseGrantResponse)
        puts = (kv.RequestOp(request_put=kv.PutRequest(key=b"%05d" % n, lease=7)) for n in count())
        cluster.call("a", KV + b"Txn", nested_txn(puts, 40_000), kv.TxnResponse)
        query = lease.LeaseTimeToLiveRequest(ID=7, keys=True)
        for name in "ab":
            path = LEASE + b"LeaseTimeToLive"
            keys = cluster.call(name, path, query, lease.LeaseTimeToLiveResponse).keys
            assert len(keys) > 2_000 and keys == [b"%05d" % n for n in range(len(keys))]
    finally:
        cluster.close()
