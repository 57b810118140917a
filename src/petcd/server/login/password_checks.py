"""Verifies passwords. bcrypt takes about 60 ms, so it runs in worker threads.

* A password that was already verified against the user's current hash is accepted immediately,
  without bcrypt. The cache of such passwords holds only their digests, computed with a secret key
  that each process generates. The cache is skipped while other logins of that user and address are
  queued, running or backing off, because an attacker could otherwise test guesses against the cache
  without waiting for bcrypt or the backoff.
* Any other password waits for a worker in a round-robin queue (the `fair_queue` module).
* For an unknown user or a user without a password, a worker compares against a dummy hash. Neither
  the text nor the timing of a response therefore reveals which user names exist.
"""

import hashlib
import ipaddress
import secrets
from collections import OrderedDict
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import Final

from petcd.api.service_host import PasswordLogin
from petcd.core.auth import AuthStore
from petcd.core.auth.errors import LoginFailed, NotEnabled
from petcd.core.auth.password_hashes import PASSWORD_BYTES_MAX, bcrypt_cost, unmatchable_hash
from petcd.core.auth.store import ROOT
from petcd.core.member.errors import TooManyRequests
from petcd.server.config.bcrypt_hashes import matches
from petcd.server.login.failures import Failures
from petcd.server.login.fair_queue import FairQueue
from petcd.server.process.loop_and_clocks import Loop, Worker
from petcd.wire.walking import text_bytes

# The size of the cache of verified passwords. Each user takes about 200 bytes.
VERIFIED_MAX: Final = 100_000
# The maximum number of queued logins handled in one event loop iteration.
DISPATCH_MAX: Final = 16


class PasswordChecks:
    """Schedules password checks, one per worker at a time. Use it on the event loop thread only."""

    def __init__(
        self, *, users: AuthStore, loop: Loop, workers: Sequence[Worker], cost: int
    ) -> None:
        self._users = users
        self._loop = loop
        self._idle = list(workers)
        self._cost = cost
        self._queue: FairQueue[PasswordLogin] = FairQueue()
        self._failures = Failures()
        self._key = secrets.token_bytes(32)
        self._verified: OrderedDict[str, bytes] = OrderedDict()  # user -> digest
        self._stopped = False

    def stop(self) -> None:
        """Stop starting checks."""
        self._stopped = True

    def check(self, login: PasswordLogin) -> None:
        """Verify the password, and call `login.checked` with the result now or later."""
        address = client_host(login.address)
        if self._queue.is_idle(address, login.name) and self._is_verified(login):
            login.checked(None, self._users.revision)
        elif not self._queue.add(address, login.name, login):
            login.checked(TooManyRequests(), 0)
        else:
            self._dispatch()

    def _is_verified(self, login: PasswordLogin) -> bool:
        verified = self._verified.get(login.name)
        stored = self._users.password_hash(login.name)
        return stored is not None and verified == self._digest(stored, login.password)

    def _digest(self, stored: bytes, password: str) -> bytes:
        """Return the digest of `password` for the cache of verified passwords.

        The digest also covers `stored`, the user's bcrypt hash, so that a password change
        invalidates the cached digest.
        """
        secret = text_bytes(password)[:PASSWORD_BYTES_MAX]
        return hashlib.blake2b(stored + b"\0" + secret, key=self._key, digest_size=32).digest()

    # -- scheduling --------------------------------------------------------------------------------

    def _dispatch(self) -> None:
        """Hand queued logins to idle workers."""
        for _ in range(DISPATCH_MAX):
            if self._stopped or not self._idle:
                return
            queued = self._queue.take()
            if queued is None:
                return
            self._begin(*queued)
        self._loop.call_soon(self._dispatch)

    def _begin(self, address: str, user: str, login: PasswordLogin) -> None:
        if login.has_ended:
            self._queue.release(address, user)
        elif not self._users.enabled:
            self._queue.release(address, user)
            login.checked(NotEnabled(), 0)
        elif self._is_verified(login):
            self._queue.release(address, user)
            login.checked(None, self._users.revision)
        else:
            self._compare(address, user, login)

    def _compare(self, address: str, user: str, login: PasswordLogin) -> None:
        stored, revision = self._users.password_hash(user), self._users.revision
        if stored is not None and bcrypt_cost(stored) is None:
            stored = None
        against = stored or self._dummy_hash()
        worker = self._idle.pop()

        def done(future: Future[bool]) -> None:
            self._idle.append(worker)
            if future.result() and stored is not None:
                self._remember(user, self._digest(stored, login.password))
                self._failures.reset(address, user)
                self._queue.release(address, user)
                login.checked(None, revision)
            else:
                self._back_off(address, user)
                login.checked(LoginFailed(), 0)
            self._dispatch()

        future = worker.submit(matches, login.password, against)
        future.add_done_callback(lambda future: self._loop.call_soon_threadsafe(done, future))

    def _dummy_hash(self) -> bytes:
        """Return a bcrypt hash that no password matches.

        It has the same bcrypt cost as the root user's hash, so that a login for an unknown user
        takes as long as a login for an existing user.
        """
        return unmatchable_hash(bcrypt_cost(self._users.password_hash(ROOT) or b"") or self._cost)

    def _remember(self, user: str, digest: bytes) -> None:
        self._verified[user] = digest
        self._verified.move_to_end(user)
        if len(self._verified) > VERIFIED_MAX:
            self._verified.popitem(last=False)

    def _back_off(self, address: str, user: str) -> None:
        user_s, address_s = self._failures.add(address, user, self._loop.time())
        self._later(user_s, lambda: self._queue.release(address, user))
        if address_s:
            self._queue.hold_address(address)
            self._later(address_s, lambda: self._queue.release_address(address))

    def _later(self, delay_s: float, release: Callable[[], None]) -> None:
        def due() -> None:
            release()
            self._dispatch()

        self._loop.call_later(delay_s, due)


def client_host(address: str) -> str:
    """Return the client's host from `host:port`, for grouping logins by client.

    For IPv6, the result is the /64 network, because one client may own every address in it.
    """
    host = address.rpartition(":")[0]
    if not host.startswith("["):
        return host
    packed = ipaddress.IPv6Address(host.strip("[]").partition("%")[0]).packed
    return str(ipaddress.IPv6Address(packed[:8] + bytes(8)))
