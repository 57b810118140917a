"""`petcd dns`, from keys to the records of an answer. The cases of SkyDNS' layout are those that
CoreDNS documents for it."""

import struct
from typing import NamedTuple

import dns.message
import dns.name
import pytest

from petcd.client.results import KeyValue
from petcd.tools.dns_server.answers import Answers
from petcd.tools.dns_server.directory import Directory
from petcd.tools.dns_server.encoding import encode
from petcd.tools.dns_server.mirror import ChangeTracker
from petcd.tools.dns_server.records import BadRecord, name_of
from petcd.tools.dns_server.zones import zones_of
from tests.support.dns.keys import SERVICES, SKYDNS, answers_of, pair, registered, skydns


class Response(NamedTuple):
    rcode: int
    records: list
    zone: list
    additional: list
    is_authoritative: bool


def ask(pairs: list[KeyValue], name: str, kind: str) -> Response:
    return resolve(answers_of(pairs), name, kind)


def resolve(answers: Answers, name: str, kind: str) -> Response:
    """Encodes the answer in key order, and decodes it with dnspython."""
    query = dns.message.make_query(name, kind)
    answer = answers.answer(query.question[0].name, query.question[0].rdtype)
    records = [*answer.chain, *answer.records[: answer.count]]
    sections = encode(query.to_wire()[12:], answer, records, 65535, ())
    header = struct.pack("!6H", 0, 0x8000, 1, *sections.counts)
    decoded = dns.message.from_wire(header + sections.wire)
    return Response(answer.rcode, *decoded.sections[1:], answer.is_authoritative)


def lines(rrsets) -> list[str]:
    """As a zone file has them, without the class."""
    found = [line for each in rrsets for line in each.to_text().splitlines()]
    return [line.replace(" IN ", " ") for line in found]


WEB = [
    registered("web", "10.0.0.7:80", weight=3, version="1.2"),
    registered("web", "10.0.0.8:80"),
    registered("web", "[fd00::8]:80"),
]


@pytest.mark.parametrize(
    ("name", "kind", "wanted"),
    [
        ("web.services.petcd.local", "A", ["A 10.0.0.7", "A 10.0.0.8"]),
        ("WEB.Services.petcd.LOCAL", "AAAA", ["AAAA fd00::8"]),
        ("web.services.petcd.local", "TXT", ['TXT "weight=3" "version=1.2"']),
        ("10-0-0-8.web.services.petcd.local", "A", ["A 10.0.0.8"]),
        ("*.services.petcd.local", "AAAA", ["AAAA fd00::8"]),
        ("8.0.0.10.in-addr.arpa", "PTR", ["PTR 10-0-0-8.web.services.petcd.local."]),
        (
            "_web._tcp.services.petcd.local",
            "SRV",
            [
                "SRV 10 61440 80 10-0-0-7.web.services.petcd.local.",
                "SRV 10 20480 80 10-0-0-8.web.services.petcd.local.",
                "SRV 10 20480 80 fd00--8.web.services.petcd.local.",
            ],
        ),
    ],
)
def test_services_are_found_by_name(name: str, kind: str, wanted: list[str]) -> None:
    answer = ask(WEB, name, kind)
    assert lines(answer.records) == [f"{name}. 5 {each}" for each in wanted]


def test_a_service_name_does_not_resolve_to_nested_services() -> None:
    below = [registered("web/admin", "10.0.0.9:80")]
    assert ask([*WEB, *below], "web.services.petcd.local", "A") == ask(
        WEB, "web.services.petcd.local", "A"
    )
    found = ask([*WEB, *below], "admin.web.services.petcd.local", "A").records
    assert lines(found) == ["admin.web.services.petcd.local. 5 A 10.0.0.9"]


def test_an_srv_response_has_the_addresses_as_additional_records() -> None:
    additional = lines(ask(WEB, "web.services.petcd.local", "SRV").additional)
    assert additional[0] == "10-0-0-7.web.services.petcd.local. 5 A 10.0.0.7"
    assert additional[2] == "fd00--8.web.services.petcd.local. 5 AAAA fd00::8"


