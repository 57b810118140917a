"""A cache of recently requested v2 directory listings, updated incrementally from the store.

If a requested listing is up to date, or a millisecond or two of work brings it up to date, the
request gets its response immediately. Otherwise the request waits, with any other requests for the
same listing, until later calls of `Listings.step` have finished the listing.

Clients that poll a tree request the same listing repeatedly. After a write, only the changed keys
are encoded again. The cache drops a listing when the cache exceeds its count or memory limit, when
clients no longer request the listing, or when so many of its keys changed that rebuilding it is
cheaper than updating it.

Invariant: every response shows the directory as of the store's current revision.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final

from petcd.api.v2.listing import Done, LevelListing, Listing, TreeListing
from petcd.api.v2.listing_chunks import Fragments
from petcd.core.member.v2.view import V2View
from petcd.core.mvcc.revision import Change

# The maximum number of cached directory listings. The limit is low because each changed key is
# compared with the prefix of every cached listing.
LISTINGS_MAX: Final = 16
# The memory limit for all listings together. A listing of 100,000 files with short values uses a
# third of this limit.
MEMORY_BYTES_MAX: Final = 96 << 20
# The interval between calls of `Listings.sweep`, which drops each cached listing that no client has
# requested since the previous call.
SWEEP_INTERVAL_S: Final = 60.0
# A listing that was dropped from the cache is freed gradually, this many chunks per call of
# `Listings.step`. That many chunks hold about 5,000 JSON fragments, and freeing them takes a
# quarter of a millisecond.
FREED_CHUNKS: Final = 12
# Many requests may wait for the same listing. Once the listing is up to date, each call of
# `Listings.step` responds to at most this many of them.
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
        # The store revision up to which changed keys have been reported to this cache, through
        # calls of the `forget` method.
        self._revision = view.store.revision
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
            # If the revisions differ, the store has applied changes that have not yet been reported
            # to this cache (through its `forget` method). The listing may then be stale, so the
            # request must wait.
            if self._revision == self._view.store.revision and not listing.step():
                done(context, listing)
                self._keep_bounds()
                return
        listing.waiters.append((done, context, now_ns))
        self._wake()

    def step(self) -> bool:
        """Do a millisecond or two of pending work. Returns False if there is nothing to do.

        The work is to free dropped listings, and to update listings that requests are waiting for.
        """
        while self._dropped:
            if self._dropped[-1].shed(FREED_CHUNKS):
                return True
            self._dropped.pop()
        if self._revision != self._view.store.revision:
            # The store has changes that this cache has not received yet. They will arrive through
            # the `forget` method, which wakes this cache if requests are waiting.
            return False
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
        """Mark the changed keys for rereading in every listing that contains them.

        The last of `changes` must have the store's current revision.
        """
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
        """Invalidate all cached listings.

        Call this when the store has reached `revision` and the caller cannot tell which keys
        changed.
        """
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
