"""v2 access control returns the same responses on etcd and with --v2-guest-access."""

import contextlib
import re
from collections.abc import Iterator

import pytest

from tests.support.comparison.peers import start
from tests.support.comparison.v2_auth_calls import (
    AUTH_SCRIPT,
    DIFFERENCES,
    ENDING,
    PREPARED,
    ROOT_AFTERWARDS,
    VALUE_LEFT_OUT,
)
from tests.support.comparison.v2_calls import Call, Player, Reply

pytestmark = pytest.mark.real_etcd

FLAGS = ("--enable-v2", "--bcrypt-cost=4")


@pytest.fixture
def players() -> Iterator[list[Player]]:
    """petcd and etcd."""
    with contextlib.ExitStack() as stack:
        peers = [
            stack.enter_context(contextlib.closing(start(kind, *FLAGS, *more)))
            for kind, more in (("petcd", ["--v2-guest-access"]), ("etcd", []))
        ]
        yield [Player(peer.server.port) for peer in peers]


def without_indexes(reply: Reply) -> str:
    """etcd counts changes of users and roles among those of keys."""
    shown = [reply.status, sorted(reply.headers.items()), reply.body]
    return re.sub(r"'\+\d+'", "(index)", str(shown))


def differences(players: list[Player], calls: list[Call]) -> list[Call]:
    """The calls whose responses differ. Prints both responses."""
    found = []
    for call in calls:
        ours, theirs = (without_indexes(player.play(call)) for player in players)
        if ours != theirs:
            print(f"{call}\n  petcd {ours}\n  etcd  {theirs}")
            found.append(call)
    return found


def test_every_call_gets_the_same_response_as_on_etcd(players) -> None:
    """The one exception: petcd returns an overwritten value only to users who may read it."""
    assert differences(players, AUTH_SCRIPT) == [VALUE_LEFT_OUT]


def test_the_differences_from_etcd_are_the_documented_ones(players) -> None:
    assert not differences(players, PREPARED)
    for call, petcd, etcd in DIFFERENCES:
        assert [player.ask(call)[0] for player in players] == [petcd, etcd], str(call)
    for call in ENDING:
        assert [player.ask(call)[0] for player in players] == [200, 200], str(call)
    has_role = [b'"roles"' in player.ask(ROOT_AFTERWARDS)[2] for player in players]
    assert has_role == [False, True]
