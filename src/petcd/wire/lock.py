"""Messages of the Lock service (v3lockpb). Each holder or waiter is a leased key under a prefix.

Source: etcd's v3lock.proto.
"""

from petcd.wire.codec import BYTES, INT64, Message, field
from petcd.wire.header import ResponseHeader


class LockRequest(Message):
    """Acquire the lock ``name``, waiting if necessary. If ``lease`` is 0, the server grants a new
    lease and attaches the lock to it."""

    name: bytes = field(1, BYTES)
    lease: int = field(2, INT64)


class LockResponse(Message):
    """The key that represents ownership of the lock. It exists while the lock is held."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    key: bytes = field(2, BYTES)


class UnlockRequest(Message):
    """Release the lock that ``key`` represents."""

    key: bytes = field(1, BYTES)


class UnlockResponse(Message):
    """Confirms that the lock was released."""

    header: ResponseHeader | None = field(1, ResponseHeader)