@pytest.mark.parametrize(
    ("address", "wanted"),
    [
        ("http://10.0.0.7:8080/x", "10 100 8080 10-0-0-7.api.prod.services.petcd.local."),
        ("https://10.0.0.7", "10 100 443 10-0-0-7.api.prod.services.petcd.local."),
        ("10.0.0.7", "10 100 0 10-0-0-7.api.prod.services.petcd.local."),
        ("::1", "10 100 0 1.api.prod.services.petcd.local."),
        ("db.example.org:5432", "10 100 5432 db.example.org."),
    ],
)
def test_addresses_are_read_as_people_register_them(address: str, wanted: str) -> None:
    name = "_api._tcp.prod.services.petcd.local"
    answer = ask([registered("prod/api", address)], name, "SRV")
    assert lines(answer.records) == [f"{name}. 5 SRV {wanted}"]


def kinds_at(pairs: list[KeyValue], name: str) -> set[str]:
    """The types of the records that `name` owns, in the answers to queries of every type."""
    queries = ("A", "AAAA", "TXT", "SRV", "MX", "CNAME", "PTR", "NS", "SOA")
    found = [line.split() for kind in queries for line in lines(ask(pairs, name, kind).records)]
    return {words[2] for words in found if words[0] == f"{name}."}


@pytest.mark.parametrize(
    ("addresses", "name", "wanted"),
    [
        (["10.0.0.7:80", "a.example.org:80"], "web.", {"A", "SRV", "TXT"}),
        (["[fd00::8]:80", "a.example.org:80"], "web.", {"AAAA", "SRV", "TXT"}),
        (["10.0.0.7:80", "a.example.org:80"], "a-example-org.web.", {"CNAME"}),
        (["a.example.org:80"], "web.", {"CNAME"}),
        (["a.example.org:80", "b.example.org:80"], "web.", {"CNAME"}),
        (["a.example.org:80"], "_web._tcp.", {"SRV", "TXT"}),
        (["a.example.org:80"], "", {"SOA", "SRV", "TXT"}),
    ],
)
def test_a_service_name_is_an_alias_for_every_query_type_or_for_none(
    addresses: list[str], name: str, wanted: set[str]
) -> None:
    pairs = [registered("web", address, version="1") for address in addresses]
    assert kinds_at(pairs, f"{name}services.petcd.local") == wanted


@pytest.mark.parametrize(
    ("name", "kind", "rcode"),
    [
        ("nobody.services.petcd.local", "A", "NXDOMAIN"),
        ("_._tcp.services.petcd.local", "SRV", "NXDOMAIN"),
        ("_tcp.services.petcd.local", "A", "NOERROR"),
        ("_tcp.nobody.services.petcd.local", "A", "NXDOMAIN"),
        ("web.services.petcd.local", "HINFO", "NOERROR"),
        ("services.petcd.local", "NS", "NOERROR"),
        ("10-0-0-7.web.services.petcd.local", "AAAA", "NOERROR"),
    ],
)
def test_negative_responses_have_a_short_ttl(name: str, kind: str, rcode: str) -> None:
    answer = ask(WEB, name, kind)
    assert (answer.rcode.name, lines(answer.records)) == (rcode, [])
    names = "ns.dns.services.petcd.local. hostmaster.services.petcd.local."
    assert lines(answer.zone) == [f"services.petcd.local. 5 SOA {names} 7 7200 1800 86400 5"]


def test_names_in_other_zones_are_refused() -> None:
    for name, kind in (
        ("example.org", "A"),
        ("petcd.local", "SOA"),
        ("9.9.9.10.in-addr.arpa", "PTR"),
    ):
        answer = ask(WEB, name, kind)
        assert (answer.rcode.name, answer.is_authoritative, answer.zone) == ("REFUSED", False, [])


# -- SkyDNS' layout --------------------------------------------------------------------------------

ZONE = skydns(
    dns_apex_x1={"host": "1.1.1.1", "ttl": 60},
    dns_apex_x3={"host": "2003::8:1", "ttl": 60},
    dns_ns_a={"host": "10.0.0.2"},
    x5={"host": "skydns-local.server", "ttl": 60, "port": 8080},
    x6={"text": "a text", "ttl": 60},
    mail_a={"host": "x7.skydns.local", "mail": True, "priority": 50},
    x7={"host": "10.0.0.9", "targetstrip": 1, "port": 1},
)
BACK = pair("/skydns/arpa/in-addr/10/0/0/127", {"host": "reverse.skydns.local."})


