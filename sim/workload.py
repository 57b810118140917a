"""Simulated clients that send a mix of requests at a given rate and record every operation.

Each `Client` sends one request at a time, to any member. There are few keys, so that clients
conflict. All values are unique, so that a checker can tell which request wrote each value.
Responses and definite rejections are recorded. After a timeout, the outcome remains unknown and the
client switches to another member.
"""

from collections.abc import Callable
from itertools import accumulate
from random import Random
from typing import Any

from sim.calls import Connection
from sim.check import history as h
from sim.check.user_records import LoggedIn
from sim.loop import Handle
from sim.requests import V2_PREFIX, V2Put, answer, encoded, failure_text, refusal
from sim.state import ClientState, SimulationState

KEYS = tuple(b"k%02d" % number for number in range(12))
V2_KEYS = tuple(b"/v%d" % number for number in range(4))
EVERY_KEY = KEYS + V2_KEYS
# The range of all keys: "/" sorts before the letters.
ALL_KEYS = (b"/", b"l")
# The request timeout, randomized between 1x and 1.5x.
TIMEOUT_S = 3.0
RECONNECT_S = 0.2
LEASE_TTL_S = (1, 3, 5, 10)
LEASES_KEPT = 8
SHARED_CONNECTIONS = 3  # with the feature `pipelining`
# The share of requests for many keys, in runs that apply entries in small steps.
WIDE_CHANCE = 0.15

Maker = Callable[["Client"], Any]


class Client(ClientState):
    """One logical thread of requests."""

    def __init__(self, sim: SimulationState, number: int, pause_s: float, random: Random) -> None:
        super().__init__()
        self.random = random
        self.number = number
        self.answered = 0
        self._sim = sim
        self._pause_s = pause_s
        self._writes = 0
        self._connection: Connection | None = None
        self._operation: h.Operation | None = None
        self._timeout: Handle | None = None
        self._stopped = False
        self._later(random.random() * pause_s * 2)

    def stop(self) -> None:
        """Stop sending requests."""
        self._stopped = True

    @property
    def waits(self) -> bool:
        """Whether a request is in flight."""
        return self._operation is not None

    def value(self) -> bytes:
        """Return a unique value."""
        self._writes += 1
        return b"%d-%d" % (self.number, self._writes)

    def key(self) -> bytes:
        """Return a random key."""
        return EVERY_KEY[int(self.random.random() * len(EVERY_KEY))]

    def usable_leases(self) -> list[int]:
        """Return the client's own leases, or the latest lease of each client if they are shared."""
        if self._sim.features.has("shared-leases"):
            return [lease for each in self._sim.client_states for lease in each.leases[-1:]]
        return self.leases

    def last_write(self, key: bytes) -> int:
        """Return the revision of the last put of `key` acknowledged to any client, or 0."""
        return self._sim.written.get(key, 0)

    # -- requests -----------------------------------------------------------------------------

    def _later(self, delay_s: float) -> None:
        sim = self._sim
        due_s = sim.schedule.now_s + delay_s
        beat_s = sim.beat_s
        if beat_s:
            due_s = (int(due_s / beat_s) + 1) * beat_s
        sim.clients_process.call_at_global(due_s, self._ask)

    def _ask(self) -> None:
        if self._stopped:
            return
        sim = self._sim
        connection = self._connection
        reconnect_chance = sim.environment.reconnect_chance
        if connection is None or connection.broken or self.random.random() < reconnect_chance:
            if connection is not None:
                connection.close()
            connection = self._connection = self._connect()
            if connection is None:
                self._later(RECONNECT_S)
                return
            connection.on_broken = self._lost
        users, login = sim.users, None
        if users is not None:
            connection.token = users.token_of(self.number)
            login = users.login_of(self.number)
        request = login or self._next_request()
        operation = self._operation = sim.history.begin(
            self.number,
            connection.number,
            connection.member,
            sim.schedule.now_s,
            request.record if isinstance(request, V2Put) else request,
        )
        timeout_s = TIMEOUT_S * (1 + 0.5 * self.random.random())
        self._timeout = sim.clients_process.call_later(timeout_s, self._lost)
        self._send(connection, operation, request)
        sim.environment.impair(self.number, connection)

    def _connect(self) -> Connection | None:
        sim = self._sim
        if not sim.features.has("pipelining"):
            return sim.connect(self.random)
        group = self.number % SHARED_CONNECTIONS
        connection = sim.shared_connections.get(group)
        if connection is None or connection.broken:
            connection = sim.shared_connections[group] = sim.connect(self.random)
        return connection

    def _send(self, connection: Connection, operation: h.Operation, request: Any) -> None:
        path, body = encoded(request)

        def answered(body: bytes) -> None:
            self._answered(operation, request, body)

        if path.startswith(V2_PREFIX):
            connection.put(path, body, answered)
        else:
            connection.call(path, body, answered, lambda _, text: self._failed(operation, text))

    def _next_request(self) -> Any:
        if self._sim.features.has("small-steps") and self.random.random() < WIDE_CHANCE:
            return _wide(self)
        make: Maker = self.random.choices(MAKERS, cum_weights=WEIGHTS)[0]
        return make(self)

    # -- responses ----------------------------------------------------------------------------

    def _answered(self, operation: h.Operation, request: Any, body: bytes) -> None:
        if operation is not self._operation:
            return
        response, revision = answer(request, body)
        if response is None:
            self._failed(operation, failure_text(body))
        else:
            self._conclude(operation, request, response, revision)

    def _conclude(self, operation: h.Operation, request: Any, response: Any, revision: int) -> None:
        sim = self._sim
        sim.history.end(operation, sim.schedule.now_s, response, revision)
        self._learn(request, response, revision)
        self._next()

    def _learn(self, request: Any, response: Any, revision: int) -> None:
        """Remember the parts of a response that later requests need."""
        self.known_revision = max(self.known_revision, revision)
        self.answered += 1
        if isinstance(request, V2Put | h.Put):
            self._sim.written[request.key] = revision
        elif isinstance(request, h.Grant):
            self.leases = [*self.leases[1 - LEASES_KEPT :], response.id]
        elif isinstance(response, LoggedIn) and self._sim.users is not None:
            self._sim.users.logged_in(request.user, response.token)

    def _failed(self, operation: h.Operation, text: str) -> None:
        if operation is not self._operation:
            return
        sim = self._sim
        sim.refused(text)
        if sim.users is not None and self._connection is not None:
            sim.users.refused(self.number, text, self._connection.token)
        refused = refusal(text)
        if refused is not None:
            # Rejections count as responses: with authentication they are frequent, and checked too.
            self.answered += sim.users is not None and refused.reason != h.NO_SPACE
            sim.history.end(operation, sim.schedule.now_s, refused)
        elif self._connection is not None:
            self._connection.close()
        self._next()

    def _lost(self) -> None:
        """Handle a timeout or a closed connection. The request's outcome remains unknown."""
        if self._connection is not None:
            self._connection.close()
        if self._operation is not None:
            self._next()

    def _next(self) -> None:
        self._operation = None
        if self._timeout is not None:
            self._timeout.cancel()
            self._timeout = None
        self._later(self._pause_s * 2 * self.random.random())


