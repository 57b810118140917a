"""A recipe that does not do its job says so, and a lock names its holders."""

import os
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from math import inf, nan

import pytest

from petcd import errors
from testkit.polling import wait_until

WAIT_S = 60
UNUSED = """import petcd
client = petcd.Client("127.0.0.1:1")
for _ in range(2): client.lock("a")
client.semaphore("a", 2)
client.election("a")
client.barrier("a")
client.topic("a").group("a", after=0)
client.double_barrier("a", 2)
client.singleton("a", print)
client.cache(prefix="a", on_change=print)
client.registry().balancer("a")
client.registry().register("a", "a:1")
kept = client.registry().register("a", "a:1")
assert "not started" in str(kept.error)
needed_only_sometimes = client.lock("a")
del needed_only_sometimes
"""


def test_each_line_that_has_no_effect_is_printed_once() -> None:
    done = subprocess.run([sys.executable, "-Werror", "-c", UNUSED], capture_output=True, text=True)
    places = [line.partition(": ")[0] for line in done.stderr.splitlines()]
    assert places == [f"<string>:{line}" for line in range(3, 14)], done.stderr


def test_a_used_recipe_is_not_reported(petcd_client, caplog) -> None:
    petcd_client.lock("a").locked()
    petcd_client.lock("a").holders()
    petcd_client.election("a").leader()
    petcd_client.barrier("a").wait()
    petcd_client.topic("t").group("g").dead()
    petcd_client.topic("t").group("g").counts()
    len(petcd_client.cache(prefix="a"))
    with petcd_client.lock("a"), petcd_client.registry().register("a", "a:1"):
        pass
    assert f"{__file__}:" not in caplog.text
    with petcd_client.election("a"):
        pass
    assert f"{__file__}:" in caplog.text


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.counter("a").add(0.5),
        lambda client: client.counter("a").add(inf),
        lambda client: client.semaphore("a", 1.5),
        lambda client: client.double_barrier("a", 2.5),
        lambda client: client.double_barrier("a", nan),
        lambda client: client.registry().register("", "a:1"),
        lambda client: client.registry().register("a", ""),
        lambda client: client.registry().register(b"a", "a:1"),
        lambda client: client.registry().discover(b"a"),
        lambda client: client.registry().register("a", "a:1", metadata={"weight": nan}),
        lambda client: client.registry().register("a", "a:1", metadata={"ports": [{80: "http"}]}),
        lambda client: client.registry().register("a", "a:1", metadata={"tags": {"a"}}),
        lambda client: client.registry().register("a", "a:1", check=bool, every=nan),
    ],
)
def test_an_argument_that_cannot_be_stored_exactly_is_rejected(petcd_client, call) -> None:
    with pytest.raises((errors.InvalidArgument, TypeError)):
        call(petcd_client)
    assert not petcd_client.range(prefix="")


def test_whole_floats_are_stored_exactly(petcd_client) -> None:
    with petcd_client.counter("a") as counter, petcd_client.double_barrier("a", 1.0):
        counter.add(2**60)
        assert counter.add(1.0) == counter.value() == 2**60 + 1
        assert {pair.key[0] for pair in petcd_client.range(prefix="")} == {"a"}


def test_a_loss_is_an_error_and_a_release_is_not(petcd_client) -> None:
    with (
        petcd_client.lock("a", ttl=300) as lock,
        petcd_client.election("b", ttl=300) as election,
        petcd_client.double_barrier("c", 1, ttl=300) as barrier,
        petcd_client.lease(300) as lease,
    ):
        election.campaign("")
        objects = (lock, election, barrier, lease)
        wait_until(lambda: {(each.state, each.error) for each in objects} == {("running", None)})
        petcd_client._leases.skip(1000)
        assert {(each.state, type(each.error)) for each in objects} == {("closed", errors.NotFound)}
    assert {(each.state, each.error) for each in objects} == {("closed", None)}


