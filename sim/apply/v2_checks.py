"""Checks what a replica shows to v2 clients.

* The v2 API reveals a value exactly if the user could read its key with the v3 API.
* Long polls and streams that read the history return the events that a live watcher has received.
* A cached listing equals a new listing.
"""

from collections.abc import Sequence
from contextlib import suppress

from petcd.api.v2.listings import Listings
from petcd.core.auth import AuthError, Identity
from petcd.core.member.apply import Applier
from petcd.core.member.v2 import V2View
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.nodes import Event, Node
from petcd.core.member.v2.notes import REMOVALS
from petcd.core.member.v2.watch import V2Watchers
from sim.apply.entries import PATHS
from sim.check.invariants import InvariantViolation
from sim.check.user_model import Need
from sim.check.user_record import users_of
from sim.check.user_records import READ

# The user whose permissions keep changing.
USER = "ann"
# Each poll reads its revision from the start, so a large revision would take quadratic time.
POLLS_MAX = 20
# The paths whose events also reach a watcher of all keys.
SHOWN = [path.encode() for path in PATHS if "/_" not in path]
# A path, and whether its listing is recursive.
LISTED = ((b"/", True), (b"/", False), (b"/a", False), (b"/d", True))


def check_access(state: Applier, events: Sequence[Event]) -> None:
    """Check reads and watches of every path, and these events. Raises InvariantViolation."""
    users = state.users
    if not users.enabled:
        return
    access, who = V2Access(users, state.v2), Identity(USER, users.revision)
    model = users_of(users)

    def may_read(key: bytes) -> bool:
        return model.allow(USER, [Need(READ, key)])

    for path in map(str.encode, PATHS):
        prefix = path.rstrip(b"/")
        below = [key for key in state.store.keys_from(prefix + b"/", prefix + b"0", 9) if key[1:]]
        revealed = list(below) if access.may_watch_now(who, path, True) else []
        with suppress(AuthError):
            access.check_read(who, path)
            revealed += [path] if prefix and state.store.has(path) else below
        if not all(map(may_read, revealed)):
            raise InvariantViolation("v2 ignores a permission", f"{path!r}: {revealed}")
    for event in events:
        watched, written = access.as_watcher(who, event), access.as_writer(who, event)
        for node, shown in ((event.node, watched.node), (event.prev, written.prev)):
            if node and shown and shown.value != (node.value if may_read(node.path) else None):
                raise InvariantViolation("v2 ignores a permission", f"{event}: {shown}")


def check_listings(cache: Listings, view: V2View) -> None:
    """Compare the listings that `cache` has kept up to date with listings that start empty."""
    for path, is_recursive in LISTED:
        new = Listings(view, lambda: None, lambda: None)
        kept, fresh = (_listing(listings, path, is_recursive) for listings in (cache, new))
        if kept != fresh:
            raise InvariantViolation("a cached listing is outdated", f"{kept!r}, {fresh!r}")


def _listing(listings: Listings, path: bytes, is_recursive: bool) -> bytes:
    parts: list[bytes] = []
    node = Node(path, None, True, 0, 0)
    listings.ask(path, is_recursive, 0, lambda _, listing: parts.extend(listing.parts(node)), None)
    while listings.step():
        pass
    return b"".join(parts)


def check_stream(watchers: V2Watchers, events: Sequence[Event]) -> None:
    """Stream `events`, which are the latest events that a live watcher of all keys got."""
    since = events[0].index if events else 0
    for path in (b"/", SHOWN[since % len(SHOWN)]):
        received: list[Event | None] = []
        watch = watchers.add(path, True, True, since, received.append)
        while watchers.catch_up_step():
            pass
        watchers.remove(watch)
        live = [e for e in events if watch.wants(e.node.path, _removes_directory(e))]
        if repr(received) != repr(live):
            raise InvariantViolation("a stream differs from a live watch", f"{received}, {live}")


def _removes_directory(event: Event) -> bool:
    return event.node.is_dir and event.action in REMOVALS


def check_polls(watchers: V2Watchers, events: Sequence[Event]) -> None:
    """Poll for `events`, which a live watcher of all keys got for consecutive whole revisions."""
    revision, skipped = events[0].index if events else 0, 0
    for expected in events[:POLLS_MAX]:
        received: list[Event | None] = []
        watchers.add(b"/", True, False, revision, received.append, skipped)
        while watchers.catch_up_step():
            pass
        if repr(received) != repr([expected]):
            raise InvariantViolation("a poll differs from a live watch", f"{received}, {expected}")
        revision, skipped = expected.index, skipped + 1 if expected.index == revision else 1
