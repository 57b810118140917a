"""The `permissions` suite: a request succeeds exactly if the model allows it.

The model follows the administrator's requests, and never reads the member's state. It classifies
each range by the parts that the grants cover, and each kind of request is sent for each class.
"""

from collections.abc import Hashable, Iterator
from itertools import combinations, pairwise

from sim.bounds import with_bounds
from sim.check import history as h
from sim.check.invariants import broken
from sim.check.permissions import WATCH_ENDS_S
from sim.check.user_model import NO_NAME, NO_USERS, ROOT, Need, Users
from sim.check.user_records import READ, READWRITE, WRITE, LogIn, UserChange
from sim.options import Options
from sim.outcome import Outcome
from sim.permissions import cases
from sim.permissions.cases import OWN, Case
from sim.permissions.server import PASSWORD, Reply, Server
from sim.v2_requests import Sent

USER, GUEST = "ann", "guest"
ROLES = (GUEST, "second", "third")
NAMES = (b"/a", b"/b", b"/c")
# The bounds of grants and requests, some of which have no key between them.
BOUNDS = [name + rest for name in NAMES for rest in (b"/", b"/k", b"/k\0", b"0")]
RANGES = [*combinations(BOUNDS, 2), *((key, end) for key in BOUNDS for end in (b"", b"\0"))]
CHANGES = 24
# How often a class is tried again, with another range and other grants.
REPEAT_CHANCE = 0.005
_STREAMS = ("Watch/Watch", "v2 GET wait")


