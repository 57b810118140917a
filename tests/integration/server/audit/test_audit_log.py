"""The audit log of a running member: what it records, and what it must never contain."""

import base64
import json
import os
import stat
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from petcd.client import methods as m
from petcd.client.errors import ClientError
from petcd.server.audit import AuditLog
from petcd.server.audit import lines as lines_module
from petcd.server.audit import log as log_module
from petcd.server.audit.lines import Answered
from petcd.server.audit.log import AuditFile
from petcd.wire import auth as a
from petcd.wire import kv
from petcd.wire.fast.hot import header_bytes, header_prefix, put_response
from petcd.wire.header import ResponseHeader
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
)
from petcd.wire.maintenance import SnapshotRequest
from petcd.wire.outlines import outline
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse

SECRET = "s3cret"


class Audited:
    """A member with an audit log."""

    def __init__(self, start, folder, **settings) -> None:
        self.path = folder / "audit.log"
        self.member = start(audit_log=str(self.path), **settings)

    def lines(self) -> list[dict]:
        """The lines for calls, read after the member has stopped."""
        self.member.stop()
        text = self.path.read_text()
        assert SECRET not in text
        assert base64.b64encode(SECRET.encode()).decode() not in text
        return [json.loads(line) for line in text.splitlines()]

    def put(self, key: bytes) -> kv.PutResponse:
        request = kv.PutRequest(key=key, value=SECRET.encode())
        return self.member.call(m.PUT, request, kv.PutResponse)


@pytest.fixture
def audited(start, tmp_path) -> Audited:
    return Audited(start, tmp_path)


def test_plain_key_routes_are_audited_as_their_underlying_rpcs(audited) -> None:
    length = f"Content-Length: {len(SECRET)}"
    head = f"PUT /v3/keys/a HTTP/1.1\r\nHost: localhost\r\n{length}\r\nIf-None-Match: *"
    assert [audited.member.http(head, SECRET.encode())[0] for _ in range(2)] == [200, 412]
    assert audited.member.http("GET /v3/keys/a HTTP/1.1\r\nHost: localhost")[0] == 200
    calls = [line["call"] for line in audited.lines()]
    assert calls == ["/etcdserverpb.KV/Txn", "/etcdserverpb.KV/Txn", "/etcdserverpb.KV/Range"]


def short(line: dict) -> tuple:
    """What a line says besides when and where from."""
    revisions = line.get("revision_before"), line.get("revision_after")
    return line["call"].rpartition("/")[2], line["outcome"], *revisions


def test_each_write_has_a_line_with_its_key_and_both_revisions(audited) -> None:
    after = audited.put(b"a").header.revision
    audited.put(b"\xff")
    delete = kv.DeleteRangeRequest(key=b"x", range_end=b"y")
    audited.member.call(m.DELETE_RANGE, delete, kv.DeleteRangeResponse)
    put, binary, deleted = audited.lines()
    assert short(put) == ("Put", "OK", after - 1, after)
    assert put["keys"] == [{"op": "put", "key": "a"}]
    assert put["remote"].startswith("127.0.0.1:") and put["ts"].endswith("Z")
    assert binary["keys"] == [{"op": "put", "key_base64": "/w=="}]
    assert short(deleted) == ("DeleteRange", "OK", after + 1, after + 1)  # there was nothing
    assert deleted["keys"] == [{"op": "delete", "key": "x", "range_end": "y"}]


def test_a_transaction_lists_all_keys_and_marks_the_untouched_ones(audited) -> None:
    def put(key: bytes) -> kv.RequestOp:
        return kv.RequestOp(request_put=kv.PutRequest(key=key, value=SECRET.encode()))

    inner = kv.TxnRequest(success=[put(b"in")], failure=[put(b"not")])
    compare = kv.Compare(key=b"c", target=kv.CompareTarget.VALUE, value=SECRET.encode())
    request = kv.TxnRequest(
        compare=[compare],
        success=[put(b"no")],
        failure=[
            kv.RequestOp(request_txn=inner),
            kv.RequestOp(request_range=kv.RangeRequest(key=b"r", range_end=b"\0")),
        ],
    )
    after = audited.member.call(m.TXN, request, kv.TxnResponse).header.revision
    (line,) = audited.lines()
    assert line["keys"] == [
        {"op": "compare", "key": "c"},
        {"op": "put", "key": "no", "done": False},
        {"op": "put", "key": "in"},
        {"op": "put", "key": "not", "done": False},
        {"op": "range", "key": "r", "range_end": "\0"},
    ]
    assert short(line) == ("Txn", "OK", after - 1, after) and line["succeeded"] is False


