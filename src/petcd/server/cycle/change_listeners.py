"""Distributes key changes to v3 watches, v2 watches, the cache of v2 listings and Take calls."""

from petcd.api.v2.listings import SWEEP_INTERVAL_S, Listings
from petcd.api.v3.take_sources import Sources
from petcd.base.scheduler import CLIENT, Scheduler
from petcd.core.member.v2 import V2View
from petcd.core.member.v2.watch import V2Watchers
from petcd.core.mvcc.revision import Change, LargeRevision, split_at_large
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.server.cycle.watch_catch_up import WatchCatchUp
from petcd.server.process.loop_and_clocks import Loop


class ChangeListeners:
    """Passes key changes to the v3 watches, the v2 watches and the cache of v2 listings.

    It also runs the background work of the v2 watches and of the cache, in short steps between
    which the event loop serves requests.

    Attributes:
        sources: The sources of the Take service, if the member serves it.
    """

    def __init__(self, loop: Loop, scheduler: Scheduler, hub: WatchHub, view: V2View) -> None:
        self._hub = hub
        self.sources: Sources | None = None
        self.v2 = V2Watchers(view, lambda: self.v2_catch_up.start())
        self.listings = Listings(
            view,
            lambda: self._listing_work.start(),
            lambda: loop.call_later(SWEEP_INTERVAL_S, self.listings.sweep),
        )
        self.v2_catch_up = WatchCatchUp(scheduler, "v2 watch catch-up", self.v2.catch_up_step)
        self._listing_work = scheduler.job("v2 listing", self.listings.step, CLIENT)

    def notify(self, changes: list[Change]) -> None:
        """Deliver changes that were just applied.

        The caller must pass the changes in revision order, and all changes of a revision in one
        call.
        """
        for part in split_at_large(changes):
            if isinstance(part, LargeRevision):
                self.listings.forget_all(part.revision)
                self._hub.skip_to(part.revision)
                self.v2.notify_large(part)
            else:
                self.listings.forget(part)
                self._hub.notify(part)
                self.v2.notify(part)
        if self.sources is not None:
            self.sources.notify(changes)

    def skip_to(self, revision: int) -> None:
        """Report that installing a snapshot has moved the store to `revision`."""
        self.listings.forget_all(revision)
        self._hub.skip_to(revision)
        self.v2.skip_to(revision)
        if self.sources is not None:
            self.sources.skip_to(revision)
