"""Stops a member that has read a corrupt row, after it has handed over its leadership.

An ordinary transfer needs further Raft cycles, which this member must not run. The member sends
only the transfer's final message, TimeoutNow. That is safe at any time, because the receiver must
still win an election. If the message is lost, the followers replace the leader as after a crash.
"""

from collections.abc import Callable
from functools import partial

from petcd.core.cluster.quorum_check import voters_of
from petcd.core.member import Member
from petcd.core.raft.kinds import MessageType
from petcd.core.raft.types import Message
from petcd.server.peers.network import Network
from petcd.server.process.loop_and_clocks import Loop
from petcd.server.start.opening import Opened
from petcd.storage.errors import BackendCorrupt

Die = Callable[[BaseException], None]


def fatal_errors(opened: Opened, network: Network, loop: Loop, die: Die) -> Die:
    """Make corruption fatal on whichever thread it is found. Return the handler of fatal errors."""

    def handle(error: BaseException) -> None:
        try:
            if isinstance(error, BackendCorrupt):
                resign(opened.member, network)
        finally:
            die(error)

    opened.backend.verifier.observers.append(partial(loop.call_soon_threadsafe, handle))
    return handle


def resign(member: Member, network: Network) -> None:
    """If `member` leads, tell the connected voter with the longest log to start an election."""
    replicas = member.node.replicas
    voters = {voter.id for voter in voters_of(member.membership.members())} - {member.id}
    connected = [to for to in replicas if to in voters and network.active_since_s(to) is not None]
    if connected:
        message = Message(
            MessageType.TIMEOUT_NOW, max(connected, key=lambda to: replicas[to].match)
        )
        message.from_, message.term = member.id, member.term
        network.send([message])
