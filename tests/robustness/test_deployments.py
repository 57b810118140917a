"""Runs the commands and probes of the Compose file and of the Kubernetes manifests on loopback.

No container engine is involved. `deployment_files` lists what stands in for it.
"""

import contextlib

import pytest
from deployment_files import Container, Engine, compose, kubernetes

import petcd
from testkit.polling import wait_until

# A member logs this line after a round in which no --join URL has responded.
WAITING = "waiting to join"


def client_of(engine: Engine, member: Container) -> petcd.Client:
    url = engine.translate(member, member.environment["ETCD_ADVERTISE_CLIENT_URLS"])
    return petcd.Client(url, timeout=30)


def wait_until_ready(engine: Engine, *members: Container) -> None:
    for member in members:
        wait_until(
            lambda member=member: "ready to serve" in engine.log(member),
            lambda member=member: engine.log(member),
        )
    for member in members:
        for probe in member.probes:
            wait_until(lambda m=member, p=probe: engine.passes(m, p), lambda p=probe: p)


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
@pytest.mark.parametrize("read", [compose, kubernetes])
def test_the_cluster_forms_and_survives_wiped_members_and_a_full_restart(read, tmp_path):
    deployment = read()
    first, second, third = members = deployment.members
    with contextlib.closing(Engine(deployment, tmp_path)) as engine:
        # An operator starts a member before the bootstrap.
        engine.start(first)
        wait_until(lambda: WAITING in engine.log(first), lambda: engine.log(first))
        engine.kill(first)

        assert engine.start(deployment.bootstrap).wait() == 0, engine.log(deployment.bootstrap)
        for member in members:
            engine.start(member)
        wait_until_ready(engine, *members)
        with client_of(engine, first) as client:
            client["greeting"] = "hello"
        formed = voters(engine, third)

        # The first member loses its volume, and starts while the others are unreachable.
        engine.kill(*members)
        engine.wipe(first)
        engine.start(first)
        wait_until(lambda: WAITING in engine.log(first), lambda: engine.log(first))
        assert not engine.passes(first, "readinessProbe")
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

        # An operator repeats the bootstrap by mistake.
        engine.kill(first)
        engine.wipe(first)
        assert engine.start(deployment.bootstrap).wait() == 1
        assert not list((tmp_path / first.volume).rglob("*.wal"))

        if "livenessProbe" in third.probes:  # A lost quorum must not restart the survivor.
            engine.kill(second)
            wait_until(lambda: not engine.passes(third, "readinessProbe"), lambda: "still ready")
            assert engine.passes(third, "livenessProbe")
