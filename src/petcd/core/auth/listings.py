"""Reads users and roles in short steps, however many there are and however large each is."""

from collections.abc import Callable, Generator

from petcd.base import steps
from petcd.core.auth.store import ROLES, USERS, AuthStore
from petcd.wire.auth import Role, User
from petcd.wire.codec import Message
from petcd.wire.stepwise import decode_steps, is_light
from petcd.wire.walking import bytes_text

ATTEMPTS_MAX = 4


def at_one_revision[T](
    users: AuthStore, build: Callable[[], Generator[None, None, T]]
) -> Generator[None, None, T]:
    """Run the generator `build()`, and start over if users or roles changed between its steps.

    The last attempt counts even after such a change, so that constant changes cannot starve a
    listing. Each item of that listing was then current at some time during the attempt.
    """
    for _ in range(ATTEMPTS_MAX):
        revision = users.revision
        result = yield from build()
        if users.revision == revision:
            break
    return result


def names_steps(users: AuthStore, bucket: bytes) -> Generator[None, None, list[str]]:
    """Return the sorted names in the bucket USERS or ROLES."""
    names: list[str] = []
    start = b""
    while True:
        found = users.names_from(bucket, start, steps.STEP_ROWS)
        names += map(bytes_text, found)
        if len(found) < steps.STEP_ROWS:
            return names
        start = found[-1] + b"\0"
        yield


def user_steps(users: AuthStore, name: str) -> Generator[None, None, User | None]:
    """Return the user's record, or None if the user does not exist."""
    return _record_steps(User, users.record(USERS, name))


def role_steps(users: AuthStore, name: str) -> Generator[None, None, Role | None]:
    """Return the role's record, or None if the role does not exist."""
    return _record_steps(Role, users.record(ROLES, name))


def _record_steps[M: Message](
    kind: type[M], record: bytes | None
) -> Generator[None, None, M | None]:
    if record is None:
        return None
    if is_light(kind, record):
        return kind.decode(record)
    return (yield from decode_steps(kind, record))