def test_a_waiting_lock_names_the_key_that_blocks_it_forever(petcd_client) -> None:
    petcd_client["a/note"], lock = "", petcd_client.lock("a")
    with ThreadPoolExecutor() as threads:
        acquired = threads.submit(lock.acquire, WAIT_S)
        wait_until(lambda: "'a/note'" in str(lock.error))
        del petcd_client["a/note"]
        assert acquired.result()
    lock.release()


def test_a_registration_reports_its_health_check(petcd_client) -> None:
    checks, resumed = [lambda: None], threading.Event()
    with petcd_client.registry().register(
        "a", "a:1", check=lambda: checks[-1](), every=0.02, ttl=3
    ) as mine:
        assert mine.state == "recovering" and "returned None" in str(mine.error)
        checks.append(lambda: True)
        wait_until(lambda: mine.state == "running" and mine.is_registered)
        checks.append(lambda: 1 / 0)
        wait_until(lambda: "ZeroDivisionError" in str(mine.error))
        checks.append(lambda: resumed.wait(WAIT_S))
        wait_until(lambda: "has not returned" in str(mine.error))
        resumed.set()
    wait_until(lambda: (mine.state, mine.error) == ("closed", None))


def test_discovery_lists_the_keys_that_it_skips(petcd_client) -> None:
    registry = petcd_client.registry()
    petcd_client["services/a/1"], petcd_client["services/b/1"] = "a:1", '{"addr": "a:1"}'
    with registry.balancer("b") as balancer:
        assert registry.discover("a") == balancer.services == []
    assert registry.skipped == ["services/a/1", "services/b/1"]
    petcd_client["services/a/1"] = '{"Addr": "a:1"}'
    assert registry.discover("a") and registry.skipped == ["services/b/1"]


def test_an_address_may_have_a_slash_but_may_not_be_empty(petcd_client) -> None:
    registry, addresses = petcd_client.registry(), ["a:1", "http://a:1", "unix:///run/a"]
    for address in ("", *addresses):
        petcd_client[f"services/web/{address}"] = f'{{"Addr": "{address}"}}'
    assert [each.address for each in registry.discover("web")] == addresses
    assert registry.skipped == ["services/web/"]


def test_a_fractional_release_releases_nothing(petcd_client) -> None:
    semaphore = petcd_client.semaphore("s", 3)
    assert semaphore.acquire() and semaphore.acquire()
    with pytest.raises(errors.InvalidArgument):
        semaphore.release(1.5)
    semaphore.release(2)


def test_a_singleton_reports_a_task_that_fails_or_outlasts_its_term(petcd_client) -> None:
    tasks, resumed = [lambda: 1 / 0], threading.Event()
    with petcd_client.singleton("a", lambda _: tasks[-1](), ttl=300) as singleton:
        wait_until(lambda: "ZeroDivisionError" in str(singleton.error))
        assert singleton.state == "recovering"
        tasks.append(lambda: resumed.wait(WAIT_S))
        wait_until(lambda: singleton.state == "running" and singleton.is_leader)
        petcd_client.delete(prefix="a/")
        wait_until(lambda: "waiting for the task" in str(singleton.error))
        resumed.set()
        wait_until(lambda: singleton.state == "running" and singleton.is_leader)


def test_holders_are_named_and_waiters_are_not(petcd_client) -> None:
    client, me = petcd_client, (socket.gethostname(), os.getpid())
    with client.lease(300) as lease:
        for create, waiter in (
            (lambda: client.semaphore("a", 2), "a/0"),
            (lambda: client.read_lock("b"), "b/write/0"),
        ):
            with create() as first, create() as second:
                client.put(waiter, "", lease=lease)
                found = [(each.host, each.pid, each.token) for each in create().holders()]
                assert found == [(*me, first.token), (*me, second.token)]
        client.put("b/read/0", "", lease=lease)
        assert [each.key for each in client.write_lock("b").holders()] == ["b/write/0"]
    assert client.lock("a").holders() == []
