"""Checks that every permitted request was allowed and every other request was denied.

    keys      ... 17 | 18   19 | 20 ...        a write needs permission at the time it is applied
    users        a   |    b    |   c           a read of 18 needs permission in auth state b,
                                               unless c took effect before the call

* Writes: the revision determines exactly which permissions applied. A transaction is checked with
  all its nested operations, and a lease with its attached keys.
* Reads: any auth state that was current at the response's revision is acceptable. A state that the
  cluster had replaced before the call is acceptable only for serializable reads.
* Other requests and denials: any auth state of the serving member during the call is acceptable.
* Watches: the serving member's auth state when it sent the event, or one second earlier, applies.
  A response can wait for a slow client, so a state that was current at the response's revision
  while the watch was open is also acceptable.
* Users and roles change only as requested.

`UsersRecord` records which auth state applied at each time.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from math import inf
from typing import Any

from sim.check.case import is_stale
from sim.check.history import (
    DENIED,
    Alarms,
    Compact,
    Delete,
    Disarm,
    Event,
    Grant,
    KeepAlive,
    Operation,
    Put,
    Range,
    Refused,
    Revoke,
    TimeToLive,
    Txn,
    Violation,
    Watcher,
)
from sim.check.model import has_written, written_keys
from sim.check.user_model import Need, Users, needs_of
from sim.check.user_record import Moment, UsersRecord
from sim.check.user_records import READ, WRITE, UserChange

WATCH_ENDS_S = 1.0
_OF_KEYS = (Put, Range, Delete, Txn)
_OTHERS = (Grant, Compact, Alarms, Disarm, KeepAlive, TimeToLive)
Changes = Mapping[int, Sequence[Event]]


def check(
    operations: Sequence[Operation],
    watchers: Iterable[Watcher],
    changes: Changes | None,
    record: UsersRecord | None,
) -> list[Violation]:
    """Check a history's permissions.

    `changes` has the replayed events by revision, or is None if they are unknown. `record` is None
    for a run without authentication.
    """
    if record is None:
        return []
    checker = _Checker(record)
    found = [checker.watch(watcher) for watcher in watchers]
    found += [checker.call(op) for op in operations]
    if changes is not None:
        found += checker.writes(operations, changes)
    asked = [op for op in operations if type(op.request) is UserChange]
    found += _unexplained(asked, record.moments())
    return [each for each in found if each is not None]


class _Checker:
    def __init__(self, record: UsersRecord) -> None:
        self._record = record
        self._user_of = record.user_of
        self._moments = record.moments()
        self._revisions = [moment.revision for moment in self._moments]

    # -- watches ------------------------------------------------------------------------------

    def watch(self, watcher: Watcher) -> Violation | None:
        """Check that events arrive only while the user may read the whole range."""
        request, user = watcher.request, self._user_of[watcher.client]
        needs = (Need(READ, request.key, request.end),)
        for message in watcher.messages:
            if message.kind != "events":
                continue
            since_s = message.sent_s - WATCH_ENDS_S
            known = self._record.known_to(watcher.member, since_s, message.sent_s)
            if any(users.allow(user, needs) for users in known):
                continue
            while_open = self._record.known_to(watcher.member, watcher.messages[0].sent_s, since_s)
            known = [m.users for m in self._at(message.revision) if m.users in while_open]
            if not any(users.allow(user, needs) for users in known):
                return _broken("a watch outlived its permission", user, f"{watcher}: {message}")
        return None

    def _at(self, revision: int) -> list[Moment]:
        """The auth states that were current at this revision."""
        first = bisect_left(self._revisions, revision) - 1
        return self._moments[max(0, first) : bisect_right(self._revisions, revision)]

    # -- checks that need no replay ------------------------------------------------------------

    def call(self, op: Operation) -> Violation | None:
        """Check reads, requests that do not concern keys, and denials."""
        kind, response, user = type(op.request), op.response, self._user_of[op.client]
        if response is None:
            return None
        if type(response) is Refused:
            return self._refusal(op, user) if response.reason == DENIED else None
        if kind in _OTHERS:
            needs = list(_other_needs(op))
            if not any(users.allow(user, needs) for users in self._during(op)):
                return _broken("a request without permission", user, str(op))
        elif kind in _OF_KEYS and not has_written(response):
            needs = list(needs_of(op.request, _no_keys))
            if not any(moment.users.allow(user, needs) for moment in self._read_in(op)):
                return _broken("a read without permission", user, str(op))
        return None

    def _during(self, op: Operation) -> list[Users]:
        """The auth states of the serving member during the call."""
        return self._record.known_to(op.member, op.call_s, op.return_s or inf)

    def _read_in(self, op: Operation) -> list[Moment]:
        """The auth states in which a response with this revision is possible."""
        first = bisect_left(self._revisions, op.revision) - 1
        last = bisect_right(self._revisions, op.revision)
        found = self._moments[max(0, first) : last]
        if is_stale(op.request):
            return found
        replaced_s = [moment.began_s for moment in self._moments[max(0, first) + 1 : last + 1]]
        replaced_s += [inf] * (len(found) - len(replaced_s))
        return [
            moment
            for moment, until_s in zip(found, replaced_s, strict=True)
            if until_s >= op.call_s
        ]

    def _refusal(self, op: Operation, user: str) -> Violation | None:
        if type(op.request) not in _OF_KEYS or _has_lease(op.request):
            return None
        needs = list(needs_of(op.request, _no_keys))
        if all(users.allow(user, needs) for users in self._during(op)):
            return _broken("a permitted request was denied", user, str(op))
        return None

    # -- writes -------------------------------------------------------------------------------

    def writes(self, operations: Sequence[Operation], changes: Changes) -> Iterator[Violation]:
        """Check the writes of all revisions, tracking the lease of each key."""
        by_revision: dict[int, list[Operation]] = {}
        for op in operations:
            if type(op.request) is Revoke or has_written(op.response):
                by_revision.setdefault(op.revision, []).append(op)
        unanswered = [op for op in operations if op.response is None]
        lease_of: dict[bytes, int] = {}

        def keys_of(lease: int) -> list[bytes]:
            return [key for key, each in lease_of.items() if each == lease]

        for revision in sorted(changes):
            users = self._moments[bisect_left(self._revisions, revision) - 1].users
            for op in by_revision.get(revision, ()):
                user = self._user_of[op.client]
                if type(op.request) is Revoke:
                    keys = _deleted(changes[revision], keys_of(op.request.id))
                    # It may have found no keys, and report a revision that another request created.
                    rivals = [*by_revision[revision], *unanswered]
                    is_known = not any(_may_have_deleted(one, keys, op) for one in rivals)
                    needs = [Need(WRITE, key) for key in keys if is_known]
                else:
                    needs = list(needs_of(op.request, keys_of))
                if needs and not users.allow(user, needs):
                    yield _broken("a write without permission", user, f"{op}\n  under {users}")
            for event in changes[revision]:
                # A value identifies its writer, even if the write got no response.
                if event.kind == "put":
                    user = self._user_of[int(event.kv.value.partition(b"-")[0])]
                    if not users.allow(user, (Need(WRITE, event.kv.key),)):
                        yield _broken("a write without permission", user, str(event))
                lease_of[event.kv.key] = event.kv.lease


def _other_needs(op: Operation) -> Iterator[Need]:
    """The permissions for a request that is not a KV request, but may return keys."""
    if type(op.request) is TimeToLive:
        yield from (Need(READ, key) for key in op.response.keys)
    else:
        yield from needs_of(op.request, _no_keys)


def _no_keys(lease: int) -> tuple[bytes, ...]:
    return ()


def _has_lease(request: Any) -> bool:
    if type(request) is Txn:
        return any(_has_lease(one) for one in request.then + request.otherwise)
    return type(request) is Put and bool(request.lease)


def _deleted(events: Iterable[Event], keys: Sequence[bytes]) -> list[bytes]:
    return [event.kv.key for event in events if event.kind == "delete" and event.kv.key in keys]


def _may_have_deleted(op: Operation, keys: Sequence[bytes], revoke: Operation) -> bool:
    """Whether a request may have deleted such a key before a lease was revoked."""
    if type(op.request) not in (Delete, Txn) or op.call_s > (revoke.return_s or inf):
        return False
    written = written_keys(op.request)
    return written is None or not written.isdisjoint(keys)


def _broken(invariant: str, user: str, detail: str) -> Violation:
    return Violation(invariant, f"{user or 'a stranger'}: {detail}")


# -- changes of users and roles --------------------------------------------------------------------


def _unexplained(asked: Sequence[Operation], moments: Sequence[Moment]) -> list[Violation]:
    """Check that a request explains each auth change, and each acknowledged request took effect.

    Concurrent requests can fit several changes. If one matching covers the changes, and another
    covers the requests, a single matching covers both (the Mendelsohn-Dulmage theorem).
    """
    requests = [op for op in asked if type(op.response) is not Refused]
    requests_of = {
        change: [at for at, op in enumerate(requests) if _may_have_made(op, before.users, after)]
        for change, (before, after) in enumerate(pairwise(moments))
    }
    if (unexplained := _first_unmatched(requests_of)) is not None:
        detail = f"{moments[unexplained]}\n  then {moments[unexplained + 1]}"
        return [Violation("an auth change differs from its request", detail)]
    changes_of = {
        at: [change for change, fitting in requests_of.items() if at in fitting]
        for at, op in enumerate(requests)
        if op.response is not None and not _was_idle(op, moments)
    }
    if (lost := _first_unmatched(changes_of)) is not None:
        return [Violation("a change of users was lost", str(requests[lost]))]
    return []


def _first_unmatched(choices: Mapping[int, list[int]]) -> int | None:
    """Give each item a different choice, by augmenting paths. Return the first item without one."""
    owners: dict[int, int] = {}

    def assign(item: int, tried: set[int]) -> bool:
        for choice in choices[item]:
            if choice not in tried:
                tried.add(choice)
                if choice not in owners or assign(owners[choice], tried):
                    owners[choice] = item
                    return True
        return False

    return next((item for item in choices if not assign(item, set())), None)


def _may_have_made(op: Operation, before: Users, after: Moment) -> bool:
    return op.call_s <= after.began_s <= (op.return_s or inf) and (
        before.after(op.request) == after.users
    )


def _was_idle(op: Operation, moments: Sequence[Moment]) -> bool:
    """Whether the requested change was a no-op at some time during its call."""
    ends_s: list[float] = [moment.began_s for moment in moments[1:]] + [inf]
    return any(
        moment.users.after(op.request) == moment.users
        for moment, until_s in zip(moments, ends_s, strict=True)
        if moment.began_s <= (op.return_s or inf) and until_s >= op.call_s
    )
