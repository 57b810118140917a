"""Maps petcd's exceptions to gRPC status codes and etcd's exact error messages.

Clients match the messages byte for byte, so the messages are part of the protocol. A few errors are
sent with the code Unknown, because etcd sends that code and its clients expect it.

Source: the error table of etcd's client API as of 3.5.
"""

from typing import Final

from petcd.base.errors import Overloaded
from petcd.base.go_text.quoting import shorten
from petcd.core.auth import errors as auth
from petcd.core.cluster import (
    ChangeRejected,
    LastVoter,
    MemberExists,
    MemberNotFound,
    NotALearner,
    PeerUrlExists,
    TooManyLearners,
)
from petcd.core.lease import LeaseError, LeaseExists, LeaseNotFound, TtlTooLarge
from petcd.core.member import errors as member
from petcd.core.mvcc import errors as mvcc
from petcd.storage.errors import BackendCorrupt
from petcd.wire.codec import DecodeError

OK: Final = 0
CANCELLED: Final = 1
UNKNOWN: Final = 2
INVALID_ARGUMENT: Final = 3
DEADLINE_EXCEEDED: Final = 4
NOT_FOUND: Final = 5
PERMISSION_DENIED: Final = 7
RESOURCE_EXHAUSTED: Final = 8
FAILED_PRECONDITION: Final = 9
OUT_OF_RANGE: Final = 11
UNIMPLEMENTED: Final = 12
INTERNAL: Final = 13
UNAVAILABLE: Final = 14
DATA_LOSS: Final = 15
UNAUTHENTICATED: Final = 16

# Begins the message of a write that would exceed a prefix limit. Only the message distinguishes the
# status from others with its code, and `petcd console` receives it from members of any release.
PREFIX_LIMIT: Final = "petcd: prefix "


