"""The result types of `petcd.Client` and `petcd.AsyncClient`, for use in type annotations."""

from petcd.client.reports import (
    Alarm,
    ConnectionState,
    KeysHash,
    LeaseStatus,
    LockHolder,
    Member,
    Permission,
    Status,
)
from petcd.client.results import (
    Change,
    Child,
    Children,
    DeleteResult,
    Event,
    KeyValue,
    Page,
    PutResult,
    TransactionResult,
)

__all__ = [
    "Alarm",
    "Change",
    "Child",
    "Children",
    "ConnectionState",
    "DeleteResult",
    "Event",
    "KeyValue",
    "KeysHash",
    "LeaseStatus",
    "LockHolder",
    "Member",
    "Page",
    "Permission",
    "PutResult",
    "Status",
    "TransactionResult",
]
