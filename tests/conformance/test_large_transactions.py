"""Transactions that petcd handles in several steps give the same responses and rows as on etcd."""

from contextlib import closing
from random import Random

import pytest

from petcd.wire import kv
from petcd.wire.maintenance import HashKVRequest, HashKVResponse
from tests.support.comparison.random_histories import Step
from tests.support.comparison.server_pair import Pair

pytestmark = pytest.mark.real_etcd
KEYS = [b"/k/%d" % number for number in range(3000)]


def swap(keys: list[bytes], version: int) -> kv.TxnRequest:
    return kv.TxnRequest(
        compare=[kv.Compare(key=key, version=version) for key in keys],
        success=[kv.RequestOp(request_put=kv.PutRequest(key=key, value=key * 9)) for key in keys],
        failure=[kv.RequestOp(request_range=kv.RangeRequest(key=key)) for key in keys],
    )


def deletes(keys: list[bytes]) -> kv.TxnRequest:
    requests = [kv.DeleteRangeRequest(key=key, prev_kv=key.endswith(b"777")) for key in keys]
    return kv.TxnRequest(success=[kv.RequestOp(request_delete_range=each) for each in requests])


def test_large_swaps_and_unordered_deletes_have_the_effects_that_they_have_on_etcd() -> None:
    repeating = [b"absent", *Random(1).choices(KEYS, k=5000)]
    requests = [swap(KEYS, 0), swap(KEYS[:128], 1), swap(KEYS[:128], 1), deletes(repeating)]
    steps = [Step("/etcdserverpb.KV/Txn", request, kv.TxnResponse) for request in requests]
    steps.append(Step("/etcdserverpb.Maintenance/HashKV", HashKVRequest(), HashKVResponse))
    with closing(Pair("--max-txn-ops", "10000")) as pair:
        for step in steps:
            ours, theirs = pair.both(step)
            assert isinstance(pair.last, step.response), theirs
            assert ours == theirs
