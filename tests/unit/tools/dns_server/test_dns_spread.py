"""Which records the responses of a large service contain, and in which order."""

from collections import Counter
from random import Random
from unittest.mock import patch

import dns.message
import pytest
from dns.flags import TC

from petcd.tools.dns_server.encoding import Sections
from petcd.tools.dns_server.limited_report import REPEAT_S, SUBJECTS_MAX, LimitedReport
from petcd.tools.dns_server.replies import Replies
from tests.support.dns.keys import answers_of, registered, skydns

WEB = "web.services.petcd.local"


def serving(size: int, host: str = "10.0.0.{}", report=lambda message: None) -> Replies:
    pairs = [registered("web", host.format(n) + ":80") for n in range(size)]
    return Replies(answers_of(pairs), lambda: False, report)


def ask(replies: Replies, kind: str, name=WEB, *, is_udp=True, client=None, payload=None):
    query = dns.message.make_query(name, kind, payload=payload).to_wire()
    wire = replies.reply(query, is_udp=is_udp, client=client)
    return dns.message.from_wire(wire, one_rr_per_rrset=True)


def values(response: dns.message.Message) -> list[str]:
    return [each[0].to_text() for each in response.answer]


@pytest.mark.parametrize("size", [1, 2, 5, 13, 50])
@pytest.mark.parametrize("is_one_client", [True, False])
@pytest.mark.parametrize(
    ("kind", "host"),
    [("A", "10.0.0.{}"), ("AAAA", "[fd00::{}]"), ("SRV", "10.0.0.{}"), ("A", "h{}.example.org")],
)
def test_every_instance_comes_first_once_per_round(size, is_one_client, kind, host) -> None:
    replies = serving(size, host)
    clients = [0] * size if is_one_client else range(size)
    # Different clients also send different bytes.
    first = {values(ask(replies, kind, client=n, payload=512 + n))[0] for n in clients}
    assert len(first) == size


@pytest.mark.parametrize("attempt", range(10))
def test_a_client_that_skips_responses_and_addresses_spreads_its_load(attempt: int) -> None:
    replies, usable = serving(25), {"10.0.0.0", "10.0.0.1"}
    query = dns.message.make_query(WEB, "A").to_wire()
    wires = Counter([replies.reply(query, is_udp=True) for _ in range(1200)][::2])
    first, used = set(), Counter()
    for wire, count in wires.items():
        addresses = values(dns.message.from_wire(wire, one_rr_per_rrset=True))
        first.add(addresses[0])
        used[next(filter(usable.__contains__, addresses))] += count
    assert len(first) == 25
    assert max(used.values()) < 450  # 300, plus six standard deviations


@pytest.mark.parametrize("payload", [None, 1232])
@pytest.mark.parametrize(
    ("kind", "name", "orders"),
    [("A", "web", 24), ("A", "ALIAS", 24), ("TXT", "text", 24), ("SRV", "web", 4), ("A", "no", 1)],
)
def test_a_repeated_query_gets_every_order_without_new_encoding(
    kind, name, orders, payload, monkeypatch
) -> None:
    keys = {f"web_{n}": {"host": f"10.0.0.{n}"} for n in range(4)}
    keys |= {f"text_{n}": {"text": "x" * (1 + 9 * n)} for n in range(4)}
    answers = answers_of(skydns(alias={"host": "web.skydns.local"}, **keys))
    query = dns.message.make_query(f"{name}.skydns.local", kind, payload=payload).to_wire()

    def responses(count: int) -> set[bytes]:
        return {replies.reply(query, is_udp=True) for _ in range(count)}

    replies = Replies(answers, lambda: False, pytest.fail)
    with monkeypatch.context() as uncached:
        uncached.setattr("petcd.tools.dns_server.templates.BYTES_MAX", 0)
        uncached.setattr("petcd.tools.dns_server.replies.ROUND_BYTES_MAX", 0)
        encoded = responses(800)
    responses(4)
    monkeypatch.delattr(Sections, "add")
    assert responses(800) == encoded and len(encoded) == orders