@pytest.mark.parametrize(
    ("name", "kind", "wanted"),
    [
        ("skydns.local", "A", ["60 A 1.1.1.1"]),
        ("skydns.local", "AAAA", ["60 AAAA 2003::8:1"]),
        ("skydns.local", "TXT", ['60 TXT "a text"']),
        ("skydns.local", "NS", ["300 NS a.ns.dns.skydns.local."]),
        ("x5.skydns.local", "SRV", ["60 SRV 10 100 8080 skydns-local.server."]),
        ("x5.skydns.local", "CNAME", ["60 CNAME skydns-local.server."]),
        ("x7.skydns.local", "SRV", ["300 SRV 10 100 1 skydns.local."]),
        ("mail.skydns.local", "MX", ["300 MX 50 x7.skydns.local."]),
        ("127.0.0.10.in-addr.arpa", "PTR", ["300 PTR reverse.skydns.local."]),
    ],
)
def test_skydns_keys_resolve_as_documented(name: str, kind: str, wanted: list[str]) -> None:
    assert lines(ask([*ZONE, BACK], name, kind).records) == [f"{name}. {each}" for each in wanted]


def test_a_cname_is_returned_with_the_address_of_its_target() -> None:
    keys = skydns(a={"host": "b.skydns.local"}, b={"host": "c.skydns.local"}, c={"host": "1.2.3.4"})
    assert lines(ask(keys, "a.skydns.local", "A").records) == [
        "a.skydns.local. 300 CNAME b.skydns.local.",
        "b.skydns.local. 300 CNAME c.skydns.local.",
        "c.skydns.local. 300 A 1.2.3.4",
    ]
    assert (
        lines(ask(keys, "a.skydns.local", "SRV").additional)[-1] == "c.skydns.local. 300 A 1.2.3.4"
    )


@pytest.mark.parametrize(
    "others",
    [
        {"web_b": {"host": "1.2.3.4"}},
        {"web_b": {"host": "x.skydns.local"}, "x": {"host": "1.2.3.4"}},
        {"web_b": {"host": "1.2.3.4"}, "web": {"host": "shadowed.example.org"}},
    ],
)
def test_a_skydns_name_with_an_address_is_never_an_alias(others: dict[str, dict]) -> None:
    keys = skydns(web_a={"host": "elsewhere.example.org"}, **others)
    assert kinds_at(keys, "web.skydns.local") & {"A", "CNAME"} == {"A"}


def test_a_cname_loop_has_no_address() -> None:
    keys = skydns(
        a={"host": "b.skydns.local"},
        b={"host": "a.skydns.local"},
        many_a={"host": "many.skydns.local"},
        many_b={"host": "a.many.skydns.local"},
        gone={"host": "nobody.skydns.local"},
    )
    for name in ("a", "many", "a.many", "gone", "*"):
        answer = ask(keys, f"{name}.skydns.local", "A")
        assert (answer.rcode.name, lines(answer.records)) == ("NOERROR", [])


def test_several_names_resolve_to_the_addresses_of_all() -> None:
    keys = skydns(
        web_a={"host": "x.skydns.local"},
        web_b={"host": "elsewhere.example.org"},
        web_c={"host": "1.2.3.5"},
        x={"host": "1.2.3.4"},
    )
    found = lines(ask(keys, "web.skydns.local", "A").records)
    assert sorted(found) == [f"web.skydns.local. 300 A 1.2.3.{each}" for each in (4, 5)]
    outside = lines(ask(keys[1:2], "web.skydns.local", "A").records)
    assert outside == ["web.skydns.local. 300 CNAME elsewhere.example.org."]


@pytest.mark.parametrize(
    ("groups", "wanted"),
    [(("g1", "g1"), [1, 2]), (("g1", "g2"), [1]), (("g1", ""), [1, 2]), (("", "g2"), [1, 2])],
)
def test_only_the_group_of_the_highest_key_is_returned(
    groups: tuple[str, str], wanted: list[int]
) -> None:
    high, low = groups
    keys = skydns(
        dom_a={"host": "127.0.0.1", "group": high}, dom_sub_b={"host": "127.0.0.2", "group": low}
    )
    found = lines(ask(keys, "dom.skydns.local", "A").records)
    assert found == [f"dom.skydns.local. 300 A 127.0.0.{each}" for each in wanted]


