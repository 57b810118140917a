"""A read that waits in the scheduler's queue starts from the store's state at its first step."""

from types import SimpleNamespace

from petcd.api.v3.kv import KvService
from petcd.wire.kv import RangeRequest, RangeResponse
from tests.support.members.in_memory_cluster import Cluster


def test_a_queued_range_is_not_failed_by_a_compaction_that_overtakes_it(tmp_path):
    cluster = Cluster(["a"], tmp_path)
    cluster.run_until(lambda: cluster["a"].published)
    cluster.put("a", b"k1", b"old")
    cluster.run(0.5)
    engine, responses = cluster["a"].engine, []
    call = SimpleNamespace(
        share=engine.scheduler.new_share(),
        reply=responses.append,
        reply_parts=lambda parts: responses.append(b"".join(parts)),
        fail=lambda code, text: responses.append(text),
    )
    call.share.lane.inline_s = 1.0  # this iteration's budget is used up
    request = RangeRequest(key=b"k", range_end=b"l", serializable=True)
    KvService(engine.runtime).range(call, request.encode())
    assert not responses
    store = engine.member.store
    store.put(b"k1", b"new", 0)
    store.compact(store.revision)
    cluster.run_until(lambda: responses)
    assert isinstance(responses[0], bytes), responses
    assert [kv.value for kv in RangeResponse.decode(responses[0]).kvs] == [b"new"]
