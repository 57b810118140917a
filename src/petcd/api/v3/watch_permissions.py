"""Cancels open watches whose user has lost read permission, got a new password or logged out.

After each revocation of access, the member rechecks all watches in batches, and serves other
requests between the batches. A watch that is no longer permitted gets a `canceled` response with
the reason.

A watch is checked against the permissions of the user who opened its stream, even if that user's
token has since expired. A token stands for the password that its user had when the member accepted
the token. The member compares that password's hash with the current hash, so it also notices a
change that arrives in a snapshot, and a user who was deleted and added again. A client certificate
does not depend on the password.

etcd, by contrast, never cancels an open watch when users or permissions change.
"""

from collections.abc import Generator

from petcd.api.errors import status_of
from petcd.api.permission_changes import PermissionChanges
from petcd.api.service_host import Host
from petcd.api.v3.credentials import token_of
from petcd.base import steps
from petcd.core.auth import AuthError, Identity
from petcd.core.auth.errors import InvalidToken, PermissionDenied
from petcd.core.mvcc.watch.stream import WatchStream
from petcd.transport.http2.call import Call
from petcd.wire.watch import WatchCreateRequest


def range_to_watch(request: WatchCreateRequest) -> tuple[bytes, bytes]:
    """Return the key and range end on which a watch needs read permission.

    An empty key is replaced by the smallest possible key, a single zero byte.
    """
    return request.key or b"\0", request.range_end


class WatchPermissions:
    """Rechecks the watch streams of one gRPC service after access is revoked."""

    def __init__(self, host: Host) -> None:
        self.streams: dict[WatchStream, Call] = {}
        self._host = host
        self._users = host.member.applier.users
        self._password_hashes: dict[Call, bytes | None] = {}
        self.refresh = PermissionChanges(host, self._steps).refresh

    def note_login(self, call: Call) -> None:
        """Remember the password of a user whose credentials the member has just accepted."""
        if call.identity is not None and not call.has_ended:
            self._password_hashes[call] = self._users.password_hash(call.identity.user)

    def forget_login(self, call: Call) -> None:
        """Undo `note_login` for a call that is ending."""
        self._password_hashes.pop(call, None)

    def _steps(self) -> Generator[None]:
        checked = 0
        for stream, call in list(self.streams.items()):
            for watch_id, key, end in stream.ranges():
                reason = self._cancel_reason(call, key, end)
                if reason:
                    stream.cancel(watch_id, reason)
                checked += 1
                if checked % steps.STEP_ROWS == 0:
                    yield

    def _cancel_reason(self, call: Call, key: bytes, end: bytes) -> str:
        """Return the reason to cancel a watch, or "" if the watch is still permitted."""
        if not self._users.enabled:
            return ""
        try:
            if self._users.tokens.is_revoked((token_of(call) or b"").decode("utf-8", "replace")):
                raise InvalidToken
            # Find the user who opened the stream. That user is normally in `call.identity`. When
            # the client creates another watch, the user is moved to `call.context` until the
            # client's token has been validated again.
            who: Identity = call.identity or call.context or self._host.callers.who(call)
            now = Identity(who.user, self._users.revision)
            self._host.member.applier.access.check_range(now, key, end)
            self._check_password(call, who)
        except AuthError as rejection:
            return status_of(rejection)[1]
        return ""

    def _check_password(self, call: Call, who: Identity) -> None:
        """Raise PermissionDenied if the call's token is older than its user's password."""
        # A member that lags can accept a JWT before it applies the JWT's password.
        if who.revision >= self._users.revision:
            self.note_login(call)
        elif token_of(call) is not None:
            hashes = self._password_hashes
            if call not in hashes or hashes[call] != self._users.password_hash(who.user):
                raise PermissionDenied
