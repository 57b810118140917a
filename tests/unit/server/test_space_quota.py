"""The NOSPACE alarm of a member that responds to its peers, but applies no entries."""

from dataclasses import replace

import pytest

from petcd.core.raft.types import MessageType
from petcd.server.space_quota import ALARM_PAUSE_S
from petcd.storage.disk_space import NO_LIMIT
from petcd.wire.maintenance import AlarmAction, AlarmType

DATA_BYTES = 100_000


def lagging_cluster(in_memory_cluster, **settings):
    """Return a cluster, and a follower with `settings` that has raised an alarm it never sees."""
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(5.0)
    cluster.put("a", b"key", bytes(DATA_BYTES))
    cluster.run(1.0)
    lagging = cluster[cluster.followers()[0]]
    cluster.stop(lagging.name)
    lagging.config = replace(lagging.config, **settings)
    lagging.start()
    cluster.run(5.0)
    post = cluster.net.post

    def post_unless_entries(sender, message):
        if (message.to, message.type) != (lagging.id, MessageType.APP):
            post(sender, message)

    cluster.net.post = post_unless_entries
    lagging.engine.runtime.raise_nospace()
    cluster.run(1.0)
    assert has_alarm(cluster) and not lagging.member.alarms.nospace
    return cluster, lagging


def has_alarm(cluster):
    return cluster[cluster.leader()].member.alarms.nospace


@pytest.mark.parametrize("quota_bytes", [0, -1, 2 * DATA_BYTES])
def test_the_leader_clears_the_alarm_once_a_quorum_has_room(in_memory_cluster, quota_bytes):
    cluster, lagging = lagging_cluster(in_memory_cluster, quota_backend_bytes=quota_bytes)
    (other,) = {cluster[name] for name in cluster.followers()} - {lagging}
    lagging.store.disk_quota = other.store.disk_quota = 1
    cluster.run(3 * ALARM_PAUSE_S)
    assert has_alarm(cluster)
    other.store.disk_quota = NO_LIMIT
    cluster.run(ALARM_PAUSE_S - 1.0)
    assert has_alarm(cluster)
    cluster.run(3.0)
    assert not has_alarm(cluster)


def test_the_alarm_stays_while_the_data_exceeds_the_configured_quota(in_memory_cluster):
    cluster, _ = lagging_cluster(in_memory_cluster, quota_backend_bytes=DATA_BYTES)
    cluster.run(3 * ALARM_PAUSE_S)
    assert has_alarm(cluster)


def test_an_alarm_that_is_raised_again_at_once_lasts_for_another_pause(in_memory_cluster):
    cluster, lagging = lagging_cluster(in_memory_cluster)
    cluster.run_until(lambda: not has_alarm(cluster), 2 * ALARM_PAUSE_S)
    lagging.engine.runtime.propose_alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE)
    cluster.run(ALARM_PAUSE_S - 1.0)
    assert has_alarm(cluster)
    cluster.run(2.0)
    assert not has_alarm(cluster)
