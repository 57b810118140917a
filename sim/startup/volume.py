"""A real data directory, what the run knows about its contents, and its corruption."""

import mmap
import shutil
import tempfile
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

from petcd.core.raft.types import HardState
from petcd.storage.backend import KEY
from petcd.storage.files import OsFiles
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_metadata, valid_snapshots
from petcd.storage.wal.segment import list_segments, select_segments


@dataclass
class Facts:
    """The truth about the member in a data directory.

    Attributes:
        member_id: The ID with which the data has run Raft, or 0.
        is_foreign: The data has another history than the cluster that the client uses.
        is_survivor: A forced recovery of the data continues the cluster that the client uses.
        is_unsafe: The data may lack a vote or an entry of its ID, so it must not run Raft.
        is_outdated: The data was rolled back, perhaps in a way that no member can detect.
        has_wrong_rows: The database has a wrong value with a valid checksum.
        has_wrong_flags: The host has flags with which it must not run Raft.
    """

    member_id: int = 0
    is_foreign: bool = False
    is_survivor: bool = False
    is_unsafe: bool = False
    is_outdated: bool = False
    is_corrupt: bool = False
    has_wrong_rows: bool = False
    has_wrong_flags: bool = False


class Volume:
    """A new, empty data directory under `root`: a file system, or only a mount point."""

    def __init__(self, root: Path, *, is_mounted: bool = True) -> None:
        self.path = Path(tempfile.mkdtemp(dir=root))
        if is_mounted:
            (self.path / "lost+found").mkdir()
        self.facts = Facts()
        self._database, self._wal = self.path / "member/snap/db", self.path / "member/wal"

    def copy(self) -> Volume:
        """Return a copy of the files as they are now."""
        other = Volume(self.path.parent, is_mounted=False)
        shutil.copytree(self.path, other.path, copy_function=shutil.copyfile, dirs_exist_ok=True)
        other.facts = replace(self.facts)
        return other

    def segments(self) -> list[Path]:
        """Return the WAL's files."""
        return sorted(self._wal.glob("*.wal"))

    def stored(self, values: dict[bytes, bytes]) -> set[bytes]:
        """Return the keys whose unique value occurs in the WAL or the database."""
        data = b"".join(path.read_bytes() for path in (*self.segments(), self._database))
        return {key for key, value in values.items() if value in data}

    def corrupt_rows(self, text: bytes, random: Random) -> None:
        """Flip a bit wherever the database contains `text`. Free pages have old copies of rows."""
        self.facts.is_corrupt |= _flip(self._database, text, random)

    def corrupt_header(self) -> None:
        """Zero both meta pages of a stopped member's database, so that no row is readable."""
        with self._database.open("r+b") as file:
            file.write(bytes(2 * mmap.PAGESIZE))
        self.facts.is_corrupt = True

    def corrupt_wal(self, text: bytes, random: Random) -> None:
        """Flip a bit in the WAL entry that contains `text`.

        A member need not read the segments before its last snapshot. If the entry is in one of
        them, the header of the first required segment is corrupted too.
        """
        wal = str(self._wal)
        start = max(each.index for each in valid_snapshots(wal))
        required = self._wal / select_segments(list_segments(OsFiles(), wal), start, wal)[0].name
        corrupt = [segment for segment in self.segments() if _flip(segment, text, random)]
        if corrupt and corrupt[-1] < required:
            _flip(required, read_metadata(wal), random)
        self.facts.is_unsafe |= bool(corrupt)

    def tear_wal(self, text: bytes) -> None:
        """End the WAL in the middle of the entry that contains `text`."""
        segments = self.segments()
        if any(text in segment.read_bytes() for segment in segments):
            while text not in (data := segments[-1].read_bytes()):
                segments.pop().unlink()
            segments[-1].write_bytes(data.partition(text)[0])
            self.facts.is_unsafe = True

    def restore_wal(self, earlier: Volume) -> None:
        """Replace the WAL with that of an earlier copy."""
        shutil.rmtree(self._wal)
        shutil.copytree(earlier._wal, self._wal)
        self.facts.is_unsafe = True

    def falsify(self, value: bytes) -> None:
        """Swap the case of a value in a stopped member's database, with a valid checksum."""
        with closing(LmdbBackend(str(self._database))) as backend:
            for key, row in list(backend.scan(KEY, b"", None)):
                if value in row:
                    backend.put(KEY, key, row.replace(value, value.swapcase()))
                    self.facts.has_wrong_rows = not self.facts.has_wrong_rows
            backend.commit()

    def raise_term(self, term: int) -> None:
        """Give a stopped member a later term, as a long series of lost elections would."""
        start = max((each.index, each.term) for each in valid_snapshots(str(self._wal)))
        wal, replay = Wal.open(str(self._wal), start, background=False)
        with closing(wal):
            if term > replay.hard_state.term:
                wal.save(HardState(term, 0, replay.hard_state.commit), [])


def _flip(path: Path, text: bytes, random: Random) -> bool:
    flipped = bytearray(text)
    flipped[random.randrange(len(text))] ^= 1 << random.randrange(8)
    with path.open("r+b") as file:
        data = file.read()
        file.seek(0)
        file.write(data.replace(text, flipped))
    return text in data