# -- the mix ---------------------------------------------------------------------------------------


def _put(client: Client) -> Any:
    wants_prev = client.random.random() < 0.2
    return h.Put(client.key(), client.value(), prev_kv=wants_prev)


def _get(client: Client) -> Any:
    return h.Range(client.key())


def _serializable(client: Client) -> Any:
    return h.Range(client.key(), serializable=True)


def _list(client: Client) -> Any:
    revision = 0
    if client.known_revision and client.random.random() < 0.3:
        revision = max(1, client.known_revision - int(client.random.random() * 50))
    return h.Range(*ALL_KEYS, revision=revision)


def _delete(client: Client) -> Any:
    return h.Delete(client.key(), prev_kv=client.random.random() < 0.3)


def _swap(client: Client) -> Any:
    """Return a compare-and-swap based on the client's last known revision."""
    random = client.random
    key = client.key()
    guess = h.Compare(key, "mod", "less", client.known_revision)
    if random.random() < 0.3:
        guess = h.Compare(key, "version", "equal", 0)
    then: tuple[Any, ...] = (h.Put(key, client.value()), h.Range(key))
    if random.random() < 0.3:
        other = client.key()
        if other != key:
            then = (h.Put(key, client.value()), h.Put(other, client.value()))
    return h.Txn((guess,), then, (h.Range(key),))


def _wide(client: Client) -> Any:
    """Return a write of many keys, or a read that could see a part of such a write."""
    random, dice = client.random, client.random.random()
    if dice < 0.6:
        return h.Range(*ALL_KEYS, serializable=True, count_only=dice < 0.15)
    if dice < 0.75:
        return h.Delete(random.choice(KEYS[:6]), ALL_KEYS[1], prev_kv=dice < 0.65)
    puts = [h.Put(key, client.value()) for key in random.sample(KEYS, 8)]
    return h.Txn((), (*puts[:4], h.Range(*ALL_KEYS), *puts[4:]))


def v2_put(client: Client) -> Any:
    """Return a v2 put, sometimes conditional. It writes to the same store as the v3 API."""
    random = client.random
    key = random.choice(V2_KEYS)
    guess = client.last_write(key) if random.random() < 0.4 else 0
    return V2Put(key, client.value(), guess)


def _grant(client: Client) -> Any:
    return h.Grant(0, client.random.choice(LEASE_TTL_S))


def with_lease(make: Callable[[Client, int], Any]) -> Maker:
    """Wrap a request factory that needs a lease. A client without a lease grants one instead."""

    def made(client: Client) -> Any:
        if not client.leases:
            return _grant(client)
        return make(client, client.random.choice(client.usable_leases()))

    return made


MIX: tuple[tuple[float, Maker], ...] = (
    (36, _put),
    (26, _get),
    (2, lambda client: h.Txn((), (_get(client), _get(client)))),
    (6, _serializable),
    (4, _list),
    (5, _delete),
    (12, _swap),
    (2, _grant),
    (4, with_lease(lambda client, lease: h.Put(client.key(), client.value(), lease))),
    (2, with_lease(lambda client, lease: h.KeepAlive(lease))),
    (1, with_lease(lambda client, lease: h.Revoke(lease))),
    (1, with_lease(lambda client, lease: h.TimeToLive(lease, keys=True))),
    (6, v2_put),
    (0.1, lambda client: h.Compact(max(1, client.known_revision - 20))),
)
MAKERS = [make for _, make in MIX]
WEIGHTS = list(accumulate(weight for weight, _ in MIX))
