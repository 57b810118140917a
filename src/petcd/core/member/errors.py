"""Reasons for a member to reject a request. `api.errors` maps them to client-facing errors."""


class RequestError(Exception):
    """Base class of the errors that a member returns instead of a result."""


class NoSpace(RequestError):
    """The quota is exhausted or the NOSPACE alarm is active. Deletes and compaction still work."""


class QuotaExceeded(NoSpace):
    """The request is not proposed because it exceeds the quota, so the alarm must be raised.

    A request that an alarm has rejected must not raise it, because it may have been cleared since.
    """


class ClusterCorrupt(RequestError):
    """The CORRUPT alarm is active, so all writes are rejected."""


class RequestTooLarge(RequestError):
    """The encoded Raft entry would exceed `--max-request-bytes`."""

    def __init__(self, size_bytes: int, bytes_max: int) -> None:
        super().__init__(f"request of {size_bytes} bytes, at most {bytes_max} are allowed")
        self.size_bytes = size_bytes
        self.bytes_max = bytes_max


class TooManyRequests(RequestError):
    """The limit on pending proposals has been reached."""


class NoLeader(RequestError):
    """There is no leader to accept the request."""


class TimedOut(RequestError):
    """The request was not committed in time. Its outcome is unknown."""


class TimedOutByLeaderFailure(TimedOut):
    """The request timed out, and the leader failed while it was pending."""


class TimedOutByConnectionLoss(TimedOut):
    """The request timed out while this member was disconnected from the peers that it needed."""


class ResponseLost(Exception):
    """A write was applied, but its response cannot be built.

    The member installed a snapshot, which replaced the store, before the response was complete.
    """


class NotLeader(RequestError):
    """The operation must run on the leader."""


class NotEnoughStarted(RequestError):
    """The membership change would leave too few started members for a quorum."""


class Unhealthy(RequestError):
    """The membership change needs a healthy quorum, and this member is not connected to one."""


class LearnerNotReady(RequestError):
    """The learner lags too far behind the leader to be promoted."""


class BadLeaderTransferee(RequestError):
    """The target of a leadership transfer is not a voting member."""


class TransferTimedOut(RequestError):
    """The leadership transfer did not complete in time."""


class DowngradeFormat(RequestError):
    """The target version of a downgrade cannot be parsed."""


class DowngradeTarget(RequestError):
    """The cluster cannot be downgraded to the target version."""


class DowngradeInProgress(RequestError):
    """A downgrade is already in progress."""


class UnknownMethod(RequestError):
    """The request names an action that does not exist."""


class NoDowngrade(RequestError):
    """There is no downgrade to cancel."""


class NotServedByLearner(RequestError):
    """Learners do not serve this request."""


class V2NotWritable(RequestError):
    """v2 writes are disabled in a cluster with etcd members, which store v2 data separately."""


class MemberTooOld(RequestError):
    """Authentication is enabled or is being enabled, but a member's version is too old to enforce
    it.

    The old member skips permission checks when it applies Raft entries, so it would apply writes
    that the other members reject. `version` is the old member's version, or "" if that member does
    not respond. `is_found` is true if authentication was already enabled when the old member was
    discovered. In that case the member that raises this error must exit.
    """

    def __init__(self, name: str, version: str, *, is_found: bool = False) -> None:
        found = f"member {name} runs {version}" if version else f"member {name} does not respond"
        way_out = (
            f"; upgrade or stop {name}, then restart this member, or remove and re-add this "
            "member if the cluster continued without it"
        )
        super().__init__(
            f"petcd: {found}; with authentication enabled, all members must run "
            "this petcd version or later, or at least etcd 3.4.44, 3.5.30 or 3.6.11, "
            "because older versions skip permission checks on apply and their data would diverge"
            f"{way_out * is_found}"
        )


class Stopped(RequestError):
    """The member is shutting down."""


class NotSupported(RequestError):
    """The Raft log contains a request type that this version does not know."""

    def __init__(self, field_number: int) -> None:
        super().__init__(f"request with field number {field_number} is not supported")
        self.field_number = field_number
