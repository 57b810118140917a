"""Describes the states between which a user must choose. Each is read to count its keys."""

from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import Ambiguous, BackupError, Candidate
from petcd.storage.backup.names import format_time
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state


def explain(error: Ambiguous, directory: str, keys: Keys | None, scratch: str | None) -> str:
    """Return the error's message, with one line for each candidate. Raises OSError."""
    is_moment = any(one.at_index is not None for one in error.candidates)
    advice = "replace --to-time with one of" if is_moment else "select one with"
    lines = [describe(one, directory, keys, scratch) for one in error.candidates]
    return "\n  ".join([f"{error}. Nothing was changed; {advice}:", *lines])


def describe(candidate: Candidate, directory: str, keys: Keys | None, scratch: str | None) -> str:
    """Return the flags that select a state, with its key count and time. Raises OSError."""
    timeline, index = candidate
    flags = f"--timeline {timeline}" + ("" if index is None else f" --to-index {index}")
    try:
        with open_state(directory, Target(timeline=timeline, index=index), keys, scratch) as state:
            count = sum(1 for _ in state.keys(b"", b""))
    except BackupError as error:
        return f"{flags}  ({str(error).splitlines()[0]})"
    return f"{flags}  ({count} keys at revision {state.revision}, {format_time(state.time_ms)})"
