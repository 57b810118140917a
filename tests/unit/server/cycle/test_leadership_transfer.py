"""The proposals that a leader buffers for its successor during a leadership transfer."""

from types import SimpleNamespace

import pytest

from petcd.core.raft.kinds import NONE, MessageType
from petcd.core.raft.types import Entry, Message
from petcd.server.cycle import leadership_transfer
from petcd.server.cycle.leadership_transfer import LeadershipTransfer


@pytest.fixture
def raft():
    return SimpleNamespace(successor_id=2, leader_id=1)


@pytest.fixture
def leaving(raft):
    return LeadershipTransfer(SimpleNamespace(node=raft, term=3))


def proposals(size):
    return Message(type=MessageType.PROP, entries=[Entry(data=bytes(size))])


def test_a_bounded_amount_of_proposals_is_buffered_during_a_transfer(leaving, raft, monkeypatch):
    monkeypatch.setattr(leadership_transfer, "KEPT_BYTES_MAX", 100)
    first, second = proposals(60), proposals(40)
    assert leaving.keep(first) and leaving.keep(second)
    assert not leaving.keep(proposals(1))
    assert leaving.take() == []
    raft.successor_id = NONE
    assert leaving.take() == [first, second]
    raft.successor_id = 2
    assert leaving.keep(proposals(100))
