"""A client that keeps changing one user's password, and then tries the user's old credentials.

Once a change is acknowledged, no member may accept an earlier password, or an earlier token for a
linearizable read. Each request goes to a random member, which may lag or have installed a snapshot.
"""

from collections import deque
from random import Random
from typing import Any

from sim.calls import Connection
from sim.check import history as h
from sim.check.invariants import InvariantViolation
from sim.check.user_model import ROOT
from sim.check.user_record import UsersRecord
from sim.check.user_records import LoggedIn, LogIn, UserChange
from sim.state import SimulationState
from sim.user_requests import POINTLESS
from sim.workload import KEYS, Client

# The user has the root role, so the permission checker treats all requests as root's.
USER = "dan"
PAUSE_S = 0.1
LOGINS, PROBES = 2, 3  # after each change


class OldCredentialsClient(Client):
    """Raises InvariantViolation from a response."""

    def __init__(
        self, sim: SimulationState, number: int, random: Random, record: UsersRecord
    ) -> None:
        super().__init__(sim, number, PAUSE_S, random)
        self._record = record
        self._password = "0"
        self._steps: deque[Any] = deque(
            (UserChange("add user", USER, password="0"), UserChange("grant role", USER, ROOT))
        )
        self._tokens: list[str] = []  # of the current password
        self._old_tokens: list[str] = []
        self._old_passwords: list[str] = []

    def _next_request(self) -> Any:
        if not self._steps:
            self._steps += [LogIn(USER, self._password)] * LOGINS
            self._steps.append(UserChange("password", USER, password=self.value().decode()))
        step = self._steps[0]
        return step if type(step) is UserChange else self._steps.popleft()  # a change is retried

    def _send(self, connection: Connection, operation: h.Operation, request: Any) -> None:
        if type(request) is h.Range:
            connection.token = self.random.choice(self._old_tokens[-2 * LOGINS :]).encode()
        super()._send(connection, operation, request)

    def _next(self) -> None:
        if self._connection is not None:
            self._connection.close()
        super()._next()

    def _failed(self, operation: h.Operation, text: str) -> None:
        if operation is self._operation and text in POINTLESS:  # an earlier attempt was applied
            self._steps.popleft()
        super()._failed(operation, text)

    def _conclude(self, operation: h.Operation, request: Any, response: Any, revision: int) -> None:
        if type(request) is h.Range:
            states = self._record.known_to(operation.member, operation.call_s, float("inf"))
            if all(users.is_on for users in states):
                raise InvariantViolation("a token outlives its password", str(operation))
        elif type(request) is LogIn and request.user == USER:
            if request.password != self._password:
                raise InvariantViolation("an old password is accepted", str(operation))
            assert type(response) is LoggedIn, response
            self._tokens.append(response.token)
        elif type(request) is UserChange:
            self._steps.popleft()
            if request.what == "password":
                self._retire_credentials(request.password)
        super()._conclude(operation, request, response, revision)

    def _retire_credentials(self, new_password: str) -> None:
        """Plan the probes. An attempt without a response could still restore its password."""
        old, self._password = self._password, new_password
        if not any(
            type(each.request) is UserChange and each.request.password == old and not each.return_s
            for each in self._sim.history.operations
        ):
            self._old_passwords.append(old)
        self._old_tokens += self._tokens
        self._tokens = []
        probes: list[Any] = [LogIn(USER, password) for password in self._old_passwords[-2:]]
        probes += [h.Range(KEYS[0])] * 2 if self._old_tokens else []
        self._steps += self.random.sample(probes, min(len(probes), PROBES))