def test_writes_with_large_responses_have_both_revisions_too(audited) -> None:
    call, value = audited.member.call, SECRET.encode() * 60_000
    for key in (b"l1", b"l2", b"l3"):
        call(m.PUT, kv.PutRequest(key=key, value=value), kv.PutResponse)
    everything = {"key": b"l", "range_end": b"m"}
    read = kv.RequestOp(request_range=kv.RangeRequest(**everything))
    put = kv.RequestOp(request_put=kv.PutRequest(key=b"k"))
    inner = kv.TxnRequest(success=[put, read], failure=[read])
    txn = kv.TxnRequest(success=[read, kv.RequestOp(request_txn=inner)], failure=[put])
    told = call(m.TXN, txn, kv.TxnResponse)
    after = told.header.revision
    assert len(told.encode()) > 2 * 3 * len(value)
    delete = kv.DeleteRangeRequest(**everything, prev_kv=True)
    assert len(call(m.DELETE_RANGE, delete, kv.DeleteRangeResponse).prev_kvs) == 3
    *_, transaction, deletion = audited.lines()
    assert short(transaction) == ("Txn", "OK", after - 1, after) and transaction["succeeded"]
    assert [key.get("done") for key in transaction["keys"]] == [None, None, None, False, False]
    assert short(deletion) == ("DeleteRange", "OK", after, after + 1)


def test_an_outline_omits_key_values_for_any_chunking_of_the_response() -> None:
    pair, header = kv.KeyValue(key=b"k", value=b"v" * 300), ResponseHeader(revision=7)

    def answer(pairs: list[kv.KeyValue], prev: kv.KeyValue | None) -> kv.TxnResponse:
        delete = kv.DeleteRangeResponse(header=header, deleted=300, prev_kvs=pairs)
        put = kv.PutResponse(prev_kv=prev)
        operations = [
            kv.ResponseOp(),
            kv.ResponseOp(response_range=kv.RangeResponse(kvs=pairs)),
            kv.ResponseOp(response_put=put),
            kv.ResponseOp(response_delete_range=delete),
        ]
        inner = kv.ResponseOp(response_txn=kv.TxnResponse(succeeded=True, responses=operations))
        return kv.TxnResponse(header=header, responses=[*operations, inner])

    whole, expected = answer([pair, pair], pair).encode(), answer([], None).encode()
    for size in (1, 2, 3, 100, len(whole)):
        parts = [whole[at : at + size] for at in range(0, len(whole), size)]
        assert outline("Txn", parts) == expected


def test_a_lease_revocation_lists_the_deleted_keys(audited) -> None:
    call = audited.member.call
    lease_id = call(m.LEASE_GRANT, LeaseGrantRequest(TTL=60), LeaseGrantResponse).ID
    call(m.PUT, kv.PutRequest(key=b"k", lease=lease_id), kv.PutResponse)
    call(m.LEASE_REVOKE, LeaseRevokeRequest(ID=lease_id), LeaseRevokeResponse)
    grant, put, revoked = audited.lines()
    assert grant["request"] == "TTL:60"
    assert revoked["keys"] == [{"op": "delete", "key": "k"}]
    assert revoked["revision_before"] == put["revision_after"]
    assert revoked["revision_after"] == put["revision_after"] + 1


