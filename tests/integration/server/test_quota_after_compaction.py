"""The quota headroom is current when a physical compaction returns."""

import petcd


def test_a_write_right_after_a_physical_compaction_can_use_the_freed_space() -> None:
    # Rare ticks, because each Raft cycle also updates the headroom.
    server = petcd.Server(
        quota_backend_bytes=1_000_000,
        auto_compaction_retention="0",
        heartbeat_interval=1000,
        election_timeout=5000,
    )
    with server, petcd.Client(server.endpoint, timeout=60) as client:
        for _ in range(10):
            client.compact(client.put("key", "x" * 600_000).revision, physical=True)
            client.compact(client.put("key", "").revision, physical=True)
        assert client.get("key").version == 20
