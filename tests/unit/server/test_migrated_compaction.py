"""Default compaction in clusters of each origin, on a member that replaces the first member."""

import pytest

from petcd.server.config.settings import load_config
from petcd.server.membership import publication
from tests.unit.server.membership.test_member_changes import do

ETCD, RELEASED = "", "0.2.0+4"


@pytest.mark.parametrize("entries", [2, 5000], ids=["snapshot", "log"])
@pytest.mark.parametrize(
    ("earlier_kinds", "flags", "compacts"),
    [
        ([ETCD], [], False),
        ([ETCD], ["--auto-compaction-retention=auto"], False),
        ([ETCD], ["--auto-compaction-retention=12h"], True),
        ([ETCD, RELEASED], [], True),
        ([RELEASED], [], True),
        ([], [], True),
    ],
)
def test_only_a_newly_migrated_cluster_keeps_its_history_near_the_quota(
    in_memory_cluster, monkeypatch, earlier_kinds, flags, compacts, entries
):
    kinds = [*earlier_kinds, publication.kind_of_petcd("0.3.0")]
    monkeypatch.setattr(publication, "kind_of_petcd", lambda version: kinds[0])
    cluster = in_memory_cluster(
        "a",
        auto_compaction_retention=load_config(flags, {}).auto_compaction_retention,
        quota_backend_bytes=100_000,
        snapshot_count=entries,
        snapshot_catchup_entries=entries,
        strict_reconfig_check=False,
    )
    for _ in earlier_kinds:
        cluster.run(2.0)
        cluster.stop("a")
        kinds.pop(0)
        cluster.start("a")
    for _ in range(6):
        cluster.run(0.5)
        cluster.put("a", b"key", bytes(13_000))
    cluster.join("b", *do(cluster, "a", "add", ["http://b:2380"], False))
    cluster.run_until(lambda: cluster["b"].published, 10.0)
    do(cluster, "b", "remove", cluster["a"].id)
    cluster.stop("a")
    cluster.stop("b")
    cluster.start("b")
    cluster.run_until(lambda: cluster["b"].published, 10.0)
    cluster["b"].engine.timers.skip(13 * 3600)
    cluster.run(1.0)
    assert (cluster["b"].member.store.compact_revision > 0) == compacts
