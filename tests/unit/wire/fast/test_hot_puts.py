"""The encoders that reuse bytes give the same result as the general codec."""

from hypothesis import given
from hypothesis import strategies as st

from petcd.wire.fast.hot import header_prefix
from petcd.wire.fast.hot_puts import PairEncoder
from petcd.wire.fast.hot_responses import HeaderFields
from petcd.wire.kv import KeyValue

NEAR_STEPS = st.builds(
    lambda bits, by: (1 << bits) + by, st.sampled_from([8, 14, 21, 49, 56, 63]), st.integers(-99, 9)
)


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
def test_responses_are_the_same_whatever_came_before(asked):
    prefix = header_prefix(1 << 60, 1 << 61)
    fields = HeaderFields(prefix)
    for first, count, term in asked:
        expected = [HeaderFields(prefix).at(first + place, term) for place in range(count)]
        assert [fields.at(first + place, term) for place in range(count)] == expected
