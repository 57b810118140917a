"""Each kind of request under each alarm, and at the exact limit of the quota."""

import pytest

from petcd.core.member import apply
from petcd.core.member.alarms import ALARM, AlarmStore
from petcd.core.member.errors import ClusterCorrupt, NoSpace
from petcd.core.member.quota import Quota
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.maintenance import AlarmType
from petcd.wire.v2request import Request

PUT = RequestOp(request_put=PutRequest(key=b"k"))
DELETE = RequestOp(request_delete_range=DeleteRangeRequest(key=b"other"))
NESTED = RequestOp(request_txn=TxnRequest(success=[PUT]))
V2_PUT, V2_SYNC = Request(Method="PUT", Path="/1/a"), Request(Method="SYNC")
each_request = pytest.mark.parametrize(
    ("field", "message", "cost_bytes"),
    [
        (apply.PUT, PUT.request_put, 257),
        (apply.TXN, TxnRequest(success=[PUT]), 257),
        (apply.TXN, TxnRequest(failure=[NESTED]), 257),
        (apply.TXN, TxnRequest(failure=[PUT, *[DELETE] * 600]), 257),
        (apply.LEASE_GRANT, LeaseGrantRequest(ID=1, TTL=5), 64),
        (apply.V2, V2_PUT, 256 + len(V2_PUT.encode())),
        (apply.V2, V2_SYNC, 0),
        (apply.TXN, TxnRequest(success=[DELETE]), 0),
        (apply.DELETE_RANGE, DELETE.request_delete_range, 0),
        (apply.LEASE_REVOKE, LeaseRevokeRequest(ID=1), 0),
        (apply.COMPACTION, CompactionRequest(revision=1), 0),
    ],
)


@each_request
def test_nospace_rejects_what_adds_data_and_corrupt_rejects_all(rig, field, message, cost_bytes):
    rig.member.alarms.activate(1, AlarmType.NOSPACE)
    assert isinstance(rig.request(field, message), NoSpace) == bool(cost_bytes)
    rig.member.alarms.activate(1, AlarmType.CORRUPT)
    assert isinstance(rig.request(field, message), ClusterCorrupt)


@each_request
def test_only_the_alarm_rejects_an_entry_for_lack_of_space(rig, field, message, cost_bytes):
    rig.member.applier.quota = Quota(1)
    assert not isinstance(rig.request(field, message), NoSpace)


def test_the_nospace_alarm_clears_only_below_nine_tenths_of_the_quota():
    assert Quota(1000).may_clear_alarm(899) and not Quota(1000).may_clear_alarm(900)


def test_alarms_are_counted_once_and_reloaded_without_undecodable_rows(rig):
    alarms, loaded = AlarmStore(rig.backend), AlarmStore(rig.backend)
    rig.backend.put(ALARM, b"\x08", b"")
    for change, count in ((alarms.activate, 1), (alarms.activate, 1), (alarms.deactivate, 2)):
        change(1, AlarmType.CORRUPT)
        loaded.load()
        assert (alarms.changes, loaded.get(), loaded.corrupt) == (count, alarms.get(), count == 1)


def test_an_undecodable_entry_is_announced_and_stops_the_member(rig):
    announced, data = {}, internal_request(1, apply.LEASE_GRANT, b"\xff")
    rig.member.applier.before_entry = announced.__setitem__
    with pytest.raises(apply.UnreadableEntry):
        rig.member.applier.apply(data, 9)
    assert announced == {9: data}


def test_the_cache_of_decoded_transactions_fills_again_after_an_overflow(rig, monkeypatch):
    monkeypatch.setattr(apply, "REMEMBERED_BYTES_MAX", 2 * apply.REMEMBERED_OVERHEAD_BYTES)
    applier = rig.member.applier
    for number in range(1, 5):  # only the cached form of each transaction has a put
        applier.remember(number, b"", TxnRequest(success=[PUT]))
    for number, revision in ((1, 1), (2, 1), (3, 2), (4, 3)):
        applier.apply(internal_request(number, apply.TXN, b""))
        assert applier.store.revision == revision
