"""Finds out which members can reach each other at their advertised peer URLs.

    leader --POST /petcd/links [targets]--> member --POST /petcd/links []--> each target

Both bodies are decimal member IDs, separated by spaces. A response starts with the responder's ID,
followed by the targets that it reached. The first ID exposes a URL that leads to the wrong member,
such as `localhost`. Raft traffic proves less: it flows even if only one side can connect.
"""

from collections.abc import Collection

from petcd.core.cluster import Membership
from petcd.server.peers.network import PeerCalls, call_peer

LINKS_PATH = "/petcd/links"


class Links:
    """Probes this member's links, and collects the results of other members.

    Attributes:
        reached: For each surveyed member, the targets that its latest probe reached.
    """

    def __init__(self, membership: Membership, calls: PeerCalls, timeout_s: float) -> None:
        self.reached: dict[int, Collection[int]] = {}
        self._membership = membership
        self._calls = calls
        self._timeout_s = timeout_s
        self._pending: set[int] = set()

    def forget(self) -> None:
        """Discard all results, including those of surveys that are still running."""
        self.reached = {}

    async def survey(self, source: int, targets: Collection[int]) -> None:
        """Make `source` probe `targets`, unless its previous probe is still running."""
        if source in self._pending:
            return
        self._pending.add(source)
        results, body = self.reached, _encode(targets)
        if source == self._membership.local_id:
            status, body = 200, await self.probe(body)
        else:
            timeout_s = 2 * self._timeout_s
            status, body = await call_peer(self._calls, source, LINKS_PATH, body, timeout_s)
        self._pending.discard(source)
        ids = self._decode(body) if status == 200 else []
        results[source] = ids[1:] if ids[:1] == [source] else []

    async def probe(self, body: bytes) -> bytes:
        """Probe the members that a request names, all concurrently, and return the response."""
        probes = {
            target: call_peer(self._calls, target, LINKS_PATH, b"", self._timeout_s)
            for target in sorted(set(self._decode(body)))
        }
        reached = [one for one, probe in probes.items() if await probe == (200, _encode([one]))]
        return _encode([self._membership.local_id, *reached])

    def _decode(self, body: bytes) -> list[int]:
        known = {b"%d" % member.id: member.id for member in self._membership.members()}
        return [known[word] for word in body.split() if word in known]


def _encode(ids: Collection[int]) -> bytes:
    return b" ".join(b"%d" % one for one in ids)
