"""Authenticated clients that send ordinary requests and requests known to have bypassed RBAC.

These are `workload` clients with a different request mix: nested transactions, open-ended ranges,
leases with other users' keys attached, and admin-only requests. They do not use the v2 API.
"""

from collections import deque
from itertools import accumulate
from random import Random
from typing import Any

from sim.check import history as h
from sim.check.user_model import ROOT
from sim.check.user_records import READ, READWRITE, WRITE, UserChange
from sim.state import SimulationState
from sim.user_requests import POINTLESS
from sim.users import Users
from sim.workload import KEYS, MIX, Client, Maker, v2_put, with_lease

NAMES = ("ann", "bob", "cyd")
ROLES = ("some", "most", "all")
SETUP_PAUSE_S = 0.05
PAUSE_S = 1.0
# The key ranges of permissions and watches. No two start at the same key.
RANGES = (
    (b"/", b"l"),
    (KEYS[0], KEYS[6]),
    (KEYS[4], KEYS[9]),
    (KEYS[9], b""),
    (KEYS[10], b"\0"),
    (b"/v0", b"/v3"),
)


class AuthAdmin(Client):
    """The administrator: creates users and roles while clients run, enables authentication, and
    then grants and revokes permissions until the run ends."""

    def __init__(self, sim: SimulationState, number: int, random: Random, users: Users) -> None:
        self._users = users
        self._passwords = 0
        self._steps: deque[UserChange] = deque()
        super().__init__(sim, number, SETUP_PAUSE_S, random)
        self._create_users()

    def _create_users(self) -> None:
        for name in (ROOT, *NAMES):
            self._steps.append(UserChange("add user", name, password=self._new_password(name)))
        self._steps.append(UserChange("grant role", ROOT, ROOT))
        for role, (key, end) in zip(ROLES, (RANGES[1], RANGES[2], RANGES[0]), strict=True):
            self._steps.append(UserChange("add role", role=role))
            self._steps.append(UserChange("grant", "", role, key, end, READWRITE))
        for name, role in zip(NAMES, ROLES, strict=True):
            self._steps.append(UserChange("grant role", name, role))
        self._steps.append(UserChange("enable"))

    def _new_password(self, user: str) -> str:
        self._passwords += 1
        password = f"{user}-{self._passwords}"
        self._users.has_password(user, password)
        return password

    def _next_request(self) -> Any:
        if self._steps:
            return self._steps[0]
        self._pause_s = PAUSE_S
        self._steps += self._any_changes()
        return self._steps[0]

    def _any_changes(self) -> list[UserChange]:
        """Choose the next auth changes, usually just one."""
        random = self.random
        user, role = random.choice(NAMES), random.choice(ROLES)
        chance = random.random()
        if chance < 0.35:
            key, end = random.choice(RANGES)
            access = random.choice((READ, WRITE, READWRITE, READWRITE))
            return [UserChange("grant", "", role, key, end, access)]
        if chance < 0.5:
            return [UserChange("revoke", "", role, *random.choice(RANGES))]
        if chance < 0.75:
            return [UserChange("grant role", user, role)]
        if chance < 0.85:
            return [UserChange("revoke role", user, role)]
        if chance < 0.9:
            return [UserChange("password", user, password=self._new_password(user))]
        if chance < 0.94:
            again = UserChange("add user", user, password=self._new_password(user))
            return [UserChange("delete user", user), again, UserChange("grant role", user, role)]
        if chance < 0.98:
            return [UserChange("delete role", role=role), UserChange("add role", role=role)]
        return [UserChange("disable"), UserChange("enable")]

    def _learn(self, request: Any, response: Any, revision: int) -> None:
        super()._learn(request, response, revision)
        self._did(request)

    def _failed(self, operation: h.Operation, text: str) -> None:
        if operation is self._operation and text in POINTLESS:
            self._did(operation.request)
        super()._failed(operation, text)

    def _did(self, request: Any) -> None:
        """Drop a planned change that was applied, possibly by an attempt without a response."""
        if self._steps and request == self._steps[0]:
            self._steps.popleft()


class UserClient(Client):
    """A client that draws its requests from USER_MIX."""

    def _next_request(self) -> Any:
        make: Maker = self.random.choices(MAKERS, cum_weights=WEIGHTS)[0]
        return make(self)

    def _learn(self, request: Any, response: Any, revision: int) -> None:
        """Share granted leases, so that different users attach keys to one lease."""
        super()._learn(request, response, revision)
        if type(request) is h.Grant:
            for client in self._sim.client_states:
                client.leases = self.leases


def _nested(client: Client) -> Any:
    """Return a transaction that writes one key, and accesses another in a nested transaction."""
    random = client.random
    top, below = random.sample(KEYS, 2)
    wants_prev = random.random() < 0.5
    inner: Any = h.Put(below, client.value(), prev_kv=wants_prev)
    if random.random() < 0.4:
        inner = h.Range(below)
    return h.Txn((), (h.Put(top, client.value()), h.Txn((), (inner,))))


def _swap_with_prev(client: Client) -> Any:
    """Return a compare-and-swap that sets `prev_kv` or attaches a lease."""
    key = client.key()
    guess = h.Compare(key, "mod", "less", client.known_revision)
    if client.leases and client.random.random() < 0.5:
        put = h.Put(key, client.value(), client.random.choice(client.leases))
    else:
        put = h.Put(key, client.value(), prev_kv=True)
    return h.Txn((guess,), (put,))


def _range(client: Client) -> Any:
    return h.Range(*client.random.choice(RANGES))


def any_watch(random: Random) -> h.Watch:
    """Return a watch on a permission's key range, or on an open-ended range with the same start."""
    key, end = random.choice(RANGES)
    if random.random() < 0.2:
        end = b"\0"
    return h.Watch(key, end, random.choice((0, 0, 1)), random.random() < 0.5)


USER_MIX: tuple[tuple[float, Maker], ...] = (
    *((weight, make) for weight, make in MIX if make is not v2_put),
    (6, _nested),
    (5, _swap_with_prev),
    (6, _range),
    (3, with_lease(lambda client, lease: h.TimeToLive(lease, keys=True))),
    (0.5, lambda client: h.Alarms()),
    (0.5, lambda client: h.Disarm(1)),
)
MAKERS = [make for _, make in USER_MIX]
WEIGHTS = list(accumulate(weight for weight, _ in USER_MIX))
