"""The permissions that v2 requests need when authentication is enabled.

Permissions are granted on key ranges (`petcd.core.auth`). For each operation on a path, the table
shows the keys on which the user needs permission:

    read a file, watch a path        its key
    list or watch a directory        all keys under it, even without `recursive`: values are shown
    write or delete a file           its key; also read access with prevValue, prevIndex, refresh
    create or remove an empty dir    its key or its marker; implicit parents need no permission
    delete a directory recursively   all keys under it
    set a TTL on a directory         all keys under it
    POST                             the key that would be created

A directory's marker is the key `<path>/` that represents it in the store. Requests without
credentials have no user and get the permissions of the `guest` role.

Every member checks a write when it applies the Raft entry, so the result of the check depends only
on the entry and the replicated state. --v2-guest-access can differ between members, so it decides
only which requests a member admits. An entry without a user is always applied as the guest's.
"""

from collections.abc import Callable

from petcd.core.auth import AuthError, AuthStore, Identity
from petcd.core.auth.errors import PermissionDenied
from petcd.core.auth.permissions import Permissions
from petcd.core.member.v2 import paths
from petcd.core.member.v2.nodes import Event, Node
from petcd.core.member.v2.view import V2View, path_in_log
from petcd.wire.fast.v2hot import parse_plain_set
from petcd.wire.v2request import Request


class V2Access:
    """Permission checks for v2 requests. Each check raises AuthError if access is denied.

    If `allows_guests` is false, requests without credentials have no permissions.
    """

    __slots__ = ("_allows_guests", "_users", "_view")

    def __init__(self, users: AuthStore, view: V2View, allows_guests: bool = True) -> None:
        self._users = users
        self._view = view
        self._allows_guests = allows_guests

    def _permissions(self, who: Identity) -> Permissions:
        if who.user:
            return self._users.permissions(*who)
        _deny_unless(self._allows_guests)
        return self._users.guest_permissions(who.revision)

    # -- reading ------------------------------------------------------------------------------

    def check_read(self, who: Identity, path: bytes) -> None:
        """Check permission to read the node that is currently at `path`."""
        permissions = self._permissions(who)
        if self._is_file(path):
            is_allowed = permissions.may_read(path)
        elif self._view.is_directory(path):
            is_allowed = permissions.may_read(*keys_below(path))
        else:
            is_allowed = permissions.may_read(path) or permissions.may_read(paths.below(path))
        _deny_unless(is_allowed)

    def check_watch(self, who: Identity, path: bytes, recursive: bool) -> None:
        """Check permission to watch `path`, and everything under it if `recursive`."""
        permissions = self._permissions(who)
        is_wide = recursive or path == paths.ROOT
        _deny_unless(
            permissions.may_read(*keys_below(path)) if is_wide else permissions.may_read(path)
        )

    # -- rechecking earlier requests ---------------------------------------------------------------

    def password_hash(self, who: Identity) -> bytes | None:
        """Return the hash of the user's current password, or None if there is no password."""
        return self._users.password_hash(who.user)

    def may_watch_now(self, who: Identity, path: bytes, recursive: bool) -> bool:
        """Return whether the current permissions still allow an existing watch."""
        return self._holds_now(who, lambda now: self.check_watch(now, path, recursive))

    def as_writer(self, who: Identity, event: Event) -> Event:
        """Return the event to send in response to a write by the user `who`.

        The node's previous value is removed from the event if that user may not read it.
        """
        prev = event.prev
        if prev is None or prev.value is None or self._may_read_now(who, prev.path):
            return event
        return Event(event.action, event.node, _without_value(prev), event.index)

    def as_watcher(self, who: Identity, event: Event) -> Event:
        """Return a watch event, without its values if the user may not read them.

        A recursive watch on `/a` needs permission only for the keys under `/a/`. If a file `/a`
        later replaces the directory, the watcher gets events for a key that it may not be allowed
        to read.
        """
        node, prev = event.node, event.prev
        if node.is_dir or self._may_read_now(who, node.path):
            return event
        return Event(event.action, _without_value(node), prev and _without_value(prev), event.index)

    def _may_read_now(self, who: Identity, path: bytes) -> bool:
        return self._holds_now(who, lambda now: _deny_unless(self._permissions(now).may_read(path)))

    def _holds_now(self, who: Identity, check: Callable[[Identity], None]) -> bool:
        users = self._users
        if users.enabled:
            try:
                check(Identity(who.user, users.revision))
            except AuthError:
                return False
        return True

    # -- writing ------------------------------------------------------------------------------

    def check_write(self, who: Identity, body: bytes) -> None:
        """Check permission to apply an encoded v2 Request. Can also raise DecodeError."""
        plain = parse_plain_set(body)
        if plain is not None:
            _deny_unless(self._permissions(who).may_write(plain[0]))
            return
        request = Request.decode(body)
        if request.Method == "SYNC":
            self._users.check_root(who.user)
            return
        path = path_in_log(request.Path)
        # A path without etcd's `/1` prefix needs no check, because `V2View.apply` rejects it.
        if path is not None:
            _deny_unless(self._may_write(self._permissions(who), path, request))

    def _may_write(self, permissions: Permissions, path: bytes, request: Request) -> bool:
        if request.Method == "POST":
            return permissions.may_write(self._view.next_in_order(path))
        if self._is_file(path) or not (request.Dir or self._view.is_directory(path)):
            reads = request.PrevValue or request.PrevIndex or request.Refresh
            return permissions.may_write(path) and (not reads or permissions.may_read(path))
        if request.Recursive or request.Expiration:
            return permissions.may_write(*keys_below(path))
        return permissions.may_write(path) or permissions.may_write(paths.below(path))

    def _is_file(self, path: bytes) -> bool:
        return path != paths.ROOT and self._view.store.has(path)


def keys_below(directory: bytes) -> tuple[bytes, bytes]:
    """Return a directory's key range, including the key `<path>/` that represents the directory.

    The root directory has no such key, so its range excludes the key `/`.
    """
    prefix = paths.below(directory)
    return b"/\0" if directory == paths.ROOT else prefix, prefix[:-1] + b"0"


def _without_value(node: Node) -> Node:
    return Node(node.path, None, False, node.modified, node.created, node.expiration_ns)


def _deny_unless(is_allowed: bool) -> None:
    if not is_allowed:
        raise PermissionDenied
