"""Password hashing and verification with bcrypt, as in etcd."""

import bcrypt

from petcd.core.auth.password_hashes import PASSWORD_BYTES_MAX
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
