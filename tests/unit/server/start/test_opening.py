"""What a member makes of the log that a crash left."""

import zlib

import pytest

from petcd.core.cluster import MemberInfo, cluster_id, member_id
from petcd.core.member.initial_auth import auth_entries, initial_cluster_id
from petcd.core.raft.types import Entry, EntryType, HardState
from petcd.server.config.settings import default_config
from petcd.server.start.initial_cluster import is_outdated
from petcd.server.start.opening import Opening
from petcd.storage.memory import MemoryBackend
from petcd.storage.wal.reader import Replay
from petcd.wire.internal import Metadata


class Written:
    """A log that remembers what it is told."""

    def __init__(self):
        self.calls = []

    def save(self, hard_state, entries):
        self.calls.append((hard_state.term, hard_state.vote, entries))

    def sync(self):
        self.calls.append("sync")


@pytest.fixture
def wal():
    return Written()


@pytest.fixture
def reopened(tmp_path, wal):
    """Open a member again whose log holds this hard state, and entries of these terms."""
    info = MemberInfo(member_id(["http://a"], "t"), ("http://a",), "a")
    identity = Metadata(NodeID=info.id, ClusterID=cluster_id([info.id]))

    def reopen(hard_state, terms, backend=None):
        replay = Replay()
        replay.metadata = identity.encode()
        replay.hard_state = hard_state
        replay.entries += [
            Entry(EntryType.NORMAL, term, index, b"") for index, term in enumerate(terms, 1)
        ]
        opening = Opening(default_config(str(tmp_path), name="a"), lambda n: 0)
        backend = backend or MemoryBackend()
        opened = opening.reopen(wal, replay, (0, 0), backend, lambda _: [info])
        return opened.member.node.state

    return reopen


def test_a_member_remembers_term_and_vote(reopened, wal):
    raft = reopened(HardState(5, 7, 0), [4, 5])
    assert (raft.term, raft.vote) == (5, 7) and not wal.calls


def test_entries_whose_hard_state_was_torn_off_raise_the_term(reopened, wal):
    """The log says so before the member promises anything in that term."""
    raft = reopened(HardState(5, 7, 0), [4, 5, 6])
    assert (raft.term, raft.vote) == (6, 0) and wal.calls == [(6, 0, []), "sync"]


@pytest.mark.parametrize(
    ("initial_cluster", "outdated"),
    [
        ("a=http://127.0.0.1:1", False),
        ("renamed=http://127.0.0.1:1/", False),
        ("a=http://127.0.0.1:2", True),
        ("a=http://127.0.0.1:1,b=http://127.0.0.1:2", True),
        ("nonsense", True),
    ],
)
def test_an_initial_cluster_that_is_no_longer_read_is_noticed(initial_cluster, outdated) -> None:
    config = default_config("d", initial_cluster=initial_cluster)
    assert is_outdated(config, [MemberInfo(1, ("http://127.0.0.1:1",), "a")]) == outdated


@pytest.mark.parametrize("with_auth", [False, True])
def test_bootstrap_entries_are_written_again_after_a_torn_first_write(wal, with_auth):
    members = [MemberInfo(number, (f"http://{number}",), str(number)) for number in (1, 2, 3)]
    identity = Metadata(NodeID=1, ClusterID=initial_cluster_id(members, with_auth=with_auth))
    opening, count = Opening(default_config("d"), lambda n: 0), 7 if with_auth else 3
    for kept in range(count + 1):
        replay = Replay()
        replay.metadata = identity.encode()
        replay.entries += [Entry(EntryType.NORMAL, 1, index + 1, b"") for index in range(kept)]
        member = opening.reopen(wal, replay, (0, 0), MemoryBackend(), lambda _: members).member
        assert member.log.committed == count


def test_all_releases_derive_the_same_bootstrap_entries_for_authentication():
    members = [MemberInfo(1, ("http://a",), "a")]
    cluster = initial_cluster_id(members, with_auth=True)
    data = b"".join(entry.data for entry in auth_entries(cluster, members))
    assert (cluster, zlib.crc32(data)) == (0x88685C90D4AC9D24, 0x976A81BB)