class PermissionRun:
    """The run of one seed."""

    def __init__(self, seed: int) -> None:
        self.server = Server(seed)
        self._random, self._users = self.server.random, NO_USERS
        self._tried: set[Hashable] = set()
        self._classes: dict[Need, Hashable] = {}
        self._streams: list[tuple[str, Case, Reply]] = []

    def run(self) -> None:
        """Raises InvariantViolation."""
        self._enable_authentication()
        for case in cases.keyless_cases():
            self._judge(USER, case)
            self._judge(NO_NAME, case)
        self._revoke_the_middle_of_a_directory()
        for _ in range(CHANGES):
            before = self._users
            for change in self._draw_changes():
                self._change(change)
            self._check_streams()
            self._try_changed_keys(before)
            self._try_new_classes()
        self._check_old_credentials()

    def _revoke_the_middle_of_a_directory(self) -> None:
        """Produce the partly covered ranges for both kinds of access, whatever the seed is."""
        name = self._random.choice(NAMES)
        bounds = [each for each in BOUNDS if each.startswith(name)]
        for role, part in zip(ROLES, pairwise(bounds), strict=True):
            self._change(UserChange("grant", "", role, *part, READWRITE))
        for case in (*cases.range_cases(bounds[0], bounds[-1]), *cases.v2_cases(name)):
            if case.kind.startswith(_STREAMS):
                self._judge(USER, case)
        for what, access in (("grant", WRITE), ("grant", READ), ("revoke", "")):
            self._change(UserChange(what, "", ROLES[1], bounds[1], bounds[2], access))
            self._check_streams()
            self._try_new_classes()

    def _try_changed_keys(self, before: Users) -> None:
        """A change takes effect immediately, whatever the member has cached."""
        for user in (USER, NO_NAME):
            changed = [
                case
                for key in BOUNDS
                for case in cases.key_cases(key)
                if _allows(before, user, case) != _allows(self._users, user, case)
            ]
            for case in changed[:1] + changed[-1:]:
                self._judge(user, case)

    def _check_old_credentials(self) -> None:
        """No token, password or watch outlives a new password, or a new user of its name."""
        adding = UserChange("add user", USER, password="new")
        for changes in (
            [adding._replace(what="password")],
            [UserChange("delete user", USER), adding],
        ):
            self._change(UserChange("password", USER, password=PASSWORD))
            self.server.log_in(USER)
            watches = self._open_watches()
            for change in changes:
                self._change(change)
            self.server.schedule.run(self.server.schedule.now_s + WATCH_ENDS_S)
            if not all(reply.has_ended or reply.is_denied for reply in watches):
                broken("a watch outlived its password", str(changes))
            for user, request in ((USER, h.Alarms()), (NO_NAME, LogIn(USER, PASSWORD))):
                if not self.server.send(user, request).has_ended:
                    broken("old credentials are accepted", f"{request} after {changes}")

    def _open_watches(self) -> list[Reply]:
        """Open a watch of each API on a file that the user may read."""
        file = NAMES[0] + b"/k"
        self._change(UserChange("grant", "", "own", file, b"", READ))
        replies = [
            self.server.send(USER, case.request)
            for case in (*cases.range_cases(file, b""), *cases.v2_cases(NAMES[0]))
            if case.kind.startswith(_STREAMS) and case.needs == (Need(READ, file),)
        ]
        assert len(replies) == 2, replies
        assert not any(each.has_ended or each.is_denied for each in replies), replies
        return replies

    def _enable_authentication(self) -> None:
        for user in (ROOT, USER):
            self._change(UserChange("add user", user, password=PASSWORD))
        self._change(UserChange("grant role", ROOT, ROOT))
        for role in ("own", *ROLES):
            self._change(UserChange("add role", role=role))
            self._change(UserChange("grant role", USER, role))
        self._change(UserChange("grant", "", "own", OWN, OWN + b"~", READWRITE))
        self._change(UserChange("enable"))
        for user in (ROOT, USER):
            self.server.log_in(user)

    def _change(self, change: UserChange) -> None:
        after, reply = self._users.after(change), self.server.send(ROOT, change)
        assert after is not None and not reply.has_ended, (change, reply)
        self._users = after
        self._classes.clear()

    def _draw_changes(self) -> Iterator[UserChange]:
        random = self._random
        role, chance = random.choice(ROLES), random.random()
        held = list(self._users.ranges_of[role])
        if role not in self._users.roles_of[USER]:
            yield UserChange("grant role", USER, role)
        elif held and chance < 0.1:
            yield UserChange("revoke role", USER, role)
        elif held and chance < 0.2:
            yield from (UserChange(what, role=role) for what in ("delete role", "add role"))
        elif chance < 0.3 * len(held):
            yield UserChange("revoke", "", role, *random.choice(held))
        else:
            first = random.randrange(len(BOUNDS))
            key, ends = BOUNDS[first], (b"", b"\0", *BOUNDS[first + 1 : first + 6])
            # As in etcd, a role can get duplicates if two of its ranges have the same start.
            end = dict(held).get(key, random.choice(ends))
            access = random.choice((READ, WRITE, READWRITE, READWRITE))
            yield UserChange("grant", "", role, key, end, access)

    def _class_of(self, need: Need) -> Hashable:
        """Describe the range's form, and which wrong checks would accept the range."""
        if need not in self._classes:
            access, key, end = need
            last = max([key, *(each for each in BOUNDS if end == b"\0" or each < end)])
            other = need._replace(access=READ if access == WRITE else WRITE)
            has_all, has_first, has_last, has_other = (
                self._users.allow(USER, [each])
                for each in (need, Need(access, key), Need(access, last), other)
            )
            is_partial = not has_all and (has_first or has_last)
            self._classes[need] = end[:1], has_all, has_first, has_last, is_partial or has_other
        return self._classes[need]

    def _cases(self) -> Iterator[Case]:
        random = self._random
        for key, end in random.sample(RANGES, len(RANGES)):
            if self._is_new("range", Need(READ, key, end), Need(WRITE, key, end)):
                yield from cases.range_cases(key, end)
        for keys in pairwise(BOUNDS):
            yield from cases.lease_cases(keys)
        for name in NAMES:
            yield from cases.queue_cases(name)
            yield from cases.v2_cases(name)

    def _is_new(self, kind: str, *needs: Need) -> bool:
        """Of several needs, only a single one that is not met can show a wrong check."""
        unmet = [each for each in needs if not self._users.allow(USER, [each])]
        decisive = needs if kind == "range" or not unmet else unmet[:1] * (len(unmet) == 1)
        situation = kind, *((needs.index(each), self._class_of(each)) for each in decisive)
        is_new = situation not in self._tried
        self._tried.add(situation)
        return is_new or self._random.random() < REPEAT_CHANCE

    def _try_new_classes(self) -> None:
        for case in self._cases():
            if self._is_new(case.kind, *case.needs):
                self._judge(USER, case)
            if self._is_new(f"anonymous {case.kind} {_allows(self._users, NO_NAME, case)}"):
                self._judge(NO_NAME, case)

    def _judge(self, user: str, case: Case) -> None:
        server, is_allowed = self.server, _allows(self._users, user, case)
        store = server.engine.member.store
        for request in case.setup:
            server.send(ROOT, request)
        revision, reply = store.revision, server.send(user, case.request)
        server.counts["allowed requests" if is_allowed else "denied requests"] += 1
        if reply.is_denied == is_allowed:
            self._fail(user, case, reply.parts)
        if server.denies_entry(user, case.request) == is_allowed:
            self._fail(user, case, "as a log entry")
        # A waiter may write its own key before it reads the other keys.
        may_write = is_allowed or case.kind in ("Lock/Lock", "Election/Campaign")
        if store.revision != revision and not may_write:
            self._fail(user, case, "the revision has changed")
        if is_allowed and case.kind.startswith(_STREAMS):
            self._streams.append((user, case, reply))
        else:
            reply.close()
        if "ttl=" in case.kind:  # The node's lease would be in the next list of leases.
            server.send(ROOT, h.Delete(b"/", b"0"))

    def _check_streams(self) -> None:
        """An open stream ends exactly if its user has lost the permission for a part of it."""
        schedule = self.server.schedule
        schedule.run(schedule.now_s + WATCH_ENDS_S)
        for user, case, reply in self._streams:
            if (reply.has_ended or reply.is_denied) == _allows(self._users, user, case):
                self._fail(user, case, "after a change")
        self._streams = [each for each in self._streams if _allows(self._users, *each[:2])]

    def _fail(self, user: str, case: Case, detail: object) -> None:
        is_allowed = _allows(self._users, user, case)
        invariant = (
            "a permitted request was denied" if is_allowed else "a request without permission"
        )
        broken(invariant, f"{user!r}: {case.kind}, {case.needs}: {detail!r:.200}; {self._users}")


def _allows(users: Users, user: str, case: Case) -> bool:
    if not user and isinstance(case.request, Sent):
        users = users._replace(roles_of={NO_NAME: frozenset([GUEST])})
    return users.allow(user, case.needs)


@with_bounds()
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Execute one run."""
    run = PermissionRun(options.seed)
    run.run()
    return Outcome(options, counts=run.server.counts)
