"""Works out the writes that put a prefix back to an earlier state.

    keys in the backup --+
                         +--> one `Step` for each key that differs --> `Plan` (a temporary file)
    keys in the cluster -+

Invariant: no step turns a leased key into a permanent key. A key keeps the lease that it has in the
backup, and is skipped if that lease has expired. `undo_writes` carries out the steps.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from enum import IntEnum
from struct import Struct
from typing import BinaryIO, Final, NamedTuple

from petcd.tools.keys.history import StoredKey
from petcd.tools.keys.lines import Pair

_HEAD: Final = Struct(">BqqII")


class Action(IntEnum):
    """What the undo does with a key that differs between the backup and the cluster."""

    CREATE = 1
    """The cluster lacks the key."""
    REPLACE = 2
    """The key has another value or lease in the cluster."""
    DELETE = 3
    """The backup lacks the key."""
    SKIP_EXPIRED = 4
    """The lease that the key has in the backup has expired."""
    SKIP_LEASED = 5
    """The key is permanent in the backup, but has a lease in the cluster."""


class Step(NamedTuple):
    """One differing key.

    `pair` is the key as it is in the backup, or for DELETE as it is in the cluster. `revision` is
    the key's modification revision in the cluster, or 0 if the cluster lacks the key.
    """

    action: Action
    pair: Pair
    revision: int


Version = tuple[Pair, int]
"""A key of the cluster, with its modification revision."""


def compare(
    backup: Iterator[StoredKey],
    cluster: Iterator[Version],
    is_alive: Callable[[int], bool],
    seen: Callable[[], None],
) -> Iterator[tuple[Step, Pair | None]]:
    """Merge two inputs in key order, and yield each step with the key as it is in the cluster.

    `is_alive` returns whether a lease exists in the cluster. `seen` is called once for each key.
    """
    old, new = next(backup, None), next(cluster, None)
    while old is not None or new is not None:
        seen()
        if old is not None and (new is None or old.pair.key < new[0].key):
            yield Step(_action(old, None, is_alive), old.pair, 0), None
            old = next(backup, None)
            continue
        assert new is not None
        current, revision = new
        if old is None or current.key < old.pair.key:
            yield Step(Action.DELETE, current, revision), current
        else:
            if old.pair != current:
                yield Step(_action(old, current, is_alive), old.pair, revision), current
            old = next(backup, None)
        new = next(cluster, None)


def _action(old: StoredKey, current: Pair | None, is_alive: Callable[[int], bool]) -> Action:
    if any(lease and not is_alive(lease) for lease in (old.pair.lease, old.directory_lease)):
        return Action.SKIP_EXPIRED
    if current is None:
        return Action.CREATE
    return Action.SKIP_LEASED if current.lease and not old.pair.lease else Action.REPLACE


class Plan:
    """The steps of an undo, stored in `file` so that their number does not affect memory use."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self.counts: Counter[Action] = Counter()

    def add(self, step: Step) -> None:
        """Append a step. Raises OSError."""
        self.counts[step.action] += 1
        key, value, lease = step.pair
        value = value if step.action in (Action.CREATE, Action.REPLACE) else b""
        head = _HEAD.pack(step.action, step.revision, lease, len(key), len(value))
        self._file.write(head + key + value)

    def steps(self, *actions: Action) -> Iterator[Step]:
        """Yield the steps that have one of `actions`, in key order. Raises OSError."""
        read = self._file.read
        self._file.seek(0)
        while head := read(_HEAD.size):
            action, revision, lease, key_bytes, value_bytes = _HEAD.unpack(head)
            pair = Pair(read(key_bytes), read(value_bytes), lease)
            if action in actions:
                yield Step(Action(action), pair, revision)