def test_logins_and_denials_are_audited_without_passwords_or_tokens(start, tmp_path) -> None:
    audited = Audited(start, tmp_path)
    call = audited.member.call
    for name in ("root", "ann"):
        user = a.AuthUserAddRequest(name=name, password=SECRET)
        call(m.USER_ADD, user, a.AuthUserAddResponse)
    grant = a.AuthUserGrantRoleRequest(user="root", role="root")
    call(m.USER_GRANT_ROLE, grant, a.AuthUserGrantRoleResponse)
    call(m.AUTH_ENABLE, a.AuthEnableRequest(), a.AuthEnableResponse)
    login = a.AuthenticateRequest(name="ann", password=SECRET)
    token = call(m.AUTHENTICATE, login, a.AuthenticateResponse).token
    wrong = a.AuthenticateRequest(name="ann", password=SECRET + "!")
    with pytest.raises(ClientError):
        call(m.AUTHENTICATE, wrong, a.AuthenticateResponse)
    body = kv.PutRequest(key=b"k", value=SECRET.encode()).encode()
    for metadata in (((b"token", token.encode()),), ()):
        with pytest.raises(ClientError):
            audited.member.connection.unary(m.PUT, body, 10.0, metadata=metadata)
    lines = audited.lines()
    assert token not in audited.path.read_text()
    assert lines[0]["request"] == 'name:"root"'
    seen = [(*short(line)[:2], line["user"], line.get("error", "")) for line in lines[-4:]]
    failed = "etcdserver: authentication failed, invalid user ID or password"
    assert seen == [
        ("Authenticate", "OK", "ann", ""),
        ("Authenticate", "InvalidArgument", "ann", failed),
        ("Put", "PermissionDenied", "ann", "etcdserver: permission denied"),
        ("Put", "InvalidArgument", "", "etcdserver: user name is empty"),
    ]
    assert all(line["keys"] == [{"op": "put", "key": "k"}] for line in lines[-2:])


def test_v2_requests_are_audited(audited) -> None:
    def ask(method: str, target: str, body: str = "") -> None:
        head = f"{method} {target} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n"
        form = "Content-Type: application/x-www-form-urlencoded\r\n"
        named = base64.b64encode(f"ann:{SECRET}".encode()).decode()
        audited.member.http(f"{head}{form}Authorization: Basic {named}", body.encode())

    ask("PUT", f"/v2/keys/d%2Fa?prevValue={SECRET}", f"value={SECRET}")
    ask("PUT", "/v2/keys/d/a", f"value={SECRET}")
    ask("POST", "/v2/keys/q", f"value={SECRET}")
    ask("GET", "/v2/keys/d?recursive=true")
    ask("DELETE", "/v2/keys/d?recursive=true")
    ask("GET", "/v2/members")
    ask("PUT", "/v2/auth/users/bob", json.dumps({"user": "bob", "password": SECRET}))
    lines = audited.lines()
    assert {line["user"] for line in lines} == {"ann"}
    missing, put, created, got, deleted, members, user = lines
    assert user["call"] == "PUT /v2/auth/users/bob"
    assert (missing["outcome"], missing["error"]) == ("404", "Key not found")
    assert missing["keys"] == put["keys"] == [{"op": "put", "key": "/d/a"}]
    assert put["call"] == "PUT /v2/keys" and put["outcome"] == "201"
    assert put["revision_before"] + 1 == put["revision_after"] == created["revision_before"]
    assert created["keys"][0]["key"].startswith("/q/0000")
    assert got["keys"] == [{"op": "get", "key": "/d", "recursive": True}]
    assert "revision_after" not in got
    assert deleted["keys"] == [{"op": "delete", "key": "/d", "recursive": True}]
    assert (members["call"], members["outcome"]) == ("GET /v2/members", "200")


def test_the_file_is_owner_only_and_is_reopened_after_it_was_moved(audited) -> None:
    audited.put(b"a")
    audited.member.on_loop(_flushed(audited.member.server))
    moved = audited.path.with_suffix(".1")
    os.rename(audited.path, moved)
    audited.member._loop.call_soon_threadsafe(audited.member.server.reopen_logs)
    audited.put(b"b")
    (line,) = audited.lines()
    assert line["keys"] == [{"op": "put", "key": "b"}]
    assert json.loads(moved.read_text())["keys"] == [{"op": "put", "key": "a"}]
    assert stat.S_IMODE(audited.path.stat().st_mode) == 0o600


async def _flushed(server) -> None:
    """The lines so far are handed to the worker."""
    server._resources.audit._submit_batch()


