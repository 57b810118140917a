"""`petcd backup run` asks for fragments once a revision does not fit into one message."""

import pytest

import petcd
from petcd.core.mvcc.watch import delivery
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
