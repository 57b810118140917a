"""Many puts at once give the bytes that one after the other gives."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from petcd.wire.hot import header_prefix, internal_put, parse_put
from petcd.wire.hot_puts import PairEncoder, internal_puts, parse_plain_puts
from petcd.wire.hot_responses import HeaderFields
from petcd.wire.kv import KeyValue, PutRequest

KEYS = st.sampled_from([1, 2, 127]).flatmap(lambda n: st.binary(min_size=n, max_size=n))
VALUES = st.sampled_from([1, 127, 128, 129, 256, 16383]).map(lambda n: b"v" * n)
NEAR_STEPS = st.builds(
    lambda bits, by: (1 << bits) + by, st.sampled_from([8, 14, 21, 49, 56, 63]), st.integers(-99, 9)
)
GOOD = PutRequest(key=b"k", value=b"v").encode()


@given(st.lists(st.tuples(KEYS, VALUES), min_size=1, max_size=6))
def test_plain_puts_are_read(pairs):
    puts = parse_plain_puts([PutRequest(key=k, value=v).encode() for k, v in pairs], 1 << 20)
    assert list(zip(puts.keys, puts.values, strict=True)) == pairs
    assert puts.size == sum(len(key) + len(value) for key, value in pairs)


@pytest.mark.parametrize(
    "other",
    [
        *({"key": key} for key in (b"", b"k" * 128)),
        *({"value": value} for value in (b"", b"v" * 16384)),
        *({name: 1} for name in ("lease", "prev_kv", "ignore_value", "ignore_lease")),
    ],
    ids=lambda other: next(iter(other)),
)
def test_one_that_is_not_plain_leaves_all_to_the_general_way(other):
    body = PutRequest(**{"key": b"k", "value": b"v"} | other).encode()
    assert parse_plain_puts([GOOD, body, GOOD], 1 << 20) is None


def test_so_does_a_value_above_the_limit():
    assert parse_plain_puts([GOOD], 1) is not None
    assert parse_plain_puts([GOOD], 0) is None


@pytest.mark.parametrize("size", [1, 130])
def test_whatever_is_taken_of_damaged_ones_is_what_the_general_codec_reads(size):
    body = PutRequest(key=b"key", value=b"v" * size).encode()
    damaged = [body[:cut] for cut in range(len(body))] + [b"\x0a\x00\x12\x01v"]
    damaged += [body[:at] + bytes([n]) + body[at + 1 :] for at in range(8) for n in range(256)]
    for each in damaged:
        if (puts := parse_plain_puts([each], 1 << 20)) is not None:
            assert puts.keys[0]
            assert parse_put(each) == (puts.keys[0], puts.values[0], 0, False, False, False)


@given(NEAR_STEPS, st.lists(st.sampled_from([b"a", b"b", b"c" * 200]), max_size=30))
def test_entries_are_the_same(first_id, bodies):
    bodies *= 10
    expected = [internal_put(first_id + place, body) for place, body in enumerate(bodies)]
    assert internal_puts(first_id, bodies) == expected


@given(
    st.lists(
        st.tuples(
            st.sampled_from([b"", b"a", b"b", b"c" * 200]),
            st.sampled_from([1, 300]),
            st.one_of(st.integers(1, 390), st.integers(16380, 16390)),
            st.sampled_from([1, 300]),
            st.sampled_from([b"", b"x", b"y", b"z" * 200]),
            st.sampled_from([0, 0, 0, 7, -7]),
        )
    )
)
def test_pairs_are_the_same_whatever_came_before(pairs):
    encoder = PairEncoder()
    names = ("key", "create_revision", "mod_revision", "version", "value", "lease")
    for pair in pairs:
        assert encoder.encode(*pair) == KeyValue(**dict(zip(names, pair, strict=True))).encode()


@given(st.lists(st.tuples(st.integers(1, 300) | NEAR_STEPS.filter(lambda n: n < 1 << 62),
                          st.integers(1, 300), st.sampled_from([2, 200]))))  # fmt: skip
def test_answers_are_the_same_whatever_came_before(asked):
    prefix = header_prefix(1 << 60, 1 << 61)
    fields = HeaderFields(prefix)
    for first, count, term in asked:
        expected = [HeaderFields(prefix).at(first + place, term) for place in range(count)]
        assert fields.counting(first, count, term) == expected
