"""The tally and the request sampler stay small, and still find what matters."""

import random
from types import SimpleNamespace

import pytest

from petcd.api.usage import request_keys
from petcd.api.usage.tally import NAME_BYTES_MAX, NAMES_MAX, Tally
from petcd.api.usage.traffic import merge_steps, slow_requests, traffic_steps
from petcd.base.steps import finish
from petcd.transport import call_meter
from petcd.transport.call_meter import CallMeter, Sampler, head_of
from petcd.wire.kv import Compare, PutRequest, RangeRequest, RequestOp, TxnRequest
from petcd.wire.usage import TopRequest, UsageRequest


def test_a_prefix_that_grows_late_and_slowly_is_found_among_too_many():
    tally = Tally(UsageRequest())
    for number in range(NAMES_MAX):
        tally.add(b"/early%d/k" % number, 1000, False, False)
    for number in range(10 * NAMES_MAX):
        tally.add(b"/late%d/k" % number, 200, False, False)
        if number % 300 == 0:
            tally.add(b"/heavy/k", 140, False, False)
    found = tally.response(1, 1.0)
    assert found.prefixes[0].name == b"/heavy/" and found.history_keys[0].name == b"/heavy/k"
    assert found.rewritten_keys[0].name == b"/heavy/k"
    assert found.has_many_prefixes and found.has_many_keys
    assert found.total.history_bytes == NAMES_MAX * 3000 + 35 * 140
    assert found.prefixes[0].history_bytes + found.other.history_bytes == found.total.history_bytes
    tables = (tally._prefixes, tally._by_history, tally._by_rewrites)
    assert max(len(table.entries) for table in tables) <= NAMES_MAX


def test_long_keys_without_separators_share_one_row_and_are_cut():
    tally = Tally(UsageRequest())
    for number in range(1000):
        tally.add(b"%04d" % number * 100 + b"/x", number + 1, True, False)
    found = tally.response(3, 1.0)
    assert [(each.name, each.keys, each.is_direct) for each in found.prefixes] == [
        (b"", 1000, True)
    ]
    assert [each.live_bytes for each in found.largest_keys] == [1000, 999, 998]
    assert all(each.is_cut and len(each.name) == NAME_BYTES_MAX for each in found.largest_keys)


def call_from(peer, user=""):
    return SimpleNamespace(peer=peer, identity=SimpleNamespace(user=user) if user else None)


def top_of(*samplers, **request):
    now_s = max(sampler.samples[-1].at_s for sampler in samplers)
    for sample in (sample for sampler in samplers for sample in sampler.samples):
        sample.at_s = now_s
    reports = [finish(traffic_steps(s.samples, TopRequest(**request), now_s)) for s in samplers]
    return finish(merge_steps(reports, 3))


def test_samples_estimate_the_busy_client_and_never_miss_a_large_response(monkeypatch):
    monkeypatch.setattr(call_meter, "random", random.Random(1).random)
    sampler = Sampler(1.0)
    puts = CallMeter(sampler, "Put", request_keys.write, False)
    reads = CallMeter(sampler, "Range", request_keys.read, False)
    busy, head = call_from("10.0.0.1:1", "app"), PutRequest(key=b"/a/b/c").encode()
    for _ in range(5):
        sampler.restart()
        for number in range(10_000):  # the strict alternation must not hide either client
            puts.note(busy, head, 1, 100, 10, 0.0)
            puts.note(call_from(f"10.1.{number}:1", f"u{number}"), b"", 1, 100, 10, 0.0)
        reads.note(call_from("10.0.0.2:1"), head, 1, 10, 1 << 20, 0.0)
    assert len(sampler.samples) < 3000
    found = top_of(sampler)
    writer, reader = found.connections[:2]
    assert (writer.client, writer.user, writer.prefix) == ("10.0.0.1:1", "app", b"/a/b/")
    assert writer.writes == pytest.approx(50_000, rel=0.1)
    assert (reader.method, reader.requests, reader.sent_bytes) == ("Range", 5, 5 << 20)
    assert found.total.requests == pytest.approx(100_000, rel=0.1)
    assert found.is_sampled and found.is_truncated


def test_members_add_up_and_a_quiet_member_counts_exactly():
    samplers = [Sampler(1.0), Sampler(1.0)]
    for sampler, count in zip(samplers, (3, 4), strict=True):
        meter = CallMeter(sampler, "Put", request_keys.write, False)
        for port in range(count):
            meter.note(call_from(f"[::1]:{port}", "ann"), PutRequest(key=b"k").encode(), 1, 5, 7, 0)
        meter.note(call_from("10.0.0.9:1", "bob"), b"", 1, 5, 7, 0)
    found = top_of(*samplers, only_user="ann")
    (client,) = found.clients
    assert (client.client, client.writes, client.sent_bytes) == ("[::1]", 7, 49)
    assert found.total.requests == 7 and not found.is_sampled


def test_a_slow_request_is_kept_even_if_it_is_not_sampled_unless_it_waits_by_design():
    sampler = Sampler(0.3)
    sampler.interval = sampler._units_left = 1 << 20
    for name, may_wait, took_s in (("Put", False, 0.5), ("Put", False, 0.2), ("Lock", True, 9.0)):
        meter = CallMeter(sampler, name, request_keys.write, may_wait)
        meter.note(call_from("h:1"), PutRequest(key=b"k").encode(), 1, 1, 1, took_s)
    (slow,) = slow_requests(sampler.slow, TopRequest(), sampler.slow[0].at_s)
    assert (slow.method, slow.key, slow.took_ms) == ("Put", b"k", 500) and not sampler.samples


def test_a_transaction_is_described_by_its_first_write():
    read = RequestOp(request_range=RangeRequest(key=b"read"))
    put = RequestOp(request_put=PutRequest(key=b"put", value=bytes(5000)))
    compare = [Compare(key=b"compared", version=1)]
    for request, described in (
        (TxnRequest(compare=compare, success=[read], failure=[put]), (b"put", True)),
        (TxnRequest(compare=compare, success=[read]), (b"read", False)),
        (TxnRequest(compare=compare * 100, success=[put]), (b"compared", True)),
    ):
        assert request_keys.txn(head_of(request.encode())) == described


def test_any_bytes_can_be_described():
    chance = random.Random(1)
    for _ in range(2000):
        head = bytes(
            chance.choices(b"\x00\x02\x08\x0a\x12\x1a\x22\x80\xff%", k=chance.randrange(30))
        )
        for describe in (request_keys.txn, request_keys.leader_write, request_keys.v2_read):
            assert len(describe(head)[0]) <= len(head)
