"""Errors of the peer protocol. Messages that are sent to peers or logged match etcd's."""

from petcd.transport.http1.response import ExchangeFailed


class PeerError(ExchangeFailed):
    """An exchange between two members failed. The message is for the server log."""


class MalformedPeerData(PeerError):
    """A peer sent data that violates the protocol. The connection must be closed."""


class PeerRejected(PeerError):
    """A peer responded with an error status. `text` is the start of the response body."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"{status}: {text}" if text else f"unexpected http status {status}")
        self.status = status
        self.text = text


class IncompatibleVersion(PeerError):
    """One member's version is too old for the other member."""

    def __init__(self) -> None:
        super().__init__("incompatible version")


class ClusterIdMismatch(PeerError):
    """The peer belongs to another cluster."""

    def __init__(self) -> None:
        super().__init__("cluster ID mismatch")


class RestoredDifferently(PeerError):
    """The peer has this cluster's ID, but was restored from other data."""

    def __init__(self) -> None:
        super().__init__(
            "the members were restored from different data; restore all members from one snapshot"
        )


class TimelineMismatch(PeerError):
    """The peer has this cluster's ID, but belongs to another bootstrap or restore."""

    def __init__(self) -> None:
        super().__init__(
            "the members have different histories, because the cluster was recreated or restored; "
            "move the outdated member's data directory away, and start that member with --join"
        )


class MemberRemoved(PeerError):
    """A peer reports that this member was removed. See also `core.cluster.identity`.

    `is_provisional` is None for etcd, which does not report that.
    """

    def __init__(self, is_provisional: bool | None = None) -> None:
        self.is_provisional = is_provisional
        super().__init__(
            "the peer has just removed this member with --force-new-cluster"
            if is_provisional
            else "the member has been permanently removed from the cluster"
        )
