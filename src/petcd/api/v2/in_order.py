"""Proposes POSTs, also in a directory whose in-order names are beyond the store's revision.

A POST normally names its key after the revision. etcd used its v2 index, which is usually higher,
so a new key would collide with an imported key, or sort before it. While a directory has such a
name, the POST is proposed as a create of the next higher name, and retried if another member has
taken that name first. Every release applies such an entry alike, whereas a new rule for applying a
POST would make members of different releases diverge.

The name is chosen after a linearizable read, so the new key sorts after the key of every POST that
has completed. Applying the entry checks the user's permission for that name. A concurrent POST may
still take a higher name first, so that the new key sorts before an older key. In a lock, both
clients would then come first. Such a key is deleted before the response, and the POST is retried.
"""

import re
from bisect import bisect_left
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from petcd.api.service_host import Host
from petcd.base.steps import STEP_KEYS
from petcd.core.auth import AuthError, Identity
from petcd.core.member.apply import V2, Outcome
from petcd.core.member.v2 import paths
from petcd.core.member.v2.errors import NodeExists, V2Rejected
from petcd.core.member.v2.nodes import Event, Node
from petcd.core.member.v2.view import path_in_log
from petcd.wire.fast.hot import internal_request
from petcd.wire.v2request import Request

_NAME: Final = re.compile(rb"[0-9]{20}(?:/|\Z)")
_NUMBER_END: Final = 10**15  # No cluster reaches this index, so a higher name was chosen by hand.
_ATTEMPTS_MAX: Final = 100  # Each failed attempt means that another write has succeeded.


@dataclass(slots=True)
class _Post:
    """A POST in progress. `prefix` is that of its directory, and `number` its chosen name."""

    request: Request
    prefix: bytes
    who: Identity | None
    finish: Callable[[Outcome], None]
    number: int = 0
    attempts: int = 0


class InOrderPosts:
    """Proposes the POSTs of one member."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._proposed: dict[bytes, int] = {}
        """The highest name in each directory whose proposal has no outcome yet."""

    def propose(
        self, body: bytes, who: Identity | None, finish: Callable[[Outcome], None], caller: object
    ) -> None:
        """Propose an encoded POST, and call `finish` with the outcome of its last attempt."""
        request = Request.decode(body)
        post = _Post(request, paths.below(path_in_log(request.Path) or paths.ROOT), who, finish)
        if self._has_later_names(post.prefix):
            self._host.read(self._propose_named, post)
        else:
            self._send(post, request.ID, body, caller)

    def _propose_named(self, post: _Post, rejection: Exception | None) -> None:
        if rejection is not None:
            post.finish(rejection)
            return
        request, prefix = Request.decode(post.request.encode()), post.prefix
        request.ID = self._host.next_request_id()
        if self._has_later_names(prefix) or prefix in self._proposed:
            free = bisect_left(range(_NUMBER_END), True, key=lambda n: not self._first(prefix, n))
            post.number = self._proposed[prefix] = max(free, self._proposed.get(prefix, 0) + 1)
            request.Path += f"/{post.number:020d}"
            request.Method, request.PrevExist = "PUT", False
        # Without a caller, these proposals share one queue, and so keep the order of their names.
        self._send(post, request.ID, request.encode(), None)

    def _send(
        self,
        post: _Post,
        request_id: int,
        body: bytes,
        caller: object,
        settle: Callable[[_Post, Outcome], None] | None = None,
    ) -> None:
        data = internal_request(request_id, V2, body, *(post.who or ()))
        self._host.propose(request_id, data, settle or self._settle, post, caller)

    def _settle(self, post: _Post, outcome: Outcome) -> None:
        if self._proposed.get(post.prefix) == post.number:
            del self._proposed[post.prefix]
        post.number, post.attempts = 0, post.attempts + 1
        if post.attempts >= _ATTEMPTS_MAX:
            post.finish(outcome)
        elif isinstance(outcome, NodeExists):
            self._host.read(self._propose_named, post)
        elif isinstance(outcome, Event) and self._precedes_older(post, outcome.node):
            delete = Request(
                ID=self._host.next_request_id(),
                Method="DELETE",
                Path=f"{post.request.Path}/{outcome.node.path[len(post.prefix) :].decode()}",
                PrevIndex=outcome.node.created,
                Time=post.request.Time,
            )
            self._send(post, delete.ID, delete.encode(), None, partial(self._retry, outcome))
        else:
            post.finish(outcome)

    def _retry(self, created: Event, post: _Post, deleted: Outcome) -> None:
        if isinstance(deleted, Event):
            self._host.read(self._propose_named, post)
        else:  # After a rejection, a consumer has taken the key, or the user may not read it.
            post.finish(created if isinstance(deleted, V2Rejected | AuthError) else deleted)

    def _precedes_older(self, post: _Post, node: Node) -> bool:
        """Whether a new file sorts before an older in-order file of its directory."""
        member, end = self._host.member, post.prefix + b"%020d" % _NUMBER_END
        keys = member.store.keys_from(node.path + b"\0", end, STEP_KEYS)
        files = (member.applier.v2.file(k) for k in keys if _NAME.fullmatch(k, len(post.prefix)))
        return not node.is_dir and any(each and each.created < node.created for each in files)

    def _has_later_names(self, prefix: bytes) -> bool:
        following = self._first(prefix, self._host.member.store.revision + 1)
        return bool(_NAME.match(following, len(prefix)))

    def _first(self, prefix: bytes, number: int) -> bytes:
        """Return the first key of a directory that does not sort before a name, or b""."""
        start, end = (prefix + b"%020d" % each for each in (number, _NUMBER_END))
        return b"".join(self._host.member.store.keys_from(start, end, 1))
