"""`Frozen` behaves like `@dataclass(frozen=True)`. Every test runs on both."""

import copy
from dataclasses import FrozenInstanceError, asdict, dataclass, field, replace

import pytest

from petcd.base.frozen import Frozen


@pytest.fixture(params=[Frozen, object])
def kind(request):
    class Login(request.param):
        user: str
        password: str = field(default="", repr=False)
        roles: object = field(default=(), hash=False)
        note: str = field(default="", compare=False, kw_only=True)

        def __post_init__(self):
            if not self.user:
                raise ValueError("no user")

    return Login if request.param is Frozen else dataclass(frozen=True)(Login)


def test_fields_come_from_positions_names_and_defaults(kind):
    login = replace(kind("ann", note="new"), roles=["a"])
    assert asdict(login) == {"user": "ann", "password": "", "roles": ["a"], "note": "new"}
    assert copy.deepcopy(login) == login
    with pytest.raises(ValueError, match="no user"):
        replace(login, user="")


@pytest.mark.parametrize(
    ("values", "named"), [("", {}), ("abcd", {}), ("a", {"user": "b"}), ("a", {"other": "b"})]
)
def test_wrong_arguments_are_rejected(kind, values, named):
    with pytest.raises(TypeError):
        kind(*values, **named)


def test_fields_cannot_change(kind):
    with pytest.raises(FrozenInstanceError):
        kind("ann").user = "bob"
    with pytest.raises(FrozenInstanceError):
        del kind("ann").user


def test_comparison_hash_and_repr_follow_the_field_options(kind):
    login = kind("ann", "secret", ["a"])
    assert {login} == {replace(login, note="new")}
    assert login not in (replace(login, roles=[]), replace(login, password=""), "ann")
    assert repr(login).endswith("Login(user='ann', roles=['a'], note='')")
