"""A torn write can keep a batch of entries, and lose the commit index that came with the batch."""

from unittest.mock import Mock

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, EntryType, HardState
from petcd.server.config.settings import default_config
from petcd.server.offline.replay import apply_up_to
from petcd.server.start.opening import Opening, founding_entries
from petcd.storage.memory import MemoryBackend
from petcd.storage.wal.reader import Replay
from petcd.wire.internal import Metadata

MEMBERS = [MemberInfo(number, (f"http://m{number}:2380",)) for number in range(1, 7)]


def addition(index):
    change = ConfChange(ConfChangeType.ADD_NODE, index, MEMBERS[index - 1].to_json(), index)
    return Entry(EntryType.CONF_CHANGE, 2, index, encode_conf_change(change))


def reopen(wal, entries, hard_state):
    replay = Replay()
    replay.metadata = Metadata(NodeID=1, ClusterID=9).encode()
    replay.hard_state, replay.entries = hard_state, entries
    opening = Opening(default_config("/"), lambda limit: 0)
    return opening.reopen(wal, replay, (0, 0), MemoryBackend(), lambda identity: ()).member


@pytest.mark.parametrize("last", [4, 5, 6])
def test_a_member_campaigns_at_most_one_change_behind_its_log(last):
    wal, entries = Mock(), [*founding_entries(MEMBERS[:3]), *map(addition, range(4, last + 1))]
    member = reopen(wal, entries, HardState(2, 0, 3))
    apply_up_to(member, member.committed_index)
    assert member.node.may_campaign
    assert member.node.state.config.voters == set(range(1, last))
    assert wal.sync.called == (last > 4)


def test_a_part_of_the_bootstrap_entries_commits_nothing():
    member = reopen(Mock(), founding_entries(MEMBERS[:2]), HardState())
    assert member.committed_index == 0
