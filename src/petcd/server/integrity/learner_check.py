"""Compares a learner's HashKV with the leader's, before the leader promotes the learner.

Hashing a large store takes longer than a request may wait. The request is then rejected as if the
learner were still catching up, but the comparison continues, and a retry gets its result. A learner
that cannot be compared is not promoted.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Final

from petcd.base.scheduler import BACKGROUND, Scheduler
from petcd.base.task_start import created_later
from petcd.core.cluster import MemberInfo, format_id
from petcd.core.member import Member
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.remote_requests import PeerHash
from petcd.server.process.loop_and_clocks import Loop

# Requests a member's hash at the revision of the given hash. The callback gets None on failure.
AskHash = Callable[[MemberInfo, PeerHash, Callable[[PeerHash | None], None]], None]

# How long a request waits for a comparison. etcdctl gives up after five seconds.
WAIT_S: Final = 3.0
# How long a match stays valid, and how long a mismatch prevents another comparison.
MATCH_VALID_S: Final = 300.0
MISMATCH_VALID_S: Final = 10.0
# The learner is asked repeatedly, because it applies the leader's revision a little later.
TRIES: Final = 20
RETRY_S: Final = 0.1


@dataclass(slots=True)
class _Comparison:
    """`is_equal` is None while the comparison runs."""

    learner: MemberInfo
    is_equal: bool | None = None
    expires_s: float = inf
    waiting: list[Callable[[bool], None]] = field(default_factory=list)

    def respond(self, done: Callable[[bool], None]) -> None:
        if done in self.waiting:
            self.waiting.remove(done)
            done(bool(self.is_equal))


class LearnerCheck:
    """Runs at most one comparison per learner at a time. All methods run on the loop thread."""

    def __init__(
        self, member: Member, loop: Loop, scheduler: Scheduler, ask: AskHash, log: LogLines
    ) -> None:
        self._store = member.store
        self._loop = loop
        self._scheduler = scheduler
        self._ask_hash = ask
        self._log = log
        self._by_id: dict[int, _Comparison] = {}

    def compare(self, learner: MemberInfo, done: Callable[[bool], None]) -> None:
        """Call `done` within `WAIT_S`, with whether the learner is known to have the same data."""
        now_s = self._loop.time()
        self._by_id = {key: each for key, each in self._by_id.items() if now_s < each.expires_s}
        comparison = self._by_id.get(learner.id)
        if comparison is None:
            comparison = self._by_id[learner.id] = _Comparison(learner)
            steps = created_later(self._store.hash_kv_steps, 0)
            self._scheduler.run(steps, self._hashed, comparison, name="hash", priority=BACKGROUND)
        if comparison.is_equal is None:
            comparison.waiting.append(done)
            self._loop.call_later(WAIT_S, comparison.respond, done)
        else:
            done(comparison.is_equal)

    def _hashed(self, comparison: _Comparison, outcome: object) -> None:
        if isinstance(outcome, tuple):
            found, revision = outcome
            self._ask(comparison, PeerHash(revision, found.hash, found.compact_revision), TRIES)
        else:
            self._finish(comparison, False, 0.0)

    def _ask(self, comparison: _Comparison, own: PeerHash, tries: int) -> None:
        self._ask_hash(comparison.learner, own, partial(self._received, comparison, own, tries - 1))

    def _received(
        self, comparison: _Comparison, own: PeerHash, tries: int, other: PeerHash | None
    ) -> None:
        member_id = format_id(comparison.learner.id)
        if other is None and tries:
            self._loop.call_later(RETRY_S, self._ask, comparison, own, tries)
        elif other is None or other.compact_revision != own.compact_revision:
            self._log.warn("could not compare hashes with a member", remote_peer_id=member_id)
            self._finish(comparison, False, 0.0)
        elif other.hash == own.hash:
            self._finish(comparison, True, MATCH_VALID_S)
        else:
            self._log.error(
                "not promoting a learner whose hash differs from the leader's",
                member_id=member_id,
                advice="run `etcdctl endpoint hashkv --cluster`, and replace the differing member",
            )
            self._finish(comparison, False, MISMATCH_VALID_S)

    def _finish(self, comparison: _Comparison, is_equal: bool, valid_s: float) -> None:
        comparison.is_equal, comparison.expires_s = is_equal, self._loop.time() + valid_s
        for done in list(comparison.waiting):
            comparison.respond(done)
