"""Maps a peer's unsuccessful HTTP response to an exception."""

from typing import Protocol

from petcd.core.cluster import format_id
from petcd.server.peers.rafthttp.errors import (
    ClusterIdMismatch,
    IncompatibleVersion,
    MemberRemoved,
    PeerError,
    PeerRejected,
)
from petcd.server.peers.rafthttp.identity import CLUSTER_ID, PROVISIONAL, Headers

STREAM_OF_REMOVED = 410
MESSAGE_OF_REMOVED = 403


class ResponseStatus(Headers, Protocol):
    """The status and headers of a response."""

    @property
    def status(self) -> int: ...


def response_error(
    response: ResponseStatus, body: bytes, cluster_id: int, removed_status: int
) -> PeerError:
    """Return the error that an unexpected response represents.

    `removed_status` is the status that a peer sends to a removed member: `STREAM_OF_REMOVED` for a
    GET and `MESSAGE_OF_REMOVED` for a POST. That status means removal only if the response also
    carries this cluster's ID. A proxy between the members may send the same status, but without the
    ID. etcd also sends that status for a message to the former member at its URL.
    """
    status = response.status
    text = body[:200].decode("utf-8", "replace").rstrip("\n")
    is_ours = response.header(CLUSTER_ID) == format_id(cluster_id).encode()
    if status == removed_status and is_ours and "mismatch member" not in text:
        stated = response.header(PROVISIONAL)
        return MemberRemoved(None if stated is None else stated != b"false")
    if status == 412:
        for known in (IncompatibleVersion(), ClusterIdMismatch()):
            if text == str(known):
                return known
    return PeerRejected(status, text)
