"""The deterministic core of a member: the Raft node and the replicated state machines.

The core performs no I/O. `member.py` describes how the server's event loop drives the core.
"""

from petcd.core.member.apply import Applier, Outcome
from petcd.core.member.member import Member

__all__ = ["Applier", "Member", "Outcome"]
