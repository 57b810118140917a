"""Password hashing and verification with bcrypt, as in etcd."""

from concurrent.futures import Future

import bcrypt

from petcd.api.service_host import ContextT, Done
from petcd.core.auth.errors import PasswordTooLong
from petcd.core.auth.password_hashes import PASSWORD_BYTES_MAX
from petcd.server.durability.long_jobs import LongJobs
from petcd.wire.walking import text_bytes

# etcd's default bcrypt cost. One hash takes about 60 ms.
COST = 10


def hash_password(password: str) -> bytes:
    """Hash a password with a random salt at the default cost."""
    return hash_at(password, COST)


def hash_at(password: str, cost: int) -> bytes:
    """Hash a password with a random salt. Each step of `cost` (--bcrypt-cost) doubles the time."""
    return bcrypt.hashpw(text_bytes(password)[:PASSWORD_BYTES_MAX], bcrypt.gensalt(cost))


def matches(password: str, stored: bytes) -> bool:
    """Return whether `password` matches the stored hash. A malformed hash matches nothing."""
    try:
        return bcrypt.checkpw(text_bytes(password)[:PASSWORD_BYTES_MAX], stored)
    except ValueError:
        return False


class PasswordHashing:
    """Hashes new passwords in a worker thread, one at a time, so a burst cannot use every CPU."""

    def __init__(self, jobs: LongJobs, cost: int) -> None:
        self._jobs = jobs
        self._cost = cost

    def hash(self, password: str, finish: Done[ContextT, bytes], context: ContextT) -> None:
        """Call `finish(context, outcome)` with the hash or an error such as PasswordTooLong."""
        if len(text_bytes(password)) > PASSWORD_BYTES_MAX:
            finish(context, PasswordTooLong())
            return

        def done(future: Future[bytes]) -> None:
            error = future.exception()
            finish(context, error if isinstance(error, Exception) else future.result())

        self._jobs.run(lambda: lambda: hash_at(password, self._cost), done)
