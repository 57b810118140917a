"""Sets of keys against the obvious way: one key after the other."""

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from petcd.core.auth import permissions
from petcd.core.auth.inverted_ranges import GrantedTree
from petcd.core.auth.key_ranges import KeyRanges, range_of

LETTERS = b"\0ab"
ENDS = [bytes(letters) for size in range(3) for letters in product(LETTERS, repeat=size)]
KEYS = [key for key in ENDS if key]
# Between any two of the keys above lies one of these.
PROBES = [bytes(letters) for size in range(1, 5) for letters in product(LETTERS, repeat=size)]
one_range = st.tuples(st.sampled_from(KEYS), st.sampled_from(ENDS))


def holds(key: bytes, end: bytes, probe: bytes) -> bool:
    start, stop = range_of(key, end)
    return start <= probe and (stop is None or probe < stop)


@given(st.lists(one_range, max_size=5), one_range)
def test_a_range_is_covered_when_all_its_keys_are_in_some_range(ranges, asked) -> None:
    inside = [probe for probe in PROBES if holds(*asked, probe)]
    expected = bool(inside) and all(any(holds(*r, probe) for r in ranges) for probe in inside)
    assert KeyRanges(range_of(*one) for one in ranges).covers(*asked) == expected


@pytest.mark.parametrize(
    ("asked", "covered"),
    [
        ((b"a", b""), True),
        ((b"a\0", b""), False),
        ((b"a", b"\0"), False),
        ((b"a", b"b"), False),
        ((b"m", b"\0"), True),
        ((b"x", b"\0"), True),
        ((b"z", b"a"), False),
    ],
)
def test_a_single_key_grant_does_not_cover_the_following_keys(asked, covered) -> None:
    given = KeyRanges([range_of(b"a", b""), range_of(b"m", b"\0")])
    assert given.covers(*asked) == covered


def test_permission_for_an_inverted_range_depends_on_the_tree_shape_as_in_etcd() -> None:
    """As observed on etcd members, which allow or deny whole transactions by this rule."""
    between, holds = (b"m", b"n"), (b"x", None)
    assert GrantedTree([holds]).allows(b"y", b"b")
    assert not GrantedTree([between]).allows(b"y", b"b")
    assert not GrantedTree([between, holds]).allows(b"y", b"b")  # hidden below `between`
    assert GrantedTree([holds, between]).allows(b"y", b"b")
    assert GrantedTree([between, holds, (b"z", b"za")]).allows(b"y", b"b")  # `holds` is the root
    assert GrantedTree([between, holds]).allows(b"y", b"n")


@given(st.lists(one_range, max_size=12), st.sampled_from(KEYS))
def test_an_empty_range_beside_a_single_key_is_allowed_where_the_key_is(ranges, key) -> None:
    granted = [range_of(*one) for one in ranges]
    granted = [(start, end) for start, end in granted if end is None or start < end]
    tree = GrantedTree(granted)
    assert tree.allows(key, key) == KeyRanges(granted).covers(key, b"")
    assert _blackness(tree._root) > 0


def test_the_ranges_of_a_user_are_sorted_into_a_tree_once(monkeypatch) -> None:
    """With 10,000 of them it takes a third of a second, and a transaction may ask 384 times."""
    made = []
    monkeypatch.setattr(
        permissions, "GrantedTree", lambda ranges: made.append(1) or GrantedTree(ranges)
    )
    granted = permissions.Granted([range_of(b"a", b"c")])
    assert granted.covers(b"b", b"a") and not granted.covers(b"d", b"a")
    assert len(made) == 1


def _blackness(node) -> int:
    """Black nodes on each way down, which must be equally many."""
    if node is None:
        return 1
    left, right = map(_blackness, node.below)
    assert left == right and not (node.is_red and node.above.is_red)
    return left + (not node.is_red)
