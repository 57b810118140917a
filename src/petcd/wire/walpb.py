"""The records inside the frames of a WAL file (walpb, proto2).

The WAL modules in ``storage`` define the framing, the CRC chain and the record types.

Source: etcd's record.proto.
"""

from petcd.wire.codec import ALWAYS, BYTES, INT64, OPTIONAL, UINT32, UINT64, Message, field
from petcd.wire.raftpb import ConfState


class Record(Message):
    """One WAL record: its type, the running CRC-32C, and data whose format depends on the type."""

    type: int = field(1, INT64, ALWAYS)
    crc: int = field(2, UINT32, ALWAYS)
    data: bytes | None = field(3, BYTES, OPTIONAL)


class Snapshot(Message):
    """The data of a WAL snapshot record, which states that a Raft snapshot covers the log up to
    this index and term."""

    index: int = field(1, UINT64, ALWAYS)
    term: int = field(2, UINT64, ALWAYS)
    conf_state: ConfState | None = field(3, ConfState)  # since 3.5
