"""Reads the intact end of a corrupt WAL, for a database that has applied everything before it.

    records | corrupt record | one record that seeds the CRC | verified records | zeros

An entry replaces all entries at or after its index. If the verified records contain an entry at or
before the first unapplied index, they therefore determine the whole unapplied log.

After a corrupt length prefix, the next record is found by a search, which could take a client's
value for records. No entry that such a search has found is ever returned.

The result cannot restart a member, because the corrupt record may have been its last vote.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from google_crc32c import extend

from petcd.core.raft.types import Entry, EntryType, HardState
from petcd.storage.files import OsFiles
from petcd.storage.wal.reader import Replay, read_metadata
from petcd.storage.wal.record import (
    CRC,
    ENTRY,
    FRAME_BYTES,
    METADATA,
    SNAPSHOT,
    STATE,
    encode_hard_state,
    parse_hard_state,
    parse_snapshot,
)
from petcd.storage.wal.segment import content_end, frame_at, frame_is_sound, list_segments
from petcd.wire.fast.hot import DecodeError, parse_raft_entry, parse_wal_record

# Takes the place of the type of a record that cannot be verified.
_UNVERIFIED: Final = -1
# Takes the place of a record where no record starts.
_NO_RECORD: Final = -2


def read_intact_end(directory: str, applied: tuple[int, int]) -> Replay | None:
    """Return the log after the entry `applied` (index, term), or None if a part may be lost.

    Raises WalNotFound, OSError.
    """
    end, was_searched = _End(*applied), False
    for kind, body in _records(directory):
        was_searched = was_searched or kind == _NO_RECORD
        try:
            is_valid = end.take(kind, body)
        except DecodeError:
            is_valid = False
        if not is_valid:
            end = _End(*applied)
    replay = end.replay
    known = max(applied[0], end.required_index, replay.hard_state.commit)
    if not end.last_index or end.last_index < known or end.is_other_log:
        return None
    if was_searched and replay.entries:
        return None
    term = max(replay.hard_state.term, replay.entries[-1].term if replay.entries else applied[1])
    replay.hard_state = HardState(term, 0, replay.hard_state.commit)
    replay.metadata = read_metadata(directory)
    return replay


class _End:
    """The log that consecutive verified records describe.

    `last_index` is 0 until an entry at or before the first unapplied index has been read.
    """

    def __init__(self, applied_index: int, applied_term: int) -> None:
        self._index, self._term = applied_index, applied_term
        self.replay = Replay()
        self.last_index = self.required_index = 0
        self.is_other_log = False

    def take(self, kind: int, body: bytes) -> bool:
        """Add a record. Returns False if it is corrupt, or follows a gap. Raises DecodeError."""
        if kind == ENTRY:
            entry_type, term, index, payload = parse_raft_entry(body)
            entries, position = self.replay.entries, index - self._index - 1
            if position > len(entries) or not _is_plausible(entry_type, term):
                return False
            del entries[max(0, position) :]
            if position >= 0:
                entries.append(Entry(entry_type, term, index, payload))
            else:
                self.is_other_log = index == self._index and term != self._term
            self.last_index = index
        elif kind == STATE:
            # The CRC does not cover the type. An entry without data looks like a hard state whose
            # term is the entry's type.
            state = self.replay.hard_state = parse_hard_state(body)
            return state.term > 0 and encode_hard_state(state) == body
        elif kind == SNAPSHOT:
            self.required_index = max(self.required_index, parse_snapshot(body).index)
        return kind in (ENTRY, SNAPSHOT, METADATA)


def _is_plausible(entry_type: int, term: int) -> bool:
    """Reject a hard state with a corrupt type, whose vote, 0 or a member ID, looks like a term."""
    return entry_type <= EntryType.CONF_CHANGE_V2 and 0 < term < 1 << 32


def _records(directory: str) -> Iterator[tuple[int, bytes]]:
    """Yield (type, data) of all records, and continue after corrupt records."""
    crc: int | None = None
    for segment in list_segments(OsFiles(), directory):
        data = Path(directory, segment.name).read_bytes()
        position, content = 0, content_end(data)
        while position < content:
            record = _record_at(data, position)
            if record is None:
                crc, position = None, position + FRAME_BYTES  # Records are aligned.
                yield _NO_RECORD, b""
                continue
            kind, stated, body, after = record
            if crc is None or extend(crc, body) != stated:
                yield _UNVERIFIED, b""
            elif kind != CRC or position:
                yield kind, body
            crc, position = stated, after


def _record_at(data: bytes, position: int) -> tuple[int, int, bytes, int] | None:
    """Return the type, stated CRC, data and end offset of a record, or None if there is none."""
    start = position + FRAME_BYTES
    size, padding = frame_at(data, position) if start <= len(data) else (0, 0)
    if frame_is_sound(size, padding) and start + size <= len(data):
        with suppress(DecodeError):
            return *parse_wal_record(data[start : start + size]), start + size + padding
    return None
