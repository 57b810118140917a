"""The value types, the encoding of membership changes, and configurations."""

from itertools import combinations, product
from random import Random

import pytest

from petcd.core.raft.changes import (
    conf_state_from_wire,
    conf_state_to_wire,
    decode_conf_change,
    encode_conf_change,
)
from petcd.core.raft.configuration import Configuration
from petcd.core.raft.errors import ConfChangeCorrupt, InvariantBroken, JointConsensus
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import ConfChange, ConfState, Entry, HardState, Message, payloads_size
from petcd.wire import raftpb
from tests.unit.core.raft.harness import ADD, ADD_LEARNER, REMOVE, UPDATE


def decode(data):
    return decode_conf_change(Entry(EntryType.CONF_CHANGE, data=data))


@pytest.mark.parametrize("kind", [Entry, HardState, Message])
def test_every_field_decides_about_equality(kind):
    def value(**changed):
        return kind(**dict.fromkeys(kind.__slots__, 1) | changed)

    assert value() == value() and value() != object()
    assert [name for name in kind.__slots__ if value() == value(**{name: 2})] == []


def test_values_show_their_fields():
    append = Message(M.APP, 2, 1, entries=[Entry(0, 3, 4, b"x")])
    shown = "MsgApp(to=2, from_=1, entries=[Entry(type=0, term=3, index=4, data=b'x')])"
    assert (repr(append), repr(Message(99))) == (shown, "99()")
    assert repr(HardState(1, 2, 3)) == "HardState(term=1, vote=2, commit=3)"


def test_only_a_hard_state_of_zeros_is_empty():
    empty = [fields for fields in product((0, 1), repeat=3) if HardState(*fields).is_empty()]
    assert empty == [(0, 0, 0)]


def test_the_payload_size_counts_only_data():
    assert payloads_size([Entry(1, 2, 3, b"ab"), Entry(), Entry(data=b"c")]) == 3


@pytest.mark.parametrize(
    ("change", "encoded"),
    [
        (ConfChange(ADD_LEARNER, 300, b"c", 5), "0805 1003 18ac02 220163"),  # written by etcd 3.5
        (ConfChange(ADD, 2), "1000 1802"),
        (ConfChange(REMOVE, 2**64 - 1), "1001 18ffffffffffffffffff01"),
    ],
)
def test_a_change_has_the_encoding_of_etcd(change, encoded):
    assert encode_conf_change(change) == bytes.fromhex(encoded)
    assert decode(bytes.fromhex(encoded)) == change


def test_unknown_fields_of_a_change_are_skipped():
    assert decode(bytes.fromhex("2807 3201ff 1001 1802")) == ConfChange(REMOVE, 2)


def test_a_normal_entry_is_no_change():
    assert decode_conf_change(Entry(data=b"\xff")) is None


@pytest.mark.parametrize("data", ["08", "08ff", "2205 61", "1004", "10" + "ff" * 9 + "01"])
def test_a_corrupt_change_is_rejected(data):
    with pytest.raises(ConfChangeCorrupt):
        decode(bytes.fromhex(data))


def test_arbitrary_bytes_decode_or_are_reported_as_corrupt():
    random = Random(1)
    for _ in range(2000):
        data = random.randbytes(random.randrange(8))
        try:
            change = decode(data)
        except ConfChangeCorrupt:
            continue
        assert decode(encode_conf_change(change)) == change, data


def test_a_joint_consensus_entry_raises_an_error_that_names_it():
    with pytest.raises(JointConsensus, match=r"Raft entry 7 uses joint consensus.*check that"):
        decode_conf_change(Entry(EntryType.CONF_CHANGE_V2, 1, 7))


@pytest.mark.parametrize(
    "joint", [{"voters_outgoing": [2]}, {"learners_next": [2]}, {"auto_leave": True}]
)
def test_a_joint_configuration_raises_an_error_that_names_it(joint):
    with pytest.raises(JointConsensus, match="a snapshot's configuration uses joint consensus"):
        conf_state_from_wire(raftpb.ConfState(voters=[1], **joint))


def test_a_configuration_is_stored_in_ascending_order():
    wire = conf_state_to_wire(Configuration([9, 1, 8], [17, 2]).to_state())
    assert conf_state_from_wire(wire) == ConfState([1, 8, 9], [2, 17])


@pytest.mark.parametrize("member_id", [2, 3, 4], ids=["voter", "learner", "unknown"])
@pytest.mark.parametrize("kind", [ADD, ADD_LEARNER, REMOVE, UPDATE])
def test_a_change_sets_the_role_of_one_member_and_can_be_repeated(kind, member_id):
    def roles(config):
        return {id: (id in config.voters, id in config.learners) for id in (1, 2, 3, 4)}

    before, change = Configuration([1, 2], [3]), ConfChange(kind, member_id)
    expected = roles(before)
    if kind != UPDATE:
        expected[member_id] = (kind == ADD, kind == ADD_LEARNER)
    assert roles(before.after(change)) == roles(before.after(change).after(change)) == expected
    assert before.to_state() == ConfState([1, 2], [3])


@pytest.mark.parametrize("kind", [REMOVE, ADD_LEARNER])
def test_the_last_voter_cannot_leave(kind):
    with pytest.raises(InvariantBroken, match="leaves no voter"):
        Configuration([1], [2]).after(ConfChange(kind, 1))


@pytest.mark.parametrize("size", range(1, 6))
def test_a_quorum_is_more_than_half_of_the_voters(size):
    config = Configuration(range(1, size + 1), [8])
    for count in range(size + 1):
        for voters in combinations(config.voters, count):
            assert config.is_quorum([*voters, *voters, 8, 9]) == (2 * count > size)
    for values in product(range(3), repeat=size):
        reached = [n for n in range(3) if 2 * sum(value >= n for value in values) > size]
        assert config.reached_by_quorum(list(values)) == max(reached)


def test_an_empty_configuration_has_no_quorum():
    assert not Configuration().is_quorum([1])
