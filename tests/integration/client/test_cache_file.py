"""A cache keeps its last good values in a file, and starts from it during an outage."""

import asyncio
import stat
from datetime import UTC, datetime
from queue import Queue

import pytest

import petcd
from petcd import errors
from testkit.polling import wait_until
from testkit.ports import free_port

WAIT_S = 60


@pytest.fixture
def file(tmp_path):
    return tmp_path / "new" / "settings.cache"


def during_outage(file, prefix="a/", namespace="", **options):
    """Return the contents with which a cache starts if no member responds."""
    with (
        petcd.Client(f"127.0.0.1:{free_port()}", namespace=namespace, timeout=0.05) as client,
        client.cache(prefix=prefix, file=file, **options) as cache,
    ):
        assert cache.stale and cache.state == "recovering"
        return dict(cache)


def save(client, file, **options):
    with client.cache(prefix="a/", file=file, **options) as cache:
        assert not cache.stale
        return dict(cache)


def test_the_file_is_private_and_follows_the_changes(petcd_client, file):
    petcd_client["a/1"], petcd_client[b"a/\xff"] = "1", b"\xfe"
    with petcd_client.cache(prefix="a/", file=file) as cache:
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        assert during_outage(file) == {"a/1": "1", "a/\udcff": "\udcfe"}
        del petcd_client[b"a/\xff"]
        wait_until(lambda: during_outage(file) == {"a/1": "1"})
        cache.reached(petcd_client.put("a/1", "at the end").revision)
    wait_until(lambda: during_outage(file) == {"a/1": "at the end"})
    assert cache.stale and list(file.parent.iterdir()) == [file]


@pytest.mark.parametrize("keep_last_good", [False, True])
def test_a_bad_value_never_replaces_a_good_one_in_the_file(petcd_client, file, keep_last_good):
    petcd_client["a/1"], petcd_client["a/2"] = "1", "2"
    save(petcd_client, file, codec=petcd.JSON)
    petcd_client["a/1"], petcd_client["a/3"] = "{", "{"
    del petcd_client["a/2"]
    options = {"codec": petcd.JSON, "keep_last_good": keep_last_good}
    with petcd_client.cache(prefix="a/", file=file, **options) as cache:
        assert list(cache.bad_values) == ["a/1", "a/3"]
        assert not keep_last_good or dict(cache) == {"a/1": 1}
    assert during_outage(file, **options) == {"a/1": 1}


def test_a_stale_cache_catches_up_when_the_cluster_returns(petcd_client, file):
    petcd_client["a/1"], petcd_client["a/2"] = "old", "old"
    save(petcd_client, file)
    saved, port, calls = datetime.now(UTC), free_port(), Queue()
    with (
        petcd.Client(f"127.0.0.1:{port}", timeout=0.5) as client,
        client.cache(prefix="a/", file=file, on_change=calls.put) as cache,
    ):
        assert cache.stale_since <= saved and cache["a/1"] == "old"
        with petcd.Server(port=port):
            assert [(x.kind, x.key) for x in calls.get(timeout=WAIT_S)] == [
                *(("delete", "a/1"), ("delete", "a/2"))
            ]
            wait_until(lambda: not cache.stale)
        wait_until(lambda: cache.stale)
    wait_until(lambda: during_outage(file) == {})


def test_a_cache_is_stale_if_an_outage_begins_before_its_watch(monkeypatch):
    original = petcd.Client.watch
    with petcd.Server() as server, server.client() as client:

        def watch_after_outage(*arguments, **options):
            server.close()
            return original(*arguments, **options)

        monkeypatch.setattr(petcd.Client, "watch", watch_after_outage)
        with client.cache(prefix="a/") as cache:
            wait_until(lambda: cache.stale and cache.state == "recovering")


def test_only_an_intact_private_file_of_the_same_keys_is_served(petcd_client, file):
    def assert_unused(**options):
        with pytest.raises((errors.DeadlineExceeded, errors.Unavailable)):
            during_outage(file, **options)

    assert_unused()
    petcd_client["a/1"] = "1"
    save(petcd_client, file)
    assert_unused(prefix="b/")
    assert_unused(namespace="other/")
    file.chmod(0o666)
    assert_unused()
    save(petcd_client, file)
    file.write_bytes(file.read_bytes()[:-5])
    assert_unused()
    assert save(petcd_client, file) == during_outage(file) == {"a/1": "1"}


def test_a_rejected_user_does_not_get_the_file(petcd_client, file):
    save(petcd_client, file)
    with (
        petcd.Server(users={"root": "secret"}) as server,
        petcd.Client(server.endpoint, user="root", password="wrong") as client,
        pytest.raises(errors.InvalidArgument, match="authentication failed"),
    ):
        save(client, file)


def test_another_file_is_not_overwritten(petcd_client, tmp_path):
    (tmp_path / "mine.json").write_text("{}")
    for path in (tmp_path / "mine.json", tmp_path, ""):
        with pytest.raises(errors.InvalidArgument):
            save(petcd_client, path)
    assert (tmp_path / "mine.json").read_text() == "{}"


def test_a_failing_write_is_reported_and_retried(petcd_client, file):
    file.parent.symlink_to(file.parent.with_name("unmounted"))
    petcd_client["a/1"] = "1"
    with petcd_client.cache(prefix="a/", file=file) as cache:
        assert cache["a/1"] == "1" and not cache.stale and "cannot write" in str(cache.error)
        file.parent.with_name("unmounted").mkdir()
        wait_until(lambda: cache.state == "running")
    assert during_outage(file) == {"a/1": "1"}


def test_the_asyncio_client_writes_and_reads_the_file(petcd_server, file):
    async def main():
        async with petcd.AsyncClient(petcd_server.endpoint) as client:
            async with client.cache(prefix="a/", file=file) as cache:
                await cache.reached((await client.put("a/1", "1")).revision)
            await asyncio.to_thread(wait_until, lambda: during_outage(file) == {"a/1": "1"})
        async with (
            petcd.AsyncClient(f"127.0.0.1:{free_port()}", timeout=0.05) as client,
            client.cache(prefix="a/", file=file) as cache,
        ):
            return cache.stale, dict(cache)

    assert asyncio.run(main()) == (True, {"a/1": "1"})
