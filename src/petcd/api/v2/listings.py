"""A cache of recently requested v2 listings, updated incrementally from the store.

    request --- the listing is up to date, at most one time slice later ---> immediate response
       '------- otherwise wait with other requests for the same listing ---> response from `step`

Clients that poll a tree request the same listing repeatedly. After a write, only the changed keys
are encoded again. A listing is dropped when it is evicted, when it is no longer requested, or when
so many of its keys changed that rebuilding it is cheaper.

Invariant: every response shows the store's current revision.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from petcd.api.v2.listing import Done, LevelListing, Listing, TreeListing
from petcd.api.v2.listing_chunks import Fragments
from petcd.member.v2.view import V2View
from petcd.mvcc.revision import Change

# The limit is low because every change is compared with every listing.
LISTINGS_MAX: Final = 16
# The memory limit for all listings together. 100,000 files with short values use a third of it.
MEMORY_BYTES_MAX: Final = 96 << 20
# A sweep runs at this interval and drops each listing that was not requested since the last one.
SWEEP_INTERVAL_S: Final = 60.0
# Chunks of a dropped listing freed per time slice: about 10,000 fragments, or half a millisecond.
FREED_CHUNKS: Final = 24
# The maximum number of waiting requests that receive a finished listing in one time slice.
RESPONSES_MAX: Final = 8


class Listings:
    """An LRU cache of listings, keyed by (path, recursive)."""

    def __init__(
        self, view: V2View, wake: Callable[[], None], sweep_later: Callable[[], object]
    ) -> None:
        """The cache calls `wake` when `step` has work to do, and `sweep_later` to schedule a call
        of `sweep` after SWEEP_INTERVAL_S."""
        self._view = view
        self._wake = wake
        self._sweep_later = sweep_later
        self._sweep_is_due = False
        self._listings: dict[tuple[bytes, bool], Listing] = {}
        self._revision = view.store.revision  # the last revision whose changes were reported
        self._dropped: list[Fragments] = []

    def __len__(self) -> int:
        return len(self._listings)

    @property
    def memory_bytes(self) -> int:
        """The approximate memory use of all listings."""
        return sum([listing.memory_bytes for listing in self._listings.values()])

    # -- requests-----------------------------------------------------------------------------

    def ask(self, path: bytes, recursive: bool, now_ns: int, done: Done, context: Any) -> None:
        """Call done(context, listing) once the directory's listing is up to date.

        `now_ns` is the current Unix time.
        """
        listing = self._listings.pop((path, recursive), None)
        if listing is None:
            listing = (TreeListing if recursive else LevelListing)(self._view, path)
            if not self._sweep_is_due:
                self._sweep_is_due = True
                self._sweep_later()
        self._listings[path, recursive] = listing
        listing.asked = True
        if not listing.waiters:
            listing.begin(now_ns)
            # After the store applies changes, the cache is stale until `forget` is called.
            if self._revision == self._view.store.revision and not listing.step():
                done(context, listing)
                self._keep_bounds()
                return
        listing.waiters.append((done, context, now_ns))
        self._wake()

    def step(self) -> bool:
        """Work for a millisecond or two. Returns False if there is nothing to do."""
        while self._dropped:
            if self._dropped[-1].shed(FREED_CHUNKS):
                return True
            self._dropped.pop()
        if self._revision != self._view.store.revision:
            return False  # `forget` will call `wake`
        busy = [listing for listing in self._listings.values() if listing.waiters]
        if not busy:
            return False
        listing = busy[0]
        if not listing.step():
            answered = listing.waiters[:RESPONSES_MAX]
            del listing.waiters[:RESPONSES_MAX]
            for done, context, _ in answered:
                done(context, listing)
            if listing.waiters:
                listing.begin(listing.waiters[-1][2])
            self._keep_bounds()
        return True

    # -- changes ------------------------------------------------------------------------------

    def forget(self, changes: Sequence[Change]) -> None:
        """Invalidate the changed keys. `changes` must end at the store's current revision."""
        self._revision = changes[-1].revision
        if not self._listings:
            return
        for known, listing in list(self._listings.items()):
            prefix = listing.prefix
            for change in changes:
                if change.key.startswith(prefix):
                    listing.note(change.key)
            if listing.waiters:
                self._wake()
            elif listing.is_far_behind:
                self._drop(known)

    def forget_all(self, revision: int) -> None:
        """Invalidate all listings when the store is at `revision` and its changes are unknown."""
        self._revision = revision
        for known, listing in list(self._listings.items()):
            if listing.waiters:
                self._free(listing.fragments)
                listing.restart()
                self._wake()
            else:
                self._drop(known)

    # -- bounds -------------------------------------------------------------------------------

    def sweep(self) -> None:
        """Drop the listings that were not requested since the last sweep."""
        for known, listing in list(self._listings.items()):
            if not listing.asked and not listing.waiters:
                self._drop(known)
            listing.asked = False
        self._sweep_is_due = bool(self._listings)
        if self._sweep_is_due:
            self._sweep_later()

    def _keep_bounds(self) -> None:
        """Evict the least recently used listings until the count and memory limits are met."""
        memory_bytes = self.memory_bytes
        count = len(self._listings)
        if memory_bytes <= MEMORY_BYTES_MAX and count <= LISTINGS_MAX:
            return
        for known, listing in list(self._listings.items()):
            if memory_bytes <= MEMORY_BYTES_MAX and count <= LISTINGS_MAX:
                return
            if not listing.waiters:
                memory_bytes -= listing.memory_bytes
                count -= 1
                self._drop(known)

    def _drop(self, known: tuple[bytes, bool]) -> None:
        """Remove a listing from the cache. A large listing is freed incrementally."""
        self._free(self._listings.pop(known).fragments)

    def _free(self, fragments: Fragments) -> None:
        if fragments.shed(FREED_CHUNKS):
            self._dropped.append(fragments)
            self._wake()
