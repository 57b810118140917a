"""The exceptions that `petcd.Client` and `petcd.AsyncClient` raise.

Every request error is a `ClientError`. Its one-line message names the operation, the endpoint and
the cause.

| Exception | Meaning | What to do |
| --- | --- | --- |
| `DeadlineExceeded` | Timed out; nothing changed. | Check the server, or raise `timeout`. |
| `OutcomeUnknown` | A write may have been applied. | Read before you retry. |
| `Unavailable` | No leader, or the member is stopping. | Wait and retry. |
| `Compacted` | The revision has been compacted. | Read the latest revision. |
| `OutOfRange` | The revision is in the future. | Use an existing revision. |
| `InvalidArgument` | The request is invalid. | Fix the request. |
| `NotFound`, `AlreadyExists`, `FailedPrecondition` | The cluster's state forbids it. | |
| `PermissionDenied`, `Unauthenticated` | No permission, or no valid login. | Check the user. |
| `ResourceExhausted` | A quota, rate or size limit was hit. | Free space, or send less. |
| `Overloaded` | A `ResourceExhausted` that passes; nothing changed. | Wait and retry. |
| `BadValue` | The codec cannot decode the value. | Use `.raw_value`. |
| `ClientClosed` | The client was closed. | Create a new client. |

`petcd.Server` raises `ServerError` if it cannot start or cannot perform an operation.
`MemberRemoved` is the `ServerError` of a production member that was removed from its cluster.
"""

from petcd.client.errors import (
    Aborted,
    AlreadyExists,
    BadValue,
    Cancelled,
    ClientClosed,
    ClientError,
    Compacted,
    DataLoss,
    DeadlineExceeded,
    FailedPrecondition,
    Internal,
    InvalidArgument,
    NotFound,
    OutcomeUnknown,
    OutOfRange,
    Overloaded,
    PermissionDenied,
    ResourceExhausted,
    Unauthenticated,
    Unavailable,
    Unimplemented,
    Unknown,
)
from petcd.embedded.errors import MemberRemoved, ServerError

__all__ = [
    "Aborted",
    "AlreadyExists",
    "BadValue",
    "Cancelled",
    "ClientClosed",
    "ClientError",
    "Compacted",
    "DataLoss",
    "DeadlineExceeded",
    "FailedPrecondition",
    "Internal",
    "InvalidArgument",
    "MemberRemoved",
    "NotFound",
    "OutOfRange",
    "OutcomeUnknown",
    "Overloaded",
    "PermissionDenied",
    "ResourceExhausted",
    "ServerError",
    "Unauthenticated",
    "Unavailable",
    "Unimplemented",
    "Unknown",
]