def test_a_lease_shortens_the_record_ttl() -> None:
    keys = [pair("/skydns/local/skydns/a", {"host": "1.2.3.4"}, lease=9)]
    assert lines(ask(keys, "a.skydns.local", "A").records) == ["a.skydns.local. 30 A 1.2.3.4"]


def test_the_root_may_be_a_zone() -> None:
    directory = Directory()
    directory.change(ChangeTracker(SKYDNS, print).changes(ZONE), 1)
    answers = Answers(directory, {dns.name.root: 30}, dns.name.empty)
    answer = resolve(answers, "nobody.example.org", "A")
    assert lines(answer.zone) == [". 30 SOA ns.dns. hostmaster. 1 7200 1800 86400 30"]


def test_a_key_with_a_host_and_a_text_gives_both_records() -> None:
    answers = skydns(
        lb={"host": "192.0.2.1", "text": "of lb"},
        shop={"host": "lb.skydns.local", "port": 80, "mail": True, "text": "of shop"},
    )
    for name, kind, wanted in (
        ("lb", "A", "192.0.2.1"),
        ("lb", "TXT", '"of lb"'),
        ("shop", "A", "192.0.2.1"),
        ("shop", "TXT", '"of shop"'),
        ("shop", "SRV", "80 lb.skydns.local."),
        ("shop", "MX", "lb.skydns.local."),
    ):
        [[found]] = ask(answers, f"{name}.skydns.local", kind).records[-1:]
        assert str(found).endswith(wanted), (name, kind)


def test_long_texts_are_several_strings() -> None:
    [text] = ask(skydns(a={"text": "0" * 600}), "a.skydns.local", "TXT").records
    assert [len(each) for each in text[0].strings] == [255, 255, 90]


# -- keys that change ------------------------------------------------------------------------------


def test_invalid_values_are_skipped_and_reported_once() -> None:
    told: list[str] = []
    bad = {
        "/skydns/a": b"no JSON",
        "/skydns/b": b"[" * 100_000,
        "/skydns/c": b'{"port": 70000}',
        "/skydns/d": b'{"host": "a..b"}',
        "/skydns" + "/e" * 128: b'{"host": "1.2.3.4"}',
        "/skydns/f": b'{"text": "' + b"0" * 70_000 + b'"}',
        "/skydns/": b"{}",
    }
    reading = ChangeTracker(SKYDNS, told.append)
    for _ in range(2):  # as after a time without a cluster
        changes = reading.changes([pair(key, value) for key, value in bad.items()])
        assert not any(records for _, records in changes)
    assert len(told) == len(bad)
    services = ChangeTracker(SERVICES, told.append)
    keys = [pair("services/a", b"[" * 100_000), registered("a", "unix:/a"), registered("a", "a:b")]
    keys.append(registered("b", "a:" + "9" * 5000))  # more digits than Python reads
    keys[:0] = [registered("x.web", "10.0.0.6:80"), registered("a", ":80")]
    assert [records for _, records in services.changes(keys)] == [()] * 6
    assert told[-2] == "skipping 'services/a/a:b': 'b' in 'a:b' is not a port"


def test_records_follow_the_keys() -> None:
    directory, reading = Directory(), ChangeTracker(SERVICES, print)
    name = name_of("web.services.petcd.local")
    for keys in (WEB, WEB[:1], WEB[1:], []):
        directory.change(reading.changes(keys), 1)
        hosts = [each.target.labels[0] for each in directory.find(name) or () if each.port]
        assert len(set(hosts)) == len(keys)
    assert directory.find(name) is None
    assert directory.find(dns.name.root) is None