@pytest.mark.parametrize(
    ("kind", "size", "is_udp", "encodings_max"),
    [
        *(("A", 2000, True, 1), ("A", 2000, False, 1), ("SRV", 100, True, 300)),
        *(("SRV", 500, False, 1), ("SRV", 1000, False, 40), ("SRV", 1500, False, 100)),
    ],
)
def test_a_large_service_is_spread_without_encoding_each_response(
    kind, size, is_udp, encodings_max
) -> None:
    hosts = {1 + n: f"10.0.{n // 250}.{n % 250}" for n in range(size)}
    answers = answers_of([registered("web", f"{host}:{port}") for port, host in hosts.items()])
    replies = Replies(answers, lambda: False, lambda message: None)
    query = dns.message.make_query(WEB, kind).to_wire()
    first = Counter()
    with patch.object(Sections, "__init__", autospec=True, side_effect=Sections.__init__) as made:
        for client in range(2 * size):
            wire = replies.reply(query, is_udp=is_udp, client=client)
            first[wire[len(query) : len(query) + 18]] += 1  # It includes the address or the port.
    assert list(first.values()) == [2] * size and made.call_count <= encodings_max
    response = ask(replies, kind, is_udp=is_udp)
    assert is_udp or len(set(values(response))) == size
    if kind == "SRV":
        expected = {each[0].target: hosts[each[0].port] for each in response.answer}
        addresses = {each.name: each[0].address for each in response.additional}
        assert addresses.items() <= expected.items() and response.answer[0][0].target in addresses


@pytest.mark.parametrize("seed", range(24))
def test_reordered_responses_decode_to_the_answer(seed: int, monkeypatch) -> None:
    """Generate names that share suffixes, and sizes that need each kind of template."""
    random, kind = Random(seed), ("SRV", "MX", "SRV", "A", "TXT", "SRV")[seed % 6]
    monkeypatch.setattr("petcd.tools.dns_server.templates.BLOCK_RECORDS", 4)
    monkeypatch.setattr("petcd.tools.dns_server.templates.FEW_ORDERS", 4)
    hosts = "10.0.0.{}", "10.0.1.{}", "fd00::{}", "h{}.example.org", "db.skydns.local"
    keys = {
        f"web_z{random.randrange(3)}_{n}": {
            "host": random.choice(hosts).format(n),
            "port": n,
            "mail": True,
            "priority": random.choice((1, 1, 2, 3)),
            "text": "x" * (1 + n),
        }
        for n in range(random.randrange(8, 30))
    }
    answers = answers_of(skydns(db={"host": "10.9.9.9"}, al={"host": "web.skydns.local"}, **keys))
    name = "al.skydns.local" if kind == "A" else "web.skydns.local"

    def lines(section: list) -> set[str]:
        return {each.to_text().lower() for each in section}

    # No SRV or MX record of a UDP response is movable.
    whole = ask(Replies(answers, lambda: False, pytest.fail), kind, name, payload=60_000)
    for size in 40, 200, *random.sample(range(300, 2000), 5), 60_000:
        monkeypatch.setattr("petcd.tools.dns_server.replies.TCP_BYTES_MAX", size)
        replies = Replies(answers, lambda: False, lambda message: None)
        for asked in (name, name.upper()) * 2:
            query = dns.message.make_query(asked, kind).to_wire()
            wire = replies.reply(query, is_udp=False)
            response = dns.message.from_wire(wire, one_rr_per_rrset=True)
            assert len(wire) <= size and wire[12 : len(query)] == query[12:]
            assert len(lines(response.answer) & lines(whole.answer)) == len(response.answer)
            assert (len(response.answer) < len(whole.answer)) == bool(response.flags & TC)
            assert lines(response.additional) <= lines(whole.additional)
            if kind in ("SRV", "MX"):
                priorities = [each.split()[0] for each in values(response)]
                assert priorities == sorted(priorities)
            if kind == "SRV" and response.additional:
                target = response.answer[0][0].target
                own = [each for each in whole.additional if each.name == target]
                assert lines(own) <= lines(response.additional)
    assert lines(response.additional) == lines(whole.additional) and not response.flags & TC


def test_a_tcp_response_for_115_instances_fits_haproxys_usual_payload_size() -> None:
    query = dns.message.make_query(WEB, "SRV", payload=8192).to_wire()
    assert len(serving(115).reply(query, is_udp=False)) <= 8192


def test_all_payload_sizes_share_the_encoded_addresses(monkeypatch) -> None:
    replies = serving(100)
    ask(replies, "A")
    monkeypatch.delattr(Sections, "add")
    assert [len(ask(replies, "A", payload=size).answer) for size in (1232, 8192)] == [73, 100]


