"""Shortcuts with which the bench writes transactions and reads responses, against the real
codecs."""

import pytest

from bench.api_server import (
    ANY_POD,
    OBJECT,
    SUCCEEDED,
    UPDATE,
    create_event,
    only_at,
    pod_key,
    short_lived_pods,
    without_objects,
)
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    Compare,
    CompareTarget,
    KeyValue,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from testkit.requests import varint

pytestmark = pytest.mark.slow

HEADER = ResponseHeader(cluster_id=2**63 + 5, member_id=300, revision=123_456, raft_term=200)


def test_an_update_compares_the_revision_and_reads_the_key_if_it_is_another() -> None:
    key = pod_key(7)
    body = only_at(varint(123_456), key) + UPDATE.replace(ANY_POD, key)
    assert TxnRequest.decode(body) == TxnRequest(
        compare=[Compare(target=CompareTarget.MOD, key=key, mod_revision=123_456)],
        success=[RequestOp(request_put=PutRequest(key=key, value=OBJECT))],
        failure=[RequestOp(request_range=RangeRequest(key=key))],
    )


def test_each_write_of_a_pod_compares_the_revision_of_the_one_before() -> None:
    script = short_lived_pods(iter([0]), [create_event(lease=99)])
    bodies = [next(script)]
    with pytest.raises(StopIteration):
        for revision in range(1, 10):
            bodies.append(script.send(varint(revision)))
    txns = [TxnRequest.decode(body) for body in bodies]
    assert [txn.compare[0].mod_revision for txn in txns] == [0, 1, 2, 3, 0, 4]
    event = txns[4].success[0].request_put
    assert event is not None and event.lease == 99
    assert txns[5].success[0].request_delete_range is not None


def test_only_a_transaction_that_succeeded_gives_its_revision() -> None:
    answer = SUCCEEDED.match(TxnResponse(header=HEADER, succeeded=True).encode())
    assert answer is not None and answer[1] == varint(123_456)
    assert SUCCEEDED.match(TxnResponse(header=HEADER).encode()) is None
    assert SUCCEEDED.match(b"") is None


def test_a_page_is_read_without_its_objects_in_any_field_order() -> None:
    rest = RangeResponse(header=HEADER, more=True, count=5_000)
    kvs = [KeyValue(key=pod_key(n), mod_revision=2**40, value=OBJECT) for n in range(3)]
    objects = RangeResponse(kvs=kvs).encode()
    assert without_objects(rest.encode() + objects) == rest
    assert without_objects(objects + rest.encode()) == rest
