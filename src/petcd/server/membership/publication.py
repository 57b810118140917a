"""Publishes a member's attributes at startup: its name, client URLs and petcd version.

The attributes are a log entry, so every member learns them. A member that has never published
counts as unstarted. The proposal is retried until it is applied.

etcd members ignore the petcd version, because they do not know that field. etcd before 3.5 crashes
on an unknown request type, so if the cluster has such members, this member publishes its attributes
as a v2 request, which they understand.

etcd does not record which members run petcd, so these records are missing or stale in a database
from etcd, whether taken over or received in a snapshot. Unless the records show only current petcd
members, a member therefore requests that all petcd members publish again. Otherwise the member
would reject v2 writes even after the last etcd member has left.
"""

from collections.abc import Callable

from petcd.api.service_host import Applied
from petcd.core.cluster.kinds import LEVEL, kind_of_petcd, level_of
from petcd.core.member import Member
from petcd.core.member.apply import CLUSTER_MEMBER_ATTR_SET
from petcd.core.member.bare_requests import bare_publication
from petcd.core.member.errors import Stopped
from petcd.core.member.publishing import PublishRequest
from petcd.server.start.versions import has_older_members
from petcd.version import PETCD_VERSION
from petcd.wire.fast.hot import internal_request
from petcd.wire.membership import Attributes

Propose = Callable[[int, bytes, Applied[None], None], None]


class Publication:
    """Publishes the attributes, and calls `done` when the first such entry is applied."""

    def __init__(
        self,
        *,
        member: Member,
        propose: Propose,
        next_request_id: Callable[[], int],
        name: str,
        client_urls: tuple[str, ...],
        done: Callable[[], None],
    ) -> None:
        self._member = member
        self._propose = propose
        self._next_request_id = next_request_id
        self._name = name
        self._client_urls = client_urls
        self._done = done
        self._is_done = False
        self._requests_seen = 0
        self._may_lack_kinds = True  # true after startup and after a snapshot, until checked
        self._is_repeating = False

    def start(self) -> None:
        """Propose the attributes."""
        self._publish(self._attributes_applied, wants_others=False)

    def maybe_repeat(self) -> None:
        """Publish again if another member requested it, or if this member must request it.

        Call this after every Raft cycle.
        """
        membership = self._member.membership
        is_requested = membership.publication_requests != self._requests_seen
        if not (is_requested or self._may_lack_kinds) or not self._is_done or self._is_repeating:
            return
        wants_others = self._may_lack_kinds and any(
            member.client_urls and level_of(membership.kind_of(member.id) or "") < LEVEL
            for member in membership.members()
        )
        self._requests_seen, self._may_lack_kinds = membership.publication_requests, False
        if is_requested or wants_others:
            self._repeat(wants_others)

    def _repeat(self, wants_others: bool) -> None:
        def applied(context: None, outcome: object) -> None:
            self._is_repeating = False
            if isinstance(outcome, Exception) and not isinstance(outcome, Stopped):
                self._requests_seen = -1  # makes `maybe_repeat` retry
                self._may_lack_kinds |= wants_others

        self._is_repeating = True
        self._publish(applied, wants_others)

    def _publish(self, applied: Applied[None], wants_others: bool) -> None:
        request = PublishRequest(
            member_ID=self._member.id,
            member_attributes=Attributes(name=self._name, client_urls=list(self._client_urls)),
            petcd_version=kind_of_petcd(PETCD_VERSION),
            wants_others=wants_others,
        )
        request_id = self._next_request_id()
        if has_older_members(self._member.membership.version):
            data = bare_publication(request_id, request)
        else:
            data = internal_request(request_id, CLUSTER_MEMBER_ATTR_SET, request.encode())
        self._propose(request_id, data, applied, None)

    def _attributes_applied(self, context: None, outcome: object) -> None:
        if self._is_done:
            return
        if isinstance(outcome, Exception):
            self._try_again(outcome)
        else:
            self._finish()

    def snapshot_installed(self) -> None:
        """Finish if a newly installed snapshot contains this member's attributes.

        The snapshot may include the proposed entry, in which case this member never applies the
        entry and the proposal gets no outcome.
        """
        self._may_lack_kinds = True
        local = self._member.membership.local
        wanted = (self._name, self._client_urls)
        if not self._is_done and local is not None and (local.name, local.client_urls) == wanted:
            self._finish()

    def _finish(self) -> None:
        self._is_done = True
        self._done()

    def _try_again(self, refusal: Exception) -> None:
        """Propose the attributes again after the error `refusal`.

        Does nothing if the member is stopping, because every retry would then be rejected
        immediately.
        """
        if not isinstance(refusal, Stopped):
            self.start()
