"""Passwords of a member's users, on a loop without a clock and with a worker that counts."""

import base64
from concurrent.futures import Future

import pytest

from petcd.core.auth import AuthStore
from petcd.core.auth.errors import LoginFailed
from petcd.server.config.bcrypt_hashes import hash_at
from petcd.server.login.password_checks import PasswordChecks, client_host
from petcd.storage.memory import MemoryBackend
from petcd.wire.auth import (
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    UserAddOptions,
)

HASHES = {password: hash_at(password, 4) for password in ("right", "new", "pw", "")}


class Loop:
    def __init__(self):
        self.now_s = 0.0
        self._due = []

    def time(self):
        return self.now_s

    def call_soon(self, callback, *args):
        self.call_later(0.0, callback, *args)

    call_soon_threadsafe = call_soon

    def call_later(self, delay_s, callback, *args):
        self._due.append((self.now_s + delay_s, len(self._due), callback, args))

    def run(self, for_s=0.0):
        until_s = self.now_s + for_s
        while due := [one for one in self._due if one[0] <= until_s]:
            first = min(due, key=lambda one: one[:2])
            self._due.remove(first)
            self.now_s = max(self.now_s, first[0])
            first[2](*first[3])
        self.now_s = until_s


class Worker:
    def __init__(self):
        self.checked = []

    def submit(self, work, password, stored):
        self.checked.append((password, stored))
        future = Future()
        future.set_result(work(password, stored))
        return future


class Login:
    has_ended = False

    def __init__(self, name, password, address="10.0.0.1:1000"):
        self.name, self.password, self.address = name, password, address
        self.outcome = None

    def checked(self, refusal, revision):
        self.outcome = refusal or revision


class Rig:
    def __init__(self):
        self.users = AuthStore(MemoryBackend(), str.encode)
        self.loop, self.worker = Loop(), Worker()
        self.checks = PasswordChecks(
            users=self.users, loop=self.loop, workers=[self.worker], cost=4
        )
        self.add("root", "pw")
        self.users.grant_role("root", "root")
        self.add("ann", "right")
        self.users.enable()

    def add(self, name, password):
        hashed = base64.b64encode(HASHES[password]).decode()
        self.users.add_user(AuthUserAddRequest(name=name, hashedPassword=hashed))

    def log_in(self, *who):
        """The outcome, and how many passwords it took to be compared."""
        before = len(self.worker.checked)
        login = Login(*who)
        self.checks.check(login)
        self.loop.run()
        return login.outcome, len(self.worker.checked) - before


@pytest.fixture
def rig():
    return Rig()


def test_a_password_that_was_right_needs_no_second_comparison(rig):
    assert rig.log_in("ann", "right") == (rig.users.revision, 1)
    assert rig.log_in("ann", "right") == (rig.users.revision, 0)


def test_a_new_password_takes_effect_immediately(rig):
    rig.log_in("ann", "right")
    hashed = base64.b64encode(HASHES["new"]).decode()
    rig.users.change_password(AuthUserChangePasswordRequest(name="ann", hashedPassword=hashed))
    outcome, compared = rig.log_in("ann", "right")
    assert isinstance(outcome, LoginFailed) and compared == 1
    rig.loop.run(1.0)
    assert rig.log_in("ann", "new") == (rig.users.revision, 1)


def test_every_failed_login_has_the_same_error_and_costs_one_comparison(rig):
    rig.users.add_user(AuthUserAddRequest(name="cert", options=UserAddOptions(no_password=True)))
    wrong = [("ann", "wrong"), ("nobody", "pw"), ("cert", ""), ("", ""), ("root", "")]
    for name, password in wrong:
        outcome, compared = rig.log_in(name, password)
        assert type(outcome) is LoginFailed and compared == 1
    assert {stored[:7] for _, stored in rig.worker.checked} == {b"$2b$04$"}


def test_the_right_guess_among_many_is_not_found_faster_than_wrong_ones(rig):
    rig.log_in("ann", "right")
    guesses = [Login("ann", f"guess{n}") for n in range(5)]
    right = Login("ann", "right")
    for login in (*guesses, right):
        rig.checks.check(login)
    rig.loop.run(1.4)
    assert [type(login.outcome) for login in guesses] == 4 * [LoginFailed] + [type(None)]
    assert right.outcome is None
    rig.loop.run(2.0)
    assert right.outcome == rig.users.revision


def test_password_guessing_does_not_delay_other_clients(rig):
    rig.log_in("ann", "right")
    for number in range(100):
        rig.checks.check(Login("ann", f"guess{number}"))
        rig.checks.check(Login(f"user{number}", "guess"))
    assert rig.log_in("ann", "right", "10.0.0.2:1")[0] == rig.users.revision
    assert rig.log_in("root", "pw", "10.0.0.2:1")[0] == rig.users.revision
    rig.loop.run(60.0)
    assert len(rig.worker.checked) < 45


def test_logins_whose_clients_have_left_cost_nothing(rig):
    logins = [Login("ann", "wrong") for _ in range(3)]
    for login in logins:
        rig.checks.check(login)
    logins[1].has_ended = True
    rig.loop.run(10.0)
    assert len(rig.worker.checked) == 2


def test_concurrent_logins_with_one_password_share_one_comparison(rig):
    crowd = [Login("ann", "right") for _ in range(100)]
    for login in crowd:
        rig.checks.check(login)
    rig.loop.run()
    assert {login.outcome for login in crowd} == {rig.users.revision}
    assert len(rig.worker.checked) == 1


@pytest.mark.parametrize(
    ("address", "place"),
    [
        ("10.0.0.1:1000", "10.0.0.1"),
        ("[2001:db8:1:2:3:4:5:6]:1000", "2001:db8:1:2::"),
        ("[fe80::1%eth0]:1", "fe80::"),
        ("", ""),
    ],
)
def test_an_ipv6_network_counts_as_one_address(address, place):
    assert client_host(address) == place
