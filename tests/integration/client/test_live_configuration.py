"""A cache's codec, bad values and change callback."""

import asyncio
import json
import threading
from queue import Queue

import pytest

import petcd
from petcd import errors
from petcd.client.blocking.recipes import cache_notifier
from testkit.polling import wait_until

WAIT_S = 60


class Rate:
    """A codec that raises ValueError, KeyError or TypeError for a bad value."""

    def encode(self, value: int) -> bytes:
        return b'{"rate": %d}' % value

    def decode(self, data: bytes) -> int:
        return json.loads(data)["rate"]


def summary(events) -> list[tuple]:
    return [(each.key, each.previous and each.previous.value, each.value) for each in events]


@pytest.mark.parametrize("bad", ['{"rate": 2,}', '{"rat": 2}', "2"])
def test_a_bad_value_is_reported_until_it_is_corrected(petcd_client, bad: str) -> None:
    client, calls = petcd_client, Queue()
    client["a"], client["b"] = '{"rate": 1}', bad
    with (
        client.cache(prefix="", codec=Rate()) as strict,
        client.cache(prefix="", codec=Rate(), keep_last_good=True, on_change=calls.put) as kept,
    ):
        assert list(strict.bad_values) == list(kept.bad_values) == ["b"]
        revision = client.put("a", bad).revision
        for cache in (strict, kept):
            assert cache.reached(revision, WAIT_S) and "a" in cache
            assert cache.state == "recovering" and isinstance(cache.error, errors.BadValue)
            assert sorted(cache.bad_values) == ["a", "b"]
        with pytest.raises((errors.BadValue, TypeError)):
            strict.get("a", 0)
        assert (dict(kept), kept.changes) == ({"a": 1}, 0)
        kept.close(), kept.start()
        assert dict(kept) == {"a": 1}
        client.delete("b")
        revision = client.put("a", '{"rate": 3}').revision
        for cache in (strict, kept):
            assert cache.reached(revision, WAIT_S)
            assert (dict(cache), cache.state, cache.error) == ({"a": 3}, "running", None)
        assert summary(calls.get(timeout=WAIT_S)) == [("a", 1, 3)]


def test_a_reload_keeps_good_values_and_reports_what_the_watch_has_missed(petcd_client) -> None:
    client, calls, resumed = petcd_client, Queue(), threading.Event()
    for key, value in {"same": "1", "broken": "1", "new": "1", "gone": "1", "bad": "{"}.items():
        client[key] = value
    watch = client.watch
    client.watch = lambda **options: resumed.wait(WAIT_S) and watch(**options)
    with client.cache(
        prefix="", codec=petcd.JSON, keep_last_good=True, on_change=calls.put
    ) as cache:
        client["broken"], client["new"] = "{", "2"
        del client["gone"]
        client.compact(client.delete("bad").revision)
        resumed.set()
        assert summary(calls.get(timeout=WAIT_S)) == [("new", 1, 2), ("gone", 1, None)]
        assert dict(cache) == {"same": 1, "broken": 1, "new": 2}
        assert list(cache.bad_values) == ["broken"]


def test_an_async_callback_gets_whole_transactions_and_may_wait_for_its_cache(petcd_server) -> None:
    async def main() -> None:
        calls = asyncio.Queue()

        async def changed(events) -> None:
            await cache.reached((await client.delete("a")).revision)
            calls.put_nowait(summary(events))

        async with (
            petcd.AsyncClient(petcd_server.endpoint, timeout=WAIT_S) as client,
            client.cache(prefix="", codec=petcd.JSON, on_change=changed) as cache,
        ):
            await client.transaction(then=[petcd.Put("a", "1"), petcd.Put("b", "2")])
            assert await calls.get() == [("a", None, 1), ("b", None, 2)]
            assert await calls.get() == [("a", 1, None)]

    asyncio.run(main())


def test_a_callback_reads_new_values_with_the_keys_of_its_previous_call(petcd_client) -> None:
    keys, calls = [], Queue()

    def changed(events) -> None:
        values = [cache[key] for key in keys]
        keys[:] = cache
        calls.put(values)

    with petcd_client.cache(prefix="", on_change=changed) as cache:
        for value, expected in (("1", []), ("2", ["2"])):
            petcd_client["rate"] = value
            assert calls.get(timeout=WAIT_S) == expected


def test_a_failed_callback_is_reported_until_one_succeeds(petcd_client) -> None:
    with petcd_client.cache(prefix="", on_change=lambda events: int(events[0].value)) as cache:
        petcd_client["a"] = "x"
        assert isinstance(wait_until(lambda: cache.error).__cause__, ValueError)
        assert (cache.state, cache["a"]) == ("recovering", "x")
        petcd_client["a"] = "1"
        wait_until(lambda: cache.state == "running")


def test_a_slow_callback_gets_merged_changes_and_their_count(petcd_client, monkeypatch) -> None:
    monkeypatch.setattr(cache_notifier, "CALLS_MAX", 2)
    calls, resumed = Queue(), threading.Event()
    with petcd_client.cache(
        prefix="", on_change=lambda events: calls.put(summary(events)) or resumed.wait(WAIT_S)
    ) as cache:
        petcd_client["a"] = "0"
        calls.get(timeout=WAIT_S)
        for value in "1234":
            petcd_client["a"] = value
        wait_until(lambda: cache.skipped == 2 and cache.state == "recovering")
        assert cache["a"] == "4"
        resumed.set()
        assert calls.get(timeout=WAIT_S) == [("a", "0", "1")]
        assert calls.get(timeout=WAIT_S) == [("a", "1", "4")]
        assert cache.state == "running"


def test_an_election_has_its_own_codec(petcd_client) -> None:
    observer = petcd_client.election("e", codec=Rate())
    with petcd_client.election("e", codec=Rate()) as election:
        election.campaign(1)
        leaders = observer.observe()
        assert next(leaders).value == election.leader().value == 1
        election.proclaim(2)
        assert (next(leaders).value, observer.state) == (2, "running")
        leaders.close()


def test_the_clients_codec_does_not_apply_to_a_balancer(petcd_server) -> None:
    with petcd_server.client(codec=Rate(), timeout=WAIT_S) as client:
        registry = client.registry()
        with registry.register("web", "a:1"), registry.balancer("web") as balancer:
            assert balancer.error is None
