"""v2 permission patterns and v3 permissions are equivalent."""

import random

import pytest

from petcd.api.v2.patterns import (
    READ,
    WRITE,
    AlreadyGranted,
    BadPattern,
    access_of,
    changes,
    keys_of,
    pattern_of,
)
from petcd.core.auth import AuthStore
from petcd.core.member.user_requests import CHANGES
from petcd.storage.memory import MemoryBackend
from petcd.wire.auth import Permission

PATTERNS = {
    "/a": (b"/a", b""),
    "/a/*": (b"/a/", b"/a0"),
    "/a*": (b"/a", b"/b"),
    "/*": (b"/", b"0"),
    "*": (b"/\0", b"0"),
    "/\u00fc*": (b"/\xc3\xbc", b"/\xc3\xbd"),
}
ONLY_SHOWN = {
    "[, )": (b"\0", b"\0"),
    "a": (b"a", b""),
    "[/a, /c)": (b"/a", b"/c"),
    "[/a, )": (b"/a", b"\0"),
    "[/a*]": (b"/a*", b""),
    "/\\xff*": (b"/\xff", b"0"),
}


@pytest.mark.parametrize(("pattern", "keys"), PATTERNS.items())
def test_a_pattern_is_a_range(pattern, keys) -> None:
    assert keys_of(pattern) == keys
    assert pattern_of(*keys) == pattern


def test_a_path_has_a_slash_in_front() -> None:
    for pattern in ("", "a", "a/*", "[/a, /c)"):
        with pytest.raises(BadPattern):
            keys_of(pattern)


@pytest.mark.parametrize(("shown", "keys"), ONLY_SHOWN.items())
def test_a_v3_only_permission_is_shown_and_can_be_revoked(shown, keys) -> None:
    access = access_of([Permission(permType=2, key=keys[0], range_end=keys[1])])
    assert access.patterns(READ) == access.patterns(WRITE) == [shown]
    with pytest.raises(AlreadyGranted, match="duplicate read permission"):
        access.granted({READ: [shown], WRITE: []})
    left = access.revoked({READ: [shown], WRITE: []})
    assert (left.patterns(READ), left.patterns(WRITE)) == ([], [shown])
    assert not access.revoked({READ: [shown], WRITE: [shown]}).of


def test_after_any_changes_the_role_matches_its_v2_permissions() -> None:
    """Also where several ranges begin with the same key, of which the v3 API compares the first."""
    chance = random.Random(2)
    users = AuthStore(MemoryBackend(), str.encode)
    users.add_role("r")
    patterns = ["/a", "/a*", "/a/*", "/b", "*"]
    for _ in range(500):
        held = users.role_permissions("r")
        before = access_of(held)
        picked = {kind: chance.sample(patterns, chance.randrange(3)) for kind in (READ, WRITE)}
        try:
            after = before.granted(picked) if chance.random() < 0.6 else before.revoked(picked)
        except AlreadyGranted:
            continue
        for field, message in changes("r", held, after):
            CHANGES[field](users, message.encode())
        assert access_of(users.role_permissions("r")) == after
