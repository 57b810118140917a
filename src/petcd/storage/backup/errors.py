"""The exceptions of the backup package. Their messages are written for users."""

from typing import Final, NamedTuple

NO_VERDICT_EXIT_CODE: Final = 6
"""`petcd backup verify` has lacked space or memory. This is etcdctl's code for I/O errors."""


class BackupError(Exception):
    """A backup cannot be read or restored."""


class CorruptFile(BackupError):
    """The backup file at `path` has a wrong checksum, is truncated, or is otherwise unreadable."""

    def __init__(self, path: str, why: str) -> None:
        super().__init__(f"{path} is corrupt: {why}")
        self.path = path
        self.why = why


class ScratchUnwritable(BackupError):
    """A replay cannot write its temporary files, which is no fault of the backup."""


class KeyRejected(BackupError):
    """The encryption key is missing, malformed, or not the key that encrypted a file."""


class WrongKey(KeyRejected):
    """The backup file at `path` is encrypted with a key that the reader does not have."""

    def __init__(self, path: str, key_file: str | None) -> None:
        super().__init__(
            f"{path} is encrypted; pass the backup's key file with --key-file"
            if key_file is None
            else f"cannot decrypt {path}: the file was encrypted with a key that is not in "
            f"{key_file}; pass the key file that was used for the backup"
        )
        self.path = path


class NotRestorable(BackupError):
    """The backup does not contain the requested revision or time."""


class Candidate(NamedTuple):
    """A state that a command may mean: a branch's label, and an index or else the latest state."""

    timeline: str
    at_index: int | None = None


class Ambiguous(BackupError):
    """The choice of the timeline or of the moment is doubtful, so the user must make it."""

    def __init__(self, why: str, candidates: list[Candidate]) -> None:
        super().__init__(why)
        self.candidates = candidates
