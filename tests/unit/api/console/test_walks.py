"""One level of a tree, and search, over keys in a list."""

from bisect import bisect_left

import pytest

from petcd.api.console import walks
from petcd.api.console.walks import Read, Walk, children, search
from petcd.wire.console import ChildrenRequest, SearchRequest
from petcd.wire.kv import KeyValue

KEYS = sorted([b"a", b"a-b", b"a/1", b"a/2/x", b"a/2/y", b"a0", b"b/", b"b/\xff", b"\xff\xff/1"])


def follow(walk: Walk, keys: list[bytes]):
    """Serve a walk's reads. Return its result and the number of reads."""
    request = next(walk)
    for asked in range(1, 1000):
        low = bisect_left(keys, request.key)
        found = [key for key in keys[low:] if walks.is_before(key, request.range_end)]
        kvs = [KeyValue(key=key, value=b"of " + key) for key in found[: request.limit]]
        try:
            request = walk.send(Read(kvs, len(found)))
        except StopIteration as end:
            return end.value, asked
    raise AssertionError("it never ends")


def level(prefix: bytes = b"", key: bytes = b"", limit: int = 0):
    end = walks.key_after(prefix) or walks.FROM_KEY
    return ChildrenRequest(
        key=key or prefix, range_end=end, prefix=prefix, separator=b"/", limit=limit
    )


def test_a_level_groups_keys_up_to_the_next_slash() -> None:
    answer, _ = follow(children(level()), KEYS)
    assert [(each.key, each.count, each.is_branch) for each in answer.children] == [
        (b"a", 1, False),
        (b"a-b", 1, False),
        (b"a/", 3, True),
        (b"a0", 1, False),
        (b"b/", 2, True),
        (b"\xff\xff/", 1, True),
    ]
    assert answer.count == len(KEYS)


def test_a_deeper_level_has_its_own_keys_only() -> None:
    answer, _ = follow(children(level(b"a/")), KEYS)
    assert [each.key for each in answer.children] == [b"a/1", b"a/2/"]


def test_pages_of_a_level_are_the_level() -> None:
    whole, _ = follow(children(level()), KEYS)
    found, key = [], b""
    while True:
        page, _ = follow(children(level(key=key, limit=2)), KEYS)
        found += page.children
        key = page.next_key
        if not key:
            break
    assert found == whole.children


def test_a_child_costs_one_read_whatever_is_below() -> None:
    keys = [b"big/%05d" % number for number in range(500)] + [b"c"]
    answer, asked = follow(children(level()), keys)
    assert [each.count for each in answer.children] == [500, 1]
    assert asked == 3


@pytest.mark.parametrize(("text", "found"), [(b"2/", [b"a/2/x", b"a/2/y"]), (b"A", []), (b"z", [])])
def test_keys_are_found_by_substring_with_smart_case(text, found) -> None:
    request = SearchRequest(range_end=walks.FROM_KEY, text=text)
    answer, _ = follow(search(request), KEYS)
    assert [each.key for each in answer.found] == found
    assert answer.looked_at == len(KEYS) and not answer.next_key


def test_a_value_match_includes_its_context() -> None:
    request = SearchRequest(range_end=walks.FROM_KEY, text=b"f a0", in_values=True)
    answer, _ = follow(search(request), KEYS)
    assert [(each.key, each.excerpt) for each in answer.found] == [(b"a0", b"of a0")]


def test_a_search_resumes_from_its_next_key() -> None:
    found, key = [], b""
    for _ in KEYS:
        request = SearchRequest(key=key, range_end=walks.FROM_KEY, text=b"a", limit=1)
        answer, _ = follow(search(request), KEYS)
        found += [each.key for each in answer.found]
        key = answer.next_key
        if not key:
            break
    assert found == [key for key in KEYS if b"a" in key]


def test_a_search_scans_a_bounded_number_of_keys_and_returns_its_position(monkeypatch) -> None:
    monkeypatch.setattr(walks, "SCANNED_KEYS_MAX", 4)
    monkeypatch.setattr(walks, "KEYS_PER_READ_MIN", 2)
    monkeypatch.setattr(walks, "KEYS_PER_READ_MAX", 2)
    answer, _ = follow(search(SearchRequest(range_end=walks.FROM_KEY, text=b"b/")), KEYS)
    assert not answer.found and answer.next_key == KEYS[answer.looked_at - 1] + b"\0"


def test_the_key_after_a_prefix_is_the_next_that_does_not_have_it() -> None:
    for prefix in (b"a", b"a/", b"a\xff"):
        behind = walks.key_after(prefix)
        assert all(
            not behind.startswith(prefix) and key < behind for key in (prefix, prefix + b"\xff")
        )
    assert walks.key_after(b"\xff") == b""


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("москва", ["Москва", "МОСКВА", "москва"]),
        ("Москва", ["Москва"]),
        ("οδος", ["ΟΔΟΣ"]),
        ("école", ["ÉCOLE"]),
    ],
)
def test_a_text_without_capitals_matches_any_case_in_any_script(text, found) -> None:
    names = ("Москва", "МОСКВА", "москва", "ΟΔΟΣ", "ÉCOLE")
    state = walks.Search(SearchRequest(text=text.encode()))
    state.scan((b"\xff" + name.encode(), b"") for name in names)
    assert [each.key[1:].decode() for each in state.response.found] == found


@pytest.mark.parametrize("padding", ["", "a", "ab"])
def test_an_excerpt_has_only_whole_characters(padding: str) -> None:
    value = f"{'系统' * 50}{padding}Москва{padding}{'配置' * 50}"
    state = walks.Search(SearchRequest(text="москва".encode(), in_values=True))
    state.scan([(b"key", value.encode())])
    assert f"统{padding}Москва{padding}配" in state.response.found[0].excerpt.decode()
