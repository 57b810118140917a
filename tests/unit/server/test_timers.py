"""How the timers report a late event loop."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.server.config.settings import default_config
from petcd.server.observability.conditions import Conditions
from petcd.server.timers import Timers

HEARTBEAT_S = 0.1


class FakeLoop:
    """A clock set by hand; the heartbeat is called, nothing else."""

    def __init__(self):
        self.now_s = 50.0
        self.due = []

    def time(self):
        return self.now_s

    def call_at(self, time_s, callback):
        self.due.append((time_s, callback))
        return Mock()

    def beat(self, late_s):
        """The heartbeat's time comes, and the loop is late for it."""
        time_s, callback = min(self.due, key=lambda due: due[0])
        self.due.remove((time_s, callback))
        self.now_s = time_s + late_s
        callback()


@pytest.fixture
def loop():
    return FakeLoop()


@pytest.fixture
def timers(loop):
    environment = SimpleNamespace(loop=loop, wall_ns=lambda: 0, randrange=lambda n: 0)
    none = Mock()
    timers = Timers(
        config=default_config("unused", heartbeat_ms=int(HEARTBEAT_S * 1000)),
        environment=environment,
        runtime=none,
        tick=none,
        check_space=none,
        propose_as_leader=none,
        cluster_version=none,
        log=none,
        commit=none,
        hub=none,
        retention=Mock(interval_s=1.0),
    )
    timers.start()
    loop.due = loop.due[:1]
    return timers


def test_each_heartbeat_reports_its_delay(loop, timers):
    told = []
    timers.delays_s = SimpleNamespace(observe=told.append)
    for late_s in (0.0, 0.25, 0.01):
        loop.beat(late_s)
    assert told == pytest.approx([0.0, 0.25, 0.01])
    assert timers.latest_s == pytest.approx(0.25)


def test_missed_heartbeats_are_skipped(loop, timers):
    loop.beat(5.0)
    assert len(loop.due) == 1 and loop.due[0][0] >= loop.now_s


@pytest.mark.parametrize(
    ("delays_s", "is_reported"),
    [
        ([0.7] * 15, True),
        ([0.05] * 200, False),
        ([60] + [0] * 99, False),
        (([2] + [0] * 150) * 3, True),
        (([2] + [0] * 150) * 3 + [0] * 200, False),  # The pauses have ended.
        (([2] + [0] * 400) * 3 + [2], False),
        (([0.9] + [0] * 150) * 3, False),
    ],
)
def test_only_repeated_stalls_or_pauses_become_a_condition(loop, timers, delays_s, is_reported):
    conditions = Conditions(loop.time)
    timers._log.warn = lambda message, **fields: conditions.observe(message, fields)
    for late_s in delays_s:
        loop.beat(late_s)
    assert [each.code for each in conditions.active()] == ["slow_process"] * is_reported