def test_instances_that_share_an_address_have_their_own_srv_targets() -> None:
    ports = [registered("web", f"10.0.0.7:{port}") for port in (80, 443)]
    assert lines(ask(ports, "web.services.petcd.local", "A").records) == [
        "web.services.petcd.local. 5 A 10.0.0.7"
    ]
    answer = ask(ports, "web.services.petcd.local", "SRV")
    assert len(answer.records[0]) == 2
    host = "10-0-0-7.web.services.petcd.local."
    assert lines(answer.additional) == [f"{port}.{host} 5 A 10.0.0.7" for port in (443, 80)]
    for name in (host, f"80.{host}"):
        assert lines(ask(ports, name, "A").records) == [f"{name} 5 A 10.0.0.7"]


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("example.org", ["example.org."]),
        (".", ["."]),
        ("10.0.0.0/24", ["0.0.10.in-addr.arpa."]),
        ("10.1.2.3/8", ["10.in-addr.arpa."]),
        ("10.0.2.0/23", ["2.0.10.in-addr.arpa.", "3.0.10.in-addr.arpa."]),
        ("10.0.0.6/31", ["6.0.0.10.in-addr.arpa.", "7.0.0.10.in-addr.arpa."]),
        ("0.0.0.0/0", ["in-addr.arpa."]),
        ("fd00::/8", ["d.f.ip6.arpa."]),
        ("fc00::/7", ["c.f.ip6.arpa.", "d.f.ip6.arpa."]),
        ("0/25.0.0.10.in-addr.arpa", ["0/25.0.0.10.in-addr.arpa."]),
    ],
)
def test_a_network_stands_for_its_reverse_zones(text: str, wanted: list[str]) -> None:
    assert [zone.to_text() for zone in zones_of(text)] == wanted


@pytest.mark.parametrize(
    "text", ["10.0.0.0/33", "10.0.0/24", "10.0.0.0", "example.org:53", "dns://a.org", "a.org b.org"]
)
def test_a_zone_that_no_query_could_match_is_rejected(text: str) -> None:
    with pytest.raises(BadRecord, match="domain name"):
        zones_of(text)


def test_keys_that_end_in_a_container_id_are_served_under_distinct_names() -> None:
    pairs = skydns(**{f"web_{'a' * 63}{n}": {"host": f"10.0.0.{n}", "port": 80} for n in (1, 2)})
    assert len(lines(ask(pairs, "web.skydns.local", "A").records)) == 2
    targets = [line.split()[-1] for line in lines(ask(pairs, "web.skydns.local", "SRV").records)]
    addresses = [lines(ask(pairs, target, "A").records) for target in targets]
    assert [[line.split()[-1] for line in each] for each in addresses] == [
        ["10.0.0.1"],
        ["10.0.0.2"],
    ]


def test_a_weight_that_is_stored_as_a_string_counts() -> None:
    pairs = [registered("web", "10.0.0.7:80", weight="3"), registered("web", "10.0.0.8:80")]
    found = lines(ask(pairs, "web.services.petcd.local", "SRV").records)
    assert [line.split()[4] for line in found] == ["61440", "20480"]


def test_weights_keep_their_ratio_in_a_large_service() -> None:
    values = {f"web_{n}": {"host": f"10.0.0.{n}", "weight": 1 + n % 2 * 2} for n in range(200)}
    [found] = ask(skydns(**values), "web.skydns.local", "SRV").records
    assert {each.weight for each in found} == {20480, 61440}


def test_every_alias_of_a_large_service_is_followed() -> None:
    values = {f"web_{n}": {"host": f"{n}.hosts.skydns.local"} for n in range(150)}
    values |= {f"hosts_{n}": {"host": f"10.0.0.{n}"} for n in range(150)}
    assert len(ask(skydns(**values), "web.skydns.local", "A").records[0]) == 150
    assert len(ask(skydns(**values), "web.skydns.local", "SRV").additional) == 150


def test_metadata_does_not_displace_addresses() -> None:
    pairs = [registered("web", f"10.0.{n // 250}.{n % 250}:80", rack=1) for n in range(2001)]
    assert len(ask(pairs, "web.services.petcd.local", "A").records[0]) == 2001


def test_metadata_that_is_not_served_is_reported() -> None:
    told: list[str] = []
    pairs = [registered("a", "h:1", weight="heavy"), registered("b", "h:1", notes="x" * 70_000)]
    changes = ChangeTracker(SERVICES, told.append).changes(pairs)
    assert all(records for _, records in changes)
    assert told == [
        "'services/a/h:1' counts as weight 0: its weight is not a non-negative number",
        "'services/b/h:1' has no TXT record: the text is longer than 60000 bytes",
    ]


