"""The backend's position in the Raft log, in the `meta` bucket with the same key names as etcd.

    consistent_index  8 bytes, big endian: index of the last entry applied to the backend
    term              8 bytes, big endian: the term of that entry
    confState         JSON of the Raft configuration after that entry
    petcdLogStart     8 + 8 bytes: index and term of the WAL's newest snapshot record (petcd only)

These keys share the write buffer with the data and are committed in the same transaction. After a
crash, replay therefore resumes at exactly the right entry.
"""

import json
from typing import Final

from petcd.base.buckets import Buckets, Lookup
from petcd.core.raft.errors import JointConsensus
from petcd.core.raft.types import ConfState

META: Final = b"meta"
CONSISTENT_INDEX: Final = b"consistent_index"
TERM: Final = b"term"
CONF_STATE: Final = b"confState"
LOG_START: Final = b"petcdLogStart"
AGES: Final = b"petcdAges"  # see `petcd.server.retention`


def save_applied(backend: Buckets, index: int, term: int) -> None:
    """Record that all entries up to (`index`, `term`) are applied to the backend."""
    backend.put(META, CONSISTENT_INDEX, index.to_bytes(8, "big"))
    backend.put(META, TERM, term.to_bytes(8, "big"))


def load_applied(backend: Lookup) -> tuple[int, int]:
    """Return (index, term) of the last applied entry, or zeros for a new store."""
    index = backend.get(META, CONSISTENT_INDEX) or b""
    term = backend.get(META, TERM) or b""
    return int.from_bytes(index, "big"), int.from_bytes(term, "big")


def save_conf_state(backend: Buckets, state: ConfState) -> None:
    """Record the Raft configuration in etcd's JSON format."""
    fields: dict[str, object] = {}
    if state.voters:
        fields["voters"] = state.voters
    if state.learners:
        fields["learners"] = state.learners
    fields["auto_leave"] = False
    backend.put(META, CONF_STATE, json.dumps(fields, separators=(",", ":")).encode())


def load_conf_state(backend: Lookup) -> ConfState:
    """Return the Raft configuration after the last applied entry. It is empty for a new store."""
    data = backend.get(META, CONF_STATE)
    if data is None:
        return ConfState()
    fields = json.loads(data)
    if fields.get("voters_outgoing"):
        raise JointConsensus("the database's configuration")
    return ConfState(list(fields.get("voters", ())), list(fields.get("learners", ())))


def save_wal_start(backend: Buckets, index: int, term: int) -> None:
    """Store the position from which the next startup reads the WAL.

    The position is the index and term of a snapshot record in the WAL. Call this after that record
    is synced. If no position is stored, startup searches the whole WAL.
    """
    backend.put(META, LOG_START, index.to_bytes(8, "big") + term.to_bytes(8, "big"))


def load_wal_start(backend: Lookup) -> tuple[int, int] | None:
    """Return the (index, term) recorded by `save_wal_start`, or None."""
    data = backend.get(META, LOG_START)
    if data is None:
        return None
    return int.from_bytes(data[:8], "big"), int.from_bytes(data[8:], "big")
