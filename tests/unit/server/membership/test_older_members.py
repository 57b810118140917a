"""What remains of older members after an upgrade, on production engines in simulated time."""

import pytest

from petcd.core.cluster import kinds
from petcd.server.membership import publication


def restart(cluster, name):
    cluster.stop(name)
    cluster.start(name)
    cluster.run_until(lambda: cluster[name].published, 20.0)
    cluster.run(6.0)


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_timeline_in_which_an_older_member_ran_is_not_compared(
    in_memory_cluster, monkeypatch, is_removed
):
    cluster = in_memory_cluster("a", "b", "c", strict_reconfig_check=False)
    cluster.run(8.0)
    member = cluster["a"].member
    assert member.applier.timeline.claim().startswith("=")
    with monkeypatch.context() as patch:
        patch.setattr(kinds, "LEVEL", 2)
        patch.setattr(publication, "LEVEL", 2)
        restart(cluster, "c")
    if is_removed:
        cluster["a"].engine.member_changes.remove(cluster["c"].id, lambda *_: None, None)
        cluster.run_until(lambda: member.membership.is_all_current, 20.0)
    else:
        restart(cluster, "c")
    assert member.membership.is_all_current and not member.applier.timeline.claim()
