"""Watchers for the v2 API: repeated long polls, and streams."""

import json
from random import Random

from sim.calls import Connection, HttpClient
from sim.check.v2_records import CLEARED, V2Watch
from sim.state import SimulationState
from sim.v2_requests import event, sent
from sim.workload import RECONNECT_S, V2_KEYS

EVERYTHING = b"/"
# A watch that has been open for this long must have received all events.
CATCH_UP_S = 2.0
# The range of times after which a watcher voluntarily switches members.
STAYS_S = (5.0, 40.0)


class V2WatchClient:
    """Watches one key or all keys across reconnections. Each request is recorded as one watch."""

    def __init__(self, sim: SimulationState, number: int) -> None:
        self._sim = sim
        self._random = Random(f"v2 watching {number} {sim.options.seed}")
        self._key = self._random.choice((EVERYTHING, *V2_KEYS))
        self._stream = self._random.random() < 0.5
        self._next_index = 0
        self._connection: Connection | None = None
        self._place = -1
        self._began_s = 0.0
        self._connect()

    @property
    def resting_id(self) -> int:
        """The ID of the current watch if it has been open for CATCH_UP_S, otherwise 0."""
        rested = self._sim.schedule.now_s - self._began_s > CATCH_UP_S
        if self._connection is None or self._connection.broken or not rested:
            return 0
        return self._sim.history.v2_watches[self._place].id

    def _connect(self) -> None:
        sim = self._sim
        connection = self._connection = sim.connect(self._random)
        if connection is None:
            sim.clients_process.call_later(RECONNECT_S, self._connect)
            return
        connection.on_broken = lambda: self._lost(connection)
        stays_s = self._random.uniform(*STAYS_S)
        sim.clients_process.call_later(stays_s, self._lost, connection)
        self._ask(connection)

    def _ask(self, connection: Connection) -> None:
        sim = self._sim
        watches = sim.history.v2_watches
        if self._random.random() < 0.05:
            self._next_index = self._random.choice((0, max(1, self._next_index - 20)))
        self._place, self._began_s = len(watches), sim.schedule.now_s
        watch = V2Watch(len(watches) + 1, self._key, self._next_index, self._stream)
        watches.append(watch)
        place = self._place
        client = HttpClient(
            lambda body: self._refused(connection, place, body),
            lambda index: self._began(place, index),
            lambda body: self._heard(place, body),
            lambda: self._ended(connection, place),
        )
        connection.http_stream(sent(watch).target, client)

    def _began(self, place: int, index: int) -> None:
        watches = self._sim.history.v2_watches
        watches[place] = watches[place]._replace(began_at=index)
        if not self._next_index:
            self._next_index = index + 1

    def _heard(self, place: int, body: bytes) -> None:
        history = self._sim.history
        said, watch = json.loads(body), history.v2_watches[place]
        if "errorCode" in said:  # A stream has ended within a revision.
            return
        if said["node"].get("dir"):  # The workload writes only files.
            history.v2_watches[place] = watch._replace(is_split=True)
            self._next_index = said["node"]["modifiedIndex"] + 1
            return
        happened, expirations = event(said, self._sim.origin.epoch_s)
        history.v2_watches[place] = watch._replace(events=(*watch.events, happened))
        history.expirations += expirations
        self._next_index = happened.node.modified + 1

    def _refused(self, connection: Connection, place: int, body: bytes) -> None:
        if json.loads(body.split(b" ", 2)[2]).get("errorCode") == CLEARED:
            watches = self._sim.history.v2_watches
            is_split = b"several events" in body
            watches[place] = watches[place]._replace(is_cleared=not is_split, is_split=is_split)
            self._next_index = 0
        self._lost(connection)

    def _ended(self, connection: Connection, place: int) -> None:
        """Poll again after an event. Otherwise reconnect: the member stopped or closed a stream."""
        if not self._stream and self._sim.history.v2_watches[place].events:
            self._ask(connection)
        else:
            self._lost(connection)

    def _lost(self, connection: Connection) -> None:
        if connection is self._connection:
            connection.close()
            self._connection = None
            self._sim.clients_process.call_later(RECONNECT_S, self._connect)
