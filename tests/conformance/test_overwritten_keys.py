"""Recipes whose keys another client overwrites or deletes, on petcd and etcd."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from testkit.polling import wait_until
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
KEY, WAIT_S = "services/web/a:1", 60


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def client(request) -> Iterator[petcd.Client[str]]:
    with (
        contextlib.closing(start(request.param)) as peer,
        petcd.Client(f"127.0.0.1:{peer.server.port}", timeout=WAIT_S) as opened,
    ):
        yield opened


@pytest.mark.parametrize("keep_lease", [False, True])
@pytest.mark.parametrize(
    ("value", "weight"), [("not JSON", 2), ('{"Addr": "a:1", "Metadata": {"weight": 0}}', 0)]
)
def test_the_key_stays_valid_and_ends_with_its_block(client, value, weight, keep_lease) -> None:
    registry = client.registry()
    with registry.register("web", "a:1", ttl=600, metadata={"weight": 2}) as mine:
        for _ in range(2):
            client.put(KEY, value, keep_lease=keep_lease)
            wait_until(lambda: client.get(KEY).lease and registry.discover("web"))
            assert registry.discover("web")[0].metadata == {"weight": weight}
        assert mine.state == "running"
    assert client.get(KEY) is None


def test_two_registrations_of_one_address_do_not_overwrite_each_other(client) -> None:
    registry = client.registry()
    with registry.register("web", "a:1", ttl=600), registry.register("web", "a:1", ttl=600):
        client.put(KEY, "not JSON")
        wait_until(lambda: registry.discover("web"))
        with client.watch(KEY, revision=client.get(KEY).revision + 1) as watch:
            assert watch.next(0.5) is None
    assert client.get(KEY) is None


def test_an_overwritten_lock_is_still_released(client) -> None:
    with client.lock("l", ttl=600) as lock:
        key = lock.holders()[0].key
        client.put(key, "edited")
        wait_until(lambda: client.get(key).lease)
        assert client.get(key).value == "edited" and not lock.lost
    assert not lock.locked()


def test_an_overwritten_leader_still_proclaims_and_resigns(client) -> None:
    with client.election("e", ttl=600) as election:
        election.campaign("first")
        client.put(election.leader().key, "edited")
        wait_until(lambda: election.leader().lease)
        assert election.proclaim("second") and election.leader().value == "second"
    assert election.leader() is None


def test_a_participant_whose_key_is_deleted_joins_again(client) -> None:
    first, second = (client.double_barrier("d", 2, ttl=600) for _ in range(2))
    with ThreadPoolExecutor() as threads:
        entering = threads.submit(first.enter, WAIT_S)
        (joined,) = wait_until(lambda: client.range(prefix="d/waiters/"))
        # Deleting the key before the participant watches it would not test the watch.
        wait_until(lambda: any(wait._watches for wait in first._waits.own()))
        client.delete(joined.key)
        assert second.enter(WAIT_S) and entering.result()
    first.give_up(), second.give_up()
