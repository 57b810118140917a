"""Maintains the cluster version: the lowest major.minor version of any member.

    leader, at the start of its term and every few seconds: request each member's version
        -> propose the lowest, as major.minor.0

While any member is unreachable, the cluster keeps its version, or gets the minimum version if it
has none yet. The version rises when all members have been upgraded. It falls when a member joins
whose version is exactly one minor version below the cluster version. If the joining member is older
than that, the cluster version stays unchanged. Source: etcd 3.5.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

from petcd.api.service_host import Applied
from petcd.cluster import MemberInfo
from petcd.cluster.versions import OLDEST, major_minor
from petcd.member.apply import CLUSTER_VERSION_SET
from petcd.server.log import LogLines
from petcd.server.loop_and_clocks import Loop
from petcd.server.runtime import Runtime
from petcd.server.start.versions import CLUSTER_VERSION_MIN
from petcd.version import ETCD_VERSION
from petcd.wire.hot import internal_request
from petcd.wire.membership import ClusterVersionSetRequest

# How often the leader requests every member's version. etcd uses the same interval.
INTERVAL_S = 5.0

# A function that requests the versions of the given members. It calls the callback with a mapping
# from member ID to version, in which None means that the member did not respond.
AskVersions = Callable[[Sequence[MemberInfo], Callable[[Mapping[int, str | None]], None]], None]


def assume_same_version(
    members: Sequence[MemberInfo], done: Callable[[Mapping[int, str | None]], None]
) -> None:
    """Report that every member runs this member's version, without contacting any of them.

    This is the `AskVersions` implementation for a member that has no peer port.
    """
    done({member.id: ETCD_VERSION for member in members})


class ClusterVersion:
    """Determines and proposes the cluster version while this member is the leader."""

    def __init__(self, runtime: Runtime, loop: Loop, ask: AskVersions, log: LogLines) -> None:
        self._runtime = runtime
        self._member = runtime.member
        self._membership = runtime.member.membership
        self._loop = loop
        self._ask = ask
        self._log = log
        self._term = 0
        self._due_s = 0.0

    def maybe_decide(self) -> None:
        """On the leader, recompute the cluster version in a new term and every `INTERVAL_S`."""
        member = self._member
        if not member.is_leader or member.applied_term != member.term:
            return
        now_s = self._loop.time()
        if member.term != self._term or now_s >= self._due_s:
            self._term = member.term
            self._due_s = now_s + INTERVAL_S
            self.decide()

    def decide(self, done: Callable[[], None] = lambda: None) -> None:
        """Request the other members' versions and propose a new cluster version if needed.

        `done` is called when the proposal has finished, or when no change is needed.
        """
        others = [m for m in self._membership.members() if m.id != self._member.id]

        def told(found: Mapping[int, str | None]) -> None:
            version = decided(self._membership.version, [ETCD_VERSION, *found.values()])
            if version is None or not self._member.is_leader:
                done()
            else:
                self._propose(version, lambda context, outcome: done())

        self._ask(others, told)

    def _propose(self, version: str, finish: Applied[None]) -> None:
        self._log.info(
            "updating cluster version", from_version=self._membership.version, to_version=version
        )
        request_id = self._runtime.next_request_id()
        body = ClusterVersionSetRequest(ver=version).encode()
        data = internal_request(request_id, CLUSTER_VERSION_SET, body)
        self._runtime.propose(request_id, data, finish, None)


def decided(current: str | None, found: Iterable[str | None]) -> str | None:
    """Return the new cluster version, or None to keep `current`.

    `found` holds the version of every member, with None for an unknown version.
    """
    versions = [major_minor(version) if version is not None else None for version in found]
    known = [version for version in versions if version is not None]
    lowest = min(known) if len(known) == len(versions) else None
    if current is None:
        return CLUSTER_VERSION_MIN if lowest is None else _text(lowest)
    now = major_minor(current)
    if lowest is None or now is None or now > OLDEST or lowest[0] != now[0]:
        return None
    lowest = min(lowest, OLDEST)
    if lowest == now:
        return None
    return _text(lowest) if lowest > now or lowest[1] == now[1] - 1 else None


def _text(version: tuple[int, int]) -> str:
    return f"{version[0]}.{version[1]}.0"