@pytest.mark.parametrize(
    ("weights", "wanted"),
    [
        ((0.1, 0.2, 0.3), [20480, 40960, 61440]),
        ((0.35, 0.7), [30720, 61440]),
        ((0.27, 0.54), [30720, 61440]),
        ((0.01, 0.07, 0.08), [7680, 53760, 61440]),
        ((0, 1e-9, 1e9), [0, 1, 61440]),
    ],
)
def test_fractional_weights_keep_their_ratio(weights: tuple, wanted: list[int]) -> None:
    """HAProxy rounds up, so an SRV weight that is too large by 1 counts as 256 more."""
    pairs = [registered("web", f"10.0.0.{n}:80", weight=each) for n, each in enumerate(weights)]
    [found] = ask(pairs, "web.services.petcd.local", "SRV").records
    assert [each.weight for each in found] == wanted


@pytest.mark.parametrize(("weight", "wanted"), [(1, [50, 50]), (3, [20480, 61440])])
def test_a_skydns_key_has_the_default_weight_of_a_registered_instance(weight, wanted) -> None:
    static = pair("/skydns/local/petcd/services/web/static", {"host": "10.0.0.1", "port": 80})
    pairs = [static, registered("web", "10.0.0.2:80", weight=weight)]
    [found] = ask(pairs, "web.services.petcd.local", "SRV").records
    assert [each.weight for each in found] == wanted


@pytest.mark.parametrize("length", range(25, 32))
def test_a_name_that_has_no_space_for_the_port_is_served(length: int) -> None:
    labels = ["a" * 63] * 3 + ["b" * length]
    pairs = [registered("/".join(labels), f"10.0.0.7:{port}") for port in (80, 65535)]
    answer = ask(pairs, ".".join([*reversed(labels), "services.petcd.local"]), "SRV")
    assert {each.port for each in answer.records[0]} == {80, 65535}
    for each in answer.records[0]:
        assert ask(pairs, str(each.target), "A").records[0][0].address == "10.0.0.7"


@pytest.mark.parametrize("nested", [["web/admin"], ["web/a", "web/b"], ["web/a/b"]])
@pytest.mark.parametrize(("name", "kind"), [("web", "A"), ("web", "TXT"), ("_web._tcp", "SRV")])
def test_a_service_without_instances_has_no_records(nested, name: str, kind: str) -> None:
    keys = [registered(each, f"10.0.0.{n}:80", v=1) for n, each in enumerate(nested)]
    answer = ask(keys, f"{name}.services.petcd.local", kind)
    assert (answer.rcode.name, answer.records) == ("NOERROR", [])
    for listing in ("*.web.services.petcd.local", "services.petcd.local"):
        assert len(lines(ask(keys, listing, "A").records)) == len(nested)


def test_names_that_differ_in_case_do_not_resolve_to_nested_services() -> None:
    keys = [registered(each, f"10.0.0.{n}:80") for n, each in enumerate(["Api", "api", "api/v2"])]
    found = lines(ask(keys, "api.services.petcd.local", "A").records)
    assert [line.split()[-1] for line in found] == ["10.0.0.0", "10.0.0.1"]


@pytest.mark.parametrize(
    "address",
    [
        "grpc://10.0.0.1:81",
        "10.0.0.300:80",
        "10.0.0.010:80",
        "8080",
        "a b:80",
        "a:80/x",
        "@:80",
        "a/b",
        "*:80",
        ".:80",
        "[fe80::1%eth0]:80",
        "[fd00:::1]:80",
        "10.0.0.1:80,10.0.0.2:80",
    ],
)
def test_a_host_that_no_resolver_can_find_is_skipped_and_reported(address: str) -> None:
    told: list[str] = []
    [(_, records)] = ChangeTracker(SERVICES, told.append).changes([registered("a", address)])
    assert not records and told[0].startswith("skipping")


@pytest.mark.parametrize("host", ["db_1", "Db-1.example.", "café.example", "web.1", "123456789012"])
def test_unusual_host_names_are_served(host: str) -> None:
    [found] = ask([registered("a", f"{host}:80")], "a.services.petcd.local", "SRV").records
    assert found[0].target == name_of(host)
