"""Containers that the garbage collector does not read."""

import gc
import weakref
from collections import deque
from collections.abc import Collection

import pytest

from petcd.base.untracked import untracked


@pytest.mark.parametrize("container", [[b"a"], {b"a"}, deque([b"a"]), {b"a": 1}])
def test_an_untracked_container_keeps_its_contents(container: Collection[bytes]) -> None:
    assert untracked(untracked(container)) is container
    gc.collect()
    assert not gc.is_tracked(container)
    assert list(container) == [b"a"]


def test_a_list_stays_untracked_while_it_changes() -> None:
    keys = untracked([b"b"])
    keys.extend(b"%d" % number for number in range(1000))
    keys.sort()
    del keys[:500]
    assert not gc.is_tracked(keys)


def test_an_untracked_list_is_freed_with_its_last_reference() -> None:
    items = untracked([{b"a"}])
    item = weakref.ref(items[0])
    gc.collect()
    assert item() == {b"a"}
    del items
    assert item() is None
