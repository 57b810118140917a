"""Raft's value types are equal only if their types and all their fields are."""

import pytest

from petcd.core.raft import types

KINDS = [kind for kind in vars(types).values() if isinstance(kind, type) and "__eq__" in vars(kind)]


def with_fields(kind, **changed):
    value = object.__new__(kind)
    for name in kind.__slots__:
        setattr(value, name, changed.get(name, [1]))
    return value


@pytest.mark.parametrize("kind", KINDS)
def test_each_field_and_the_type_decide_about_equality(kind):
    value = with_fields(kind)
    assert value == with_fields(kind) and value != object()
    assert [name for name in kind.__slots__ if value == with_fields(kind, **{name: [2]})] == []
