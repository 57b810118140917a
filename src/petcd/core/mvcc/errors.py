"""Errors for requests that the store rejects. Each has its own class and carries its details.

The classes have no user-facing text: the API layer translates them into etcd's status codes and
messages. The errors depend only on the request and the replicated state, so every member raises the
same error for the same log entry. The store raises them before it starts writing, so a rejected
request changes nothing.
"""


class MvccError(Exception):
    """Base class of all errors that the store raises to reject a request."""


class Compacted(MvccError):
    """The requested revision has been compacted.

    A read fails if its revision is below the compact revision. A compaction request also fails if
    its revision equals the compact revision.
    """

    def __init__(self, requested: int, compacted: int) -> None:
        super().__init__(requested, compacted)
        self.requested = requested
        self.compacted = compacted


class FutureRevision(MvccError):
    """The requested revision is above the store's current revision."""

    def __init__(self, requested: int, current: int) -> None:
        super().__init__(requested, current)
        self.requested = requested
        self.current = current


class LeaseNotFound(MvccError):
    """A put names a lease that does not exist."""

    def __init__(self, lease_id: int) -> None:
        super().__init__(lease_id)
        self.lease_id = lease_id


class KeyNotFound(MvccError):
    """A put with ``ignore_value`` or ``ignore_lease`` names a key that does not exist.

    Also raised, with the key ``b""``, for an empty operation in a transaction.
    """

    def __init__(self, key: bytes) -> None:
        super().__init__(key)
        self.key = key


class EmptyKey(MvccError):
    """A request, operation or comparison has an empty key."""


class ValueProvided(MvccError):
    """A put has both a value and ``ignore_value``."""


class LeaseProvided(MvccError):
    """A put has both a lease and ``ignore_lease``."""


class InvalidSortOption(MvccError):
    """A range request has an unknown sort order or sort target."""

    def __init__(self, order: int, target: int) -> None:
        super().__init__(order, target)
        self.order = order
        self.target = target


class StreamSorted(MvccError):
    """A RangeStream request asks for an order other than ascending by key."""


class StreamFiltered(MvccError):
    """A RangeStream request filters by create revision or mod revision."""


class TooManyOperations(MvccError):
    """A transaction has too many comparisons or too many operations in a branch."""

    def __init__(self, operations: int, operations_max: int) -> None:
        super().__init__(operations, operations_max)
        self.operations = operations
        self.operations_max = operations_max


class DuplicateKey(MvccError):
    """A transaction branch puts ``key`` twice, or both puts and deletes it."""

    def __init__(self, key: bytes) -> None:
        super().__init__(key)
        self.key = key


class StoreReplaced(MvccError):
    """A snapshot replaced the store's contents while an incremental read was in progress.

    Unlike the other errors, this error is local to one member and is never the result of a log
    entry.
    """
