"""`petcd backup run` and watch responses that are very large."""

from contextlib import closing
from random import Random

import pytest

import petcd
from petcd.client.blocking.channel import Channel
from petcd.client.endpoint import parse_endpoint
from petcd.core.mvcc.revision import row_key
from petcd.core.mvcc.watch import delivery
from petcd.tools.backup_agent.loop import STALLED_S
from petcd.tools.backup_agent.source import Source
from petcd.wire.fast.hot import encode_kv
from sim.backups import writers
from sim.backups.model import Cluster, State
from tests.support.tools.backup_runs import backing_up


@pytest.mark.slow
def test_a_revision_above_the_message_limit_is_backed_up(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(delivery, "MESSAGE_BYTES_MAX", 10_000)
    monkeypatch.setattr(delivery, "COMPLETE_FREE_BYTES", 10_000)
    with (
        petcd.Server() as server,
        server.client() as client,
        backing_up(tmp_path / "backup", "--endpoints", server.endpoint) as backup,
    ):
        backup.wait_for_revision(client.put("small", "").revision)
        large = client.transaction(then=[petcd.Put(f"k{n}", "x" * 9000) for n in range(100)])
        backup.wait_for_revision(large.revision)
        assert "too large" in backup.log()


def test_a_stream_shows_how_much_of_a_large_response_has_arrived(petcd_server) -> None:
    with (
        petcd_server.client() as client,
        closing(Channel(endpoints=[parse_endpoint(petcd_server.endpoint)])) as channel,
    ):
        revision = client.put("large", "x" * 1_400_000).revision
        stream, seen = Source(channel, 30).watch(revision, fragment=False), set()
        stream.receive()
        while not stream.ready(0):
            seen.add(stream.partial_bytes)
        assert max(seen) > 0 == stream.partial_bytes


@pytest.mark.parametrize("is_arriving", [True, False])
def test_a_watch_is_stalled_only_if_no_bytes_arrive(tmp_path, monkeypatch, is_arriving) -> None:
    clock, abandoned = writers.Clock(), []
    cluster = Cluster(1, 1, [State(clock.now_ms)])
    with writers.virtual(clock, Random(0)):
        writer = writers.AgentWriter(cluster, "agent", str(tmp_path), None, clock)
        writer.start(0)
        monkeypatch.setattr(writers._Api, "ready", lambda *_: False)
        monkeypatch.setattr(writers._Api, "fail_over", abandoned.append)
        cluster.append(clock.now_ms, (b"key", row_key(2, 0), encode_kv(b"k", 2, 2, 1, b"", 0)))
        for second in range(2 * int(STALLED_S)):
            monkeypatch.setattr(writers._Api, "partial_bytes", second if is_arriving else 1)
            clock.now_ms += 1000
            writer.step()
        writer.stop(is_crash=True)
    assert bool(abandoned) != is_arriving
