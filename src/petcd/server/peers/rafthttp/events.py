"""The callbacks through which the peer network notifies its member."""

from typing import Any, Protocol

from petcd.core.raft.types import Message


class PeerEvents(Protocol):
    """Receives network events. All methods are called on the event loop's thread."""

    def received(self, message: Message) -> None:
        """A Raft message arrived. The member does not handle the message immediately, but together
        with its next batch of messages, proposals and reads."""

    def unreachable(self, member_id: int) -> None:
        """A message to this peer could not be sent."""

    def refused(self, member_id: int) -> None:
        """No stream to or from this peer is open, and all of its URLs refuse connections.

        The peer's process has probably exited, but a firewall has the same effect. The network
        repeats this call for each refused connection attempt.
        """

    def snapshot_sent(self, member_id: int, ok: bool) -> None:
        """A snapshot transfer to this peer finished. `ok` is true if it succeeded."""

    def snapshot_received(self, message: Message, snapshot: Any) -> None:
        """A snapshot arrived. `snapshot` is the path of its file or, in the simulator, an in-memory
        object."""

    def snapshot_refused(self, index: int) -> None:
        """The disk had no room for the leader's snapshot at `index`."""

    def is_removed(self, member_id: int) -> bool:
        """Return whether `member_id` was removed from the cluster. The network rejects requests
        from removed members."""
