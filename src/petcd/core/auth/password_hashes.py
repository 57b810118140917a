"""The format of stored password hashes, and of the `hashedPassword` field that carries them.

A stored hash is normally bcrypt, but root can store any bytes through `hashedPassword`. No password
matches a value that is not a bcrypt hash. This module does no hashing.
"""

import base64
import re
from typing import Final

from petcd.core.auth.errors import InvalidPasswordHash

_BCRYPT: Final = re.compile(rb"\$2[abxy]\$(0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
_BASE64: Final = re.compile(r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
# bcrypt reads at most this many bytes of a password. Setting a longer password is rejected. At
# login, a longer password is truncated instead, because older etcd and petcd versions accepted such
# passwords and stored the hash of the truncated password.
PASSWORD_BYTES_MAX = 72


def unmatchable_hash(cost: int = 10) -> bytes:
    """Return a well-formed bcrypt hash with an all-zero digest, which no password produces."""
    return b"$2b$%02d$" % cost + b"." * 53


def bcrypt_cost(stored: bytes) -> int | None:
    """Return the cost of a bcrypt hash, or None if `stored` is not a bcrypt hash."""
    match = _BCRYPT.match(stored)
    return None if match is None else int(match[1])


def hash_from_client(hashed_password: str) -> bytes:
    """Return the hash to store for a request that has a `hashedPassword` field and no password.

    For an empty field, this function returns a bcrypt hash that no password matches. etcd puts an
    empty hash into the Raft entry instead. petcd avoids that, because a petcd 0.1.0 member that
    applied such an entry would let the user log in with the empty password.

    Line breaks in the field are ignored, as by Go's base64 decoder, because the `base64` command
    splits an encoded bcrypt hash over two lines. Raises InvalidPasswordHash if the field is not
    base64.
    """
    text = hashed_password.replace("\r", "").replace("\n", "")
    if not _BASE64.fullmatch(text):
        raise InvalidPasswordHash
    return base64.b64decode(text) or unmatchable_hash()