def test_the_templates_have_a_memory_limit(monkeypatch) -> None:
    monkeypatch.setattr("petcd.tools.dns_server.templates.BYTES_MAX", 100_000)
    replies, kept = serving(10), []
    for payload in range(1000, 1200):
        ask(replies, "SRV", payload=payload)
        kept.append(sum(each.memory_bytes for each in replies._templates._rotated.values()))
    assert 90_000 < max(kept) <= 100_000


@pytest.mark.parametrize(
    ("kind", "size", "whole"), [("A", 2, 2), ("SRV", 3, 3), ("A", 3, 0), ("A", 100, 0)]
)
def test_a_repeated_query_is_served_from_the_cache(kind: str, size: int, whole: int) -> None:
    replies = serving(size)
    first = {values(ask(replies, kind))[0] for _ in range(size)}
    (cached,), stored_bytes = replies._responses.values(), replies._responses_bytes
    assert (len(cached.wires), len(cached.starts)) == (whole, 1)
    assert {values(ask(replies, kind))[0] for _ in range(size)} == first
    assert replies._responses_bytes == stored_bytes


def test_the_cached_responses_have_a_memory_limit(monkeypatch) -> None:
    monkeypatch.setattr("petcd.tools.dns_server.replies.RESPONSES_BYTES_MAX", 20_000)
    replies, kept = serving(10), []
    for payload in range(1000, 1100):
        assert len(ask(replies, "A", payload=payload).answer) == 10
        kept.append(len(replies._responses))
    assert 5 < max(kept) < 15


def test_a_load_balancer_replaces_one_server_per_truncated_response() -> None:
    replies = serving(100, "10.0.0.1{:02}")
    before = values(ask(replies, "SRV", client="haproxy"))
    for other in range(20):
        ask(replies, "SRV", client=other)
        response = ask(replies, "SRV", client="haproxy")
        assert values(response)[:-1] == before[1:]
        before = values(response)
        targets = [each[0].target for each in response.answer]
        assert [each.name for each in response.additional][:3] == targets[:3]


def test_truncation_omits_the_backups_first() -> None:
    keys = {f"web_{n}": {"host": f"10.0.0.{n}", "priority": 2 if n % 20 else 1} for n in range(60)}
    replies = Replies(answers_of(skydns(**keys)), lambda: False, print)
    for client in range(10):
        response = ask(replies, "SRV", "web.skydns.local", client=client)
        assert [each[0].priority for each in response.answer][:4] == [1, 1, 1, 2]


@pytest.mark.parametrize("size", range(6, 18))
def test_only_a_truncated_udp_response_compresses_srv_targets(size: int) -> None:
    replies, suffix = serving(size), b"\3web\x08services\5petcd\5local\0"
    for is_udp in (True, False):
        response = ask(replies, "SRV", is_udp=is_udp)
        wire = replies.reply(dns.message.make_query(WEB, "SRV").to_wire(), is_udp=is_udp)
        assert bool(response.flags & TC) == (is_udp and size > 8)
        assert wire.count(suffix) == (1 if response.flags & TC else 1 + size)


def test_omitted_records_are_reported_at_a_limited_rate() -> None:
    now, told = [0.0], []
    report = LimitedReport(told.append, lambda: now[0])
    replies = serving(40, report=report)
    for now[0] in (0, 1, REPEAT_S):
        ask(replies, "A")
        ask(replies, "A", payload=1232)
    advice = "the client needs TCP or a larger EDNS size"
    assert told == [f"truncated {WEB}. A to 512 bytes: sent 29 of 40 records; {advice}"] * 2
    for number in range(2 * SUBJECTS_MAX):
        report(str(number))
    assert len(told) == 1 + SUBJECTS_MAX


def test_truncation_omits_the_instances_with_weight_0_first() -> None:
    pairs = [registered("web", f"10.0.0.{n}:80", weight=int(n < 3)) for n in range(40)]
    replies = Replies(answers_of(pairs), lambda: False, lambda message: None)
    for _ in pairs:
        response = ask(replies, "SRV", client="haproxy")
        assert sum(each[0].weight > 0 for each in response.answer) == 3
    assert len(ask(replies, "SRV", is_udp=False).answer) == 40