def test_watches_renewals_and_snapshots_are_audited_once_each(audited) -> None:
    call, connection = audited.member.call, audited.member.connection
    lease_id = call(m.LEASE_GRANT, LeaseGrantRequest(TTL=60), LeaseGrantResponse).ID
    watch = connection.stream(m.WATCH)
    for first, last in ((b"a", b"b"), (b"c", b"")):
        create = WatchCreateRequest(key=first, range_end=last)
        watch.send(WatchRequest(create_request=create).encode())
        assert WatchResponse.decode(watch.receive(10.0)).created
    audited.put(b"a")
    watch.receive(10.0)
    watch.cancel()
    renewals = connection.stream(m.LEASE_KEEP_ALIVE)
    for _ in range(3):
        renewals.send(LeaseKeepAliveRequest(ID=lease_id).encode())
        renewals.receive(10.0)
    renewals.cancel()
    snapshot = connection.stream(m.SNAPSHOT)
    snapshot.send(SnapshotRequest().encode(), last=True)
    while snapshot.receive(10.0) is not None:
        pass
    _, *lines = audited.lines()
    assert [short(line)[:2] for line in lines] == [
        *(("Watch", "OK"), ("Watch", "OK"), ("Put", "OK")),
        *(("LeaseKeepAlive", "OK"), ("Snapshot", "OK")),
    ]
    assert lines[0]["keys"] == [{"op": "watch", "key": "a", "range_end": "b"}]


def test_the_fast_path_writes_the_same_lines_as_the_general_path() -> None:
    start = header_prefix(0xCDF818194E3A8C32, 0x8E9E05C52164694D)
    for revision in (2, 300, 1 << 40):
        put = kv.PutRequest(key='k"\né'.encode(), value=b"v").encode()
        answer = put_response(header_bytes(start, revision, 7), None)
        for path, request in (("Put", put), ("Range", kv.RangeRequest(key=b"k").encode())):
            call = Answered(
                at_s=1.5,
                path=f"/etcdserverpb.KV/{path}",
                user="",
                certificate="",
                remote="",
                request=request,
                answer=answer if path == "Put" else b"",
                code=0,
                text="",
            )
            plain = lines_module.plain_rest(call)
            assert plain == lines_module.rest_of_line(call.rest()) and json.loads("{" + plain[1:])


class Line:
    """Something to write."""

    def line(self) -> str:
        return "{}\n"


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="macOS has no /dev/full")
def test_lines_lost_to_a_full_disk_are_counted() -> None:
    file = AuditFile("/dev/full")
    assert file.write([Line(), Line()], lost=0)[0] == 2
    missing, why = file.write([Line()], lost=2)
    assert missing == 3 and "No space" in why


class Clockwork:
    """A fake loop, worker, file and server log that the test steps manually."""

    def __init__(self) -> None:
        self.due, self.written, self.errors = [], [], []
        self.missing = 0

    def debug(self, message: str, **fields: object) -> None:
        self.ended = fields["warning"]

    def error(self, text, **fields):
        self.errors.append(text)

    def call_later(self, delay_s, callback):
        self.due.append(callback)

    def call_soon_threadsafe(self, callback, *args):
        self.due.append(lambda: callback(*args))

    def submit(self, write, *args):
        done = Future()
        done.set_result(write(*args))
        return done

    def write(self, entries, lost):
        self.written.append((len(entries), lost))
        return self.missing, ""


def test_lines_dropped_by_a_full_buffer_are_reported_with_the_next_write(monkeypatch) -> None:
    monkeypatch.setattr(log_module, "ENTRIES_MAX", 3)
    world = Clockwork()
    log = AuditLog(world, world, world, world)
    for _ in range(5):
        log.note(Line(), 1)
    assert len(world.due) == 1  # one write for all
    world.due.pop()()
    log.note(Line(), log_module.BYTES_MAX + 1)  # fits if the buffer is empty
    log.note(Line(), 1)
    while world.due:
        world.due.pop()()
    log.note(Line(), 1)
    while world.due:
        world.due.pop()()
    assert world.written == [(3, 2), (1, 1), (1, 0)]


def test_a_write_that_is_due_after_the_stop_does_nothing(tmp_path) -> None:
    world = Clockwork()
    log = AuditLog(AuditFile(str(tmp_path / "log")), ThreadPoolExecutor(1), world, world)
    log.note(Line(), 1)
    log.stop()
    world.due.pop()()
    assert (tmp_path / "log").read_text() == "{}\n"


def test_a_file_that_cannot_be_written_is_reported_once_until_it_can() -> None:
    world = Clockwork()
    log = AuditLog(world, world, world, world)
    for missing in (1, 1, 0, 1):
        world.missing = missing
        log.note(Line(), 1)
        while world.due:
            world.due.pop()()
    assert world.written == [(1, 0), (1, 1), (1, 1), (1, 0)]
    assert world.errors == ["cannot write the audit log"] * 2
    assert world.ended == "cannot write the audit log"
