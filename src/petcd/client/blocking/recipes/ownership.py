# Generated from petcd/client/aio/recipes/ownership.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""A key that a client owns through a lease: a lock, a leadership or a service registration."""

from collections.abc import Callable
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.items import call_back
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.background import Background
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.logger import LOGGER
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Get, Key, Put
lazy from petcd.client.blocking.lifecycle import Status

WATCH_DELAY_S = 0.2
"""How long a lock is held before its key is watched. Most locks are released sooner, and never pay
for a watch. The watch starts at the key's revision, so the delay hides no deletion."""


def checked_token(token: int, floor: int, key: str) -> int:
    """Return the fencing token of `key`, or raise FailedPrecondition if it is not above `floor`.

    Within one history, a write's revision exceeds every earlier revision. The key excludes other
    holders in any history, so only the use of the token by other systems fails.
    """
    if token <= floor:
        raise e.FailedPrecondition(
            f"the fencing token {token} is not above the earlier token {floor}, because the "
            "cluster's history was replaced; restore with --bump-revision, or reset the services "
            "that check tokens and create a new client"
        ).during(f"holding {key!r}")
    return token


class Ownership:
    """A key and its lease, from the moment the key was written at `revision`.

    `on_lost` is called at most once, if the lease is lost or another client deletes the key.

    A put without a lease detaches the key, which would then outlive its owner, so the lease is
    attached again. If another client overwrites the key, `correct` returns the value to keep.
    `token_floor` is the highest fencing token that the client had before it wrote the key.
    """

    def __init__(
        self,
        context: RecipeContext[Any],
        lease: Lease,
        key: str,
        *,
        revision: int,
        on_lost: Callable[[], object],
        correct: Callable[[KeyValue[Any]], bytes] = lambda pair: pair.raw_value,
        token_floor: int = 0,
    ) -> None:
        self.correct = correct
        self.lease = lease
        self.key = key
        self.token = revision
        self.revision = revision
        """The key's last known modification revision."""
        self.over = context.io.event()
        """Set when the ownership is lost or ended, or the client is closed."""
        self._token_floor = token_floor
        self._context = context
        self._on_lost = [on_lost]
        """Emptied by the first task or thread that ends the ownership. `pop` is atomic."""
        self._is_released = False
        self._watching = _KeyWatch(context, self)

    @property
    def lost(self) -> bool:
        """Whether the key was deleted or released, or its lease may have expired."""
        return not self._on_lost or self.lease.lost

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds as long as the key exists."""
        return Key(self.key).create_revision == self.token

    def fencing_token(self) -> int:
        """Return `token` for use by other systems. Raises FailedPrecondition."""
        return checked_token(self.token, self._token_floor, self.key)

    def watch(self, delay_s: float = WATCH_DELAY_S) -> None:
        """Watch the key in the background, starting after `delay_s`."""
        self._watching.delay_s = delay_s
        self._watching.start()

    def status(self) -> Status:
        """Return the combined state of the lease and the watch."""
        is_lost = self.lost  # Read this first: `end` sets `_is_released` before `lost` turns true.
        if self._is_released or self.lease.is_inherited:
            return "closed", None
        if is_lost:
            loss = e.NotFound("lost: the key was deleted, or its lease may have expired")
            return "closed", loss.during(f"holding {self.key!r}")
        if self._watching.error is None and self._watching.is_ended:
            return "draining", None
        return self.lease._status() if self.lease.error else self._watching.status()

    def lose(self) -> None:
        """Give up the lease and call `on_lost`, unless the ownership has already ended."""
        try:
            on_lost = self._on_lost.pop()
        except IndexError:
            return
        self._stop()
        if not self.lease.lost:
            self.lease.abandon()
        call_back(on_lost)

    def end(self, wait_s: float | None = None) -> None:
        """Revoke the lease, which deletes the key. Idempotent, and a no-op in a forked child.

        During an outage, return after `wait_s` (None: the client's timeout).
        """
        if self.lease.is_inherited:
            return
        try:
            self._is_released = True
            self._on_lost.clear()
            self._stop()
        finally:
            self.lease.end(wait_s)

    def _stop(self) -> None:
        self._watching.end()
        self.over.set()


class _KeyWatch(Background):
    """Ends an ownership when its key is deleted, and restores a key that was overwritten."""

    def __init__(self, context: RecipeContext[Any], ownership: Ownership) -> None:
        super().__init__(context, f"watching {ownership.key!r}")
        self.delay_s = 0.0
        self._ownership = ownership
        self._is_first = True
        self.running()

    def step(self) -> None:
        """Check that the key exists, and watch it until that is in doubt."""
        ownership = self._ownership
        revision = ownership.token
        if self._is_first:
            self._is_first = False
            self.pause(self.delay_s)
            self.check()
        else:
            page = self.send(kv.page(self._context.raw, Get(ownership.key)))
            if not page or page[0].create_revision > ownership.token:
                self._deleted()
                return
            revision = page.revision
            if self._needs_restore(page[0]) and not ownership.lost:
                self._restore(page[0])
        client = self._context.client
        watch = client.watch(ownership.key, revision=revision + 1, compacted="relist")
        event = self.event(
            watch, wanted=lambda each: each.kind == "delete" or self._needs_restore(each.kv)
        )
        if event is not None and event.kind == "delete":
            self._deleted()

    def _needs_restore(self, pair: KeyValue[Any]) -> bool:
        return not pair.lease or self._ownership.correct(pair) != pair.raw_value

    def _restore(self, pair: KeyValue[bytes]) -> None:
        """Rewrite the key with the owner's lease, unless the key has changed again."""
        value = self._ownership.correct(pair)
        put = Put(pair.key, value, lease=self._ownership.lease)
        if self.send(txn.replace(self._context.raw, put, pair.revision)):
            restored = "lease" if value == pair.raw_value else "value"
            LOGGER.warning("%r was overwritten; restored its %s", pair.key, restored)

    def _deleted(self) -> None:
        if not self._ownership.lost:
            LOGGER.warning("lost %r: the key was deleted", self._ownership.key)
        self.end()
        self.io.spawn(self._ownership.lose)

    def close(self, error: e.ClientError | None = None) -> None:
        """Also wake the owner if the client is closed."""
        super().close(error)
        if error is not None:
            self._ownership.over.set()