class CallError(member.RequestError):
    """A call failed with a gRPC status code and message."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


_EXPECTED = (
    *(member.RequestError, ChangeRejected, auth.AuthError, mvcc.MvccError, LeaseError),
    *(DecodeError, Overloaded),
)
_LEASE_NOT_FOUND = (NOT_FOUND, "etcdserver: requested lease not found")
_NOT_ENOUGH_STARTED = "etcdserver: re-configuration failed due to not enough started members"

_STATUS: dict[type[Exception], tuple[int, str]] = {
    mvcc.EmptyKey: (INVALID_ARGUMENT, "etcdserver: key is not provided"),
    mvcc.KeyNotFound: (INVALID_ARGUMENT, "etcdserver: key not found"),
    mvcc.ValueProvided: (INVALID_ARGUMENT, "etcdserver: value is provided"),
    mvcc.LeaseProvided: (INVALID_ARGUMENT, "etcdserver: lease is provided"),
    mvcc.TooManyOperations: (
        INVALID_ARGUMENT,
        "etcdserver: too many operations in txn request",
    ),
    mvcc.DuplicateKey: (INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"),
    mvcc.InvalidSortOption: (INVALID_ARGUMENT, "etcdserver: invalid sort option"),
    mvcc.StreamSorted: (UNIMPLEMENTED, "RangeStream does not support custom sort orders"),
    mvcc.StreamFiltered: (UNIMPLEMENTED, "RangeStream does not support revision filters"),
    mvcc.Compacted: (OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"),
    mvcc.FutureRevision: (
        OUT_OF_RANGE,
        "etcdserver: mvcc: required revision is a future revision",
    ),
    mvcc.LeaseNotFound: _LEASE_NOT_FOUND,
    mvcc.StoreReplaced: (UNAVAILABLE, "etcdserver: a snapshot was installed, try again"),
    LeaseNotFound: _LEASE_NOT_FOUND,
    LeaseExists: (FAILED_PRECONDITION, "etcdserver: lease already exists"),
    TtlTooLarge: (OUT_OF_RANGE, "etcdserver: too large lease TTL"),
    member.NoSpace: (RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
    member.QuotaExceeded: (RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
    member.ClusterCorrupt: (DATA_LOSS, "etcdserver: corrupt cluster"),
    member.RequestTooLarge: (INVALID_ARGUMENT, "etcdserver: request is too large"),
    member.TooManyRequests: (UNKNOWN, "etcdserver: too many requests"),
    member.NoLeader: (UNAVAILABLE, "etcdserver: no leader"),
    member.TimedOut: (UNAVAILABLE, "etcdserver: request timed out"),
    member.TimedOutByLeaderFailure: (
        UNAVAILABLE,
        "etcdserver: request timed out, possibly due to previous leader failure",
    ),
    member.TimedOutByConnectionLoss: (
        UNAVAILABLE,
        "etcdserver: request timed out, possibly due to connection lost",
    ),
    # This error has the code DATA_LOSS because no etcd client retries that code automatically. The
    # write has already been applied, so a retry would apply it a second time.
    member.ResponseLost: (
        DATA_LOSS,
        "petcd: the write was applied, but its response was lost because the member installed a "
        "snapshot; do not retry the write",
    ),
    member.NotLeader: (FAILED_PRECONDITION, "etcdserver: not leader"),
    member.NotEnoughStarted: (UNKNOWN, _NOT_ENOUGH_STARTED),
    member.Unhealthy: (UNAVAILABLE, "etcdserver: unhealthy cluster"),
    member.LearnerNotReady: (
        FAILED_PRECONDITION,
        "etcdserver: can only promote a learner member which is in sync with leader",
    ),
    member.BadLeaderTransferee: (FAILED_PRECONDITION, "etcdserver: bad leader transferee"),
    member.TransferTimedOut: (
        UNKNOWN,
        "etcdserver: request timed out, leader transfer took too long",
    ),
    member.DowngradeFormat: (
        INVALID_ARGUMENT,
        "etcdserver: wrong downgrade target version format",
    ),
    member.DowngradeTarget: (
        INVALID_ARGUMENT,
        "etcdserver: invalid downgrade target version",
    ),
    member.DowngradeInProgress: (
        FAILED_PRECONDITION,
        "etcdserver: cluster has a downgrade job in progress",
    ),
    member.UnknownMethod: (UNKNOWN, "etcdserver: unknown method"),
    member.NoDowngrade: (FAILED_PRECONDITION, "etcdserver: no inflight downgrade job"),
    member.NotServedByLearner: (UNAVAILABLE, "etcdserver: rpc not supported for learner"),
    member.V2NotWritable: (
        FAILED_PRECONDITION,
        "petcd: v2 writes are rejected while the cluster has etcd members, which store v2 data "
        "separately, or members that have never started and might be etcd members",
    ),
    # Memory can run out at any point, even after a write was applied. Clients treat UNAVAILABLE as
    # an unknown outcome: they retry a read, but not a write.
    MemoryError: (UNAVAILABLE, "petcd: the member ran out of memory while serving the request"),
    # The member is about to stop, and the client should try another member.
    BackendCorrupt: (UNAVAILABLE, "etcdserver: server stopped"),
    member.Stopped: (UNAVAILABLE, "etcdserver: server stopped"),
    auth.UserNameEmpty: (INVALID_ARGUMENT, "etcdserver: user name is empty"),
    auth.UserExists: (FAILED_PRECONDITION, "etcdserver: user name already exists"),
    auth.UserNotFound: (FAILED_PRECONDITION, "etcdserver: user name not found"),
    auth.RoleNameEmpty: (INVALID_ARGUMENT, "etcdserver: role name is empty"),
    auth.RoleExists: (FAILED_PRECONDITION, "etcdserver: role name already exists"),
    auth.RoleNotFound: (FAILED_PRECONDITION, "etcdserver: role name not found"),
    auth.RoleNotGranted: (
        FAILED_PRECONDITION,
        "etcdserver: role is not granted to the user",
    ),
    auth.PermissionNotGiven: (INVALID_ARGUMENT, "etcdserver: permission not given"),
    auth.PermissionNotGranted: (
        FAILED_PRECONDITION,
        "etcdserver: permission is not granted to the role",
    ),
    auth.InvalidManagement: (INVALID_ARGUMENT, "etcdserver: invalid auth management"),
    auth.RootUserMissing: (FAILED_PRECONDITION, "etcdserver: root user does not exist"),
    auth.RootRoleMissing: (
        FAILED_PRECONDITION,
        "etcdserver: root user does not have root role",
    ),
    auth.PermissionDenied: (PERMISSION_DENIED, "etcdserver: permission denied"),
    auth.OldRevision: (INVALID_ARGUMENT, "etcdserver: revision of auth store is old"),
    auth.NotEnabled: (FAILED_PRECONDITION, "etcdserver: authentication is not enabled"),
    auth.LoginFailed: (
        INVALID_ARGUMENT,
        "etcdserver: authentication failed, invalid user ID or password",
    ),
    auth.InvalidToken: (UNAUTHENTICATED, "etcdserver: invalid auth token"),
    LastVoter: (UNKNOWN, _NOT_ENOUGH_STARTED),
    MemberExists: (FAILED_PRECONDITION, "etcdserver: member ID already exist"),
    MemberNotFound: (NOT_FOUND, "etcdserver: member not found"),
    PeerUrlExists: (FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"),
    TooManyLearners: (
        FAILED_PRECONDITION,
        "etcdserver: too many learner members in cluster",
    ),
    NotALearner: (FAILED_PRECONDITION, "etcdserver: can only promote a learner member"),
}

# The message that grpc-go returns for a request that it cannot decode.
_UNPARSABLE = "grpc: error unmarshalling request: {}"


def is_expected(error: Exception) -> bool:
    """Whether `error` is a reason to fail a request, rather than a programming error."""
    return isinstance(error, _EXPECTED) or type(error) in _STATUS


def status_of(error: Exception) -> tuple[int, str]:
    """Return the gRPC code and message for an exception. As in etcd, the default is Unknown."""
    status = _STATUS.get(type(error))
    if status is not None:
        return status
    if isinstance(error, CallError):
        return error.code, error.text
    if isinstance(error, DecodeError):
        return INTERNAL, _UNPARSABLE.format(error)
    if isinstance(error, (ChangeRejected, member.MemberTooOld)):
        return FAILED_PRECONDITION, shorten(str(error))
    if isinstance(error, Overloaded):
        return RESOURCE_EXHAUSTED, str(error)
    return UNKNOWN, shorten(str(error)) or f"petcd: internal error ({type(error).__name__})"
