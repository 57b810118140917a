"""What remains of older members after an upgrade, on production engines in simulated time."""

import pytest

from petcd.core.cluster import kinds
from petcd.server.membership import conf_changes
from tests.support.members.operations import change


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
    assert member.applier.timeline.lineage().timeline_text.startswith("=")
    with monkeypatch.context() as patch:
        patch.setattr(kinds, "LEVEL", 2)
        restart(cluster, "c")
    if is_removed:
        change(cluster["a"].engine, "remove", cluster["c"].id)
        cluster.run_until(lambda: member.membership.is_upgraded, 20.0)
    else:
        restart(cluster, "c")
    assert member.membership.is_upgraded and not member.applier.timeline.lineage().timeline_text


@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1)])
def test_a_new_member_does_not_apply_its_learner_limit_to_old_entries(
    in_memory_cluster, monkeypatch, before, after
):
    def add(name, is_learner):
        outcome = change(cluster["a"].engine, "add", [f"http://{name}:2380"], is_learner)
        cluster.run(3.0)
        return outcome[0]

    with monkeypatch.context() as patch:
        patch.setattr(kinds, "LEVEL", 4)
        patch.setattr(conf_changes, "annotated", lambda body, name, value: body)
        cluster = in_memory_cluster("a", "b", max_learners=before)
        cluster.run(8.0)
        add("s", True), add("t", True)
    restart(cluster, "b"), restart(cluster, "a")
    cluster.settings["max_learners"] = after
    cluster.join("c", *add("c", False))
    cluster.run(8.0)
    assert cluster["c"].member.membership.members() == cluster["a"].member.membership.members()
