"""Runs the commands and health checks of the Compose file on loopback.

No container engine is involved. `deployment_files` lists what stands in for it.
"""

import contextlib

import pytest

import petcd
from testkit.polling import wait_until
from tests.support.tools.deployment_files import PASSWORD, Container, Engine, compose

# A member logs this line after a round in which no --join URL has responded.
WAITING = "waiting to join"


def client_of(engine: Engine, member: Container, *, anonymous: bool = False) -> petcd.Client:
    url = engine.translate(member, member.environment["ETCD_ADVERTISE_CLIENT_URLS"])
    credentials = {} if anonymous else {"user": "root", "password": PASSWORD}
    return petcd.Client(url, timeout=30, **credentials)


def wait_until_ready(engine: Engine, *members: Container) -> None:
    for member in members:
        wait_until(
            lambda member=member: "ready to serve" in engine.log(member),
            lambda member=member: engine.log(member),
        )
    for member in members:
        wait_until(lambda member=member: engine.is_healthy(member), member.host)


def voters(engine: Engine, member: Container) -> dict[str, int]:
    """Return the member IDs by name, after checking that `member` has the cluster's data."""
    with client_of(engine, member) as client:
        assert client["greeting"] == "hello"
        listed = client.members.list()
    assert len(listed) == 3 and not any(each.is_learner for each in listed)
    return {each.name: each.id for each in listed}


def changed(before: dict[str, int], after: dict[str, int]) -> list[str]:
    return [name for name in before if before[name] != after[name]]


@pytest.mark.timeout(400)
def test_the_cluster_forms_and_survives_wiped_members_and_a_full_restart(tmp_path):
    first, second, third = members = compose()
    with contextlib.closing(Engine(members, tmp_path)) as engine:
        engine.start(first)
        wait_until(lambda: WAITING in engine.log(first), lambda: engine.log(first))
        engine.start(second)
        engine.start(third)
        wait_until_ready(engine, *members)
        with (
            client_of(engine, first, anonymous=True) as client,
            pytest.raises(petcd.errors.ClientError, match="user name is empty"),
        ):
            client.get("greeting")
        with client_of(engine, first) as client:
            client["greeting"] = "hello"
        formed = voters(engine, third)

        # The first member loses its volume, and starts while the others are unreachable.
        engine.kill(*members)
        engine.wipe(first)
        engine.start(first)
        wait_until(lambda: WAITING in engine.log(first), lambda: engine.log(first))
        assert not engine.is_healthy(first)
        assert not list((tmp_path / first.volume).rglob("*.wal"))
        engine.start(second)
        engine.start(third)
        wait_until_ready(engine, *members)
        healed = voters(engine, first)
        assert changed(formed, healed) == ["petcd-0"]

        # Another member loses its volume while the cluster runs.
        engine.kill(third)
        engine.wipe(third)
        engine.start(third)
        wait_until_ready(engine, third)
        final = voters(engine, third)
        assert changed(healed, final) == ["petcd-2"]

        engine.kill(*members)
        for member in members:
            engine.start(member)
        wait_until_ready(engine, *members)
        assert voters(engine, second) == final

        engine.kill(first, second)
        assert not engine.is_healthy(third)
