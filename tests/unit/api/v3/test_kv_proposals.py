"""What a KV request adds to the Raft log, which etcd members also read, and when it completes."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.api.errors import DATA_LOSS
from petcd.api.tasks import Promise, Tasks
from petcd.api.v3.kv import KvService
from petcd.base.errors import Overloaded
from petcd.client.failures import is_response_lost
from petcd.core.member.errors import NoSpace
from petcd.core.mvcc.errors import Compacted, StoreReplaced
from petcd.core.mvcc.store import DeleteOutcome
from petcd.core.mvcc.txn_response import Message, TxnResult
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.fast.hot import parse_internal
from petcd.wire.kv import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.varint import uvarint


class FakeHost:
    """A member that keeps what is proposed."""

    headroom_bytes = max_request_bytes = 1 << 20
    max_txn_ops = 128
    header_prefix = b""
    enabled = False  # users
    membership = SimpleNamespace(has_started_etcd=False, etcd_version=(3, 5))

    def __init__(self):
        self.member = self.store = self.applier = self.maintenance = self.users = self
        self.access = self.large_responses = None
        self.proposed = []
        self.outcome = None
        self.compact_revision = 7
        self.when_done = []
        self.tasks = Tasks(Mock(), pytest.fail)

    def next_request_id(self):
        return 1

    def remember(self, request_id, body, request, objects_bytes):
        assert request.encode() == TxnRequest.decode(body).encode()

    def propose(self, request_id, data, finish, context, caller=None):
        self.proposed.append(parse_internal(data)[2])
        if self.outcome is not None:
            finish(context, self.outcome)

    async def wait_compacted(self, revision):
        compacted = Promise()
        self.when_done.append((revision, compacted.resolve))
        await compacted


class FakeCall:
    text = identity = None

    def fail(self, code, text):
        self.code, self.text = code, text


@pytest.fixture
def host():
    return FakeHost()


def field(tag, body):
    return tag + uvarint(len(body)) + body


# A range end that is there and empty: Go takes it for "all keys from here on" in the log.
DELETE = b"\x0a\1k\x12\0"


def test_an_empty_range_end_is_removed_from_a_proposed_delete(host):
    KvService(host).delete_range(FakeCall(), DELETE)
    assert host.proposed == [DeleteRangeRequest(key=b"k").encode()]


def test_an_empty_range_end_is_removed_from_a_delete_in_a_transaction(host):
    KvService(host).txn(FakeCall(), field(b"\x12", field(b"\x1a", DELETE)))
    delete = RequestOp(request_delete_range=DeleteRangeRequest(key=b"k"))
    assert host.proposed == [TxnRequest(success=[delete]).encode()]


def test_an_empty_range_end_is_removed_from_a_comparison(host):
    put = RequestOp(request_put=PutRequest(key=b"k"))
    compare = Compare(key=b"k", version=1)
    body = field(b"\x0a", compare.encode() + b"\x82\4\0") + TxnRequest(success=[put]).encode()
    KvService(host).txn(FakeCall(), body)
    assert host.proposed == [TxnRequest(compare=[compare], success=[put]).encode()]


@pytest.mark.parametrize("compare", [[], [Compare(key=b"k", version=1)]], ids=["plain", "guarded"])
def test_puts_that_exceed_the_quota_are_not_proposed(host, compare):
    puts = [RequestOp(request_put=PutRequest(key=key, value=bytes(500))) for key in (b"a", b"b")]
    call, alarms = FakeCall(), []
    host.headroom_bytes, host.raise_nospace = 1000, lambda: alarms.append("NOSPACE")
    KvService(host).txn(call, TxnRequest(compare=compare, success=puts).encode())
    assert call.text == "etcdserver: mvcc: database space exceeded"
    assert (host.proposed, alarms) == ([], ["NOSPACE"])


def test_a_put_that_an_alarm_has_rejected_does_not_raise_it_again(host):
    call, alarms = FakeCall(), []
    host.outcome, host.raise_nospace = NoSpace(), lambda: alarms.append("NOSPACE")
    host.callers = SimpleNamespace(should_retry=lambda *_: False)
    KvService(host).put(call, PutRequest(key=b"k").encode())
    assert (call.text, len(alarms)) == ("etcdserver: mvcc: database space exceeded", 0)


def test_a_repeated_physical_compaction_fails_after_the_running_one_completes(host):
    host.outcome = Compacted(5, 7)
    host.measure_headroom = lambda: None
    call, router = FakeCall(), Router()
    KvService(host).register(router)
    compact = router.find(rpcs.KV["Compact"].path).handler
    compact(call, CompactionRequest(revision=5, physical=True).encode())
    [(revision, done)] = host.when_done
    assert revision == 7 and call.text is None
    done()
    assert call.text == "etcdserver: mvcc: required revision has been compacted"
    compact(call, CompactionRequest(revision=5).encode())
    assert len(host.when_done) == 1


@pytest.mark.parametrize("method", ["delete_range", "txn"])
@pytest.mark.parametrize("error", [StoreReplaced(), Overloaded("retry later"), MemoryError()])
def test_an_applied_write_whose_response_is_lost_gets_a_status_that_no_client_retries(
    host, method, error
):
    host.delete_response_steps = host.txn_response_steps = lambda outcome: None
    pins = []
    host.pin = lambda revision: pins.append(revision) or SimpleNamespace(release=pins.pop)
    host.write_responses = SimpleNamespace(
        read=lambda c, s, done, context, **k: done(context, error)
    )
    if method == "txn":
        host.outcome = TxnResult(2, True, Message(b"", []))
        request = TxnRequest(success=[RequestOp(request_delete_range=DeleteRangeRequest(key=b"k"))])
    else:
        host.outcome = DeleteOutcome(2, 1, [])
        host.outcome.unread = object()
        request = DeleteRangeRequest(key=b"k", prev_kv=True)
    call = FakeCall()
    getattr(KvService(host), method)(call, request.encode())
    assert call.code == DATA_LOSS and not pins
    assert is_response_lost(call.text)
