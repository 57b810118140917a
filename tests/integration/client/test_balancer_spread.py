"""Every balancer policy spreads the load, however often each client picks."""

import json
import random
from collections import Counter
from types import SimpleNamespace

import pytest

import petcd
from testkit.polling import wait_until

POLICIES = ["round robin", "least used", "weighted"]


class Instances(list):
    """A fake cache, so that a test can afford thousands of balancers."""

    changes = 0

    def add(self, *weights: float) -> None:
        for weight in weights:
            self.changes += 1
            self.append(SimpleNamespace(key=str(self.changes), metadata={"weight": weight}))

    def pairs(self) -> list:
        return list(self)

    def assert_even(self, policy: str, picks: list) -> None:
        """Allows six standard deviations."""
        weights = [each.metadata["weight"] if policy == "weighted" else 1 for each in self]
        counts = Counter(each.key for each in picks)
        for each, weight in zip(self, weights, strict=True):
            share = weight / sum(weights)
            expected = share * len(picks)
            assert abs(counts[each.key] - expected) <= 6 * (expected * (1 - share)) ** 0.5, counts


def register(client: petcd.Client, address: str, weight: object = 1) -> None:
    value = {"Addr": address, "Metadata": {"weight": weight}}
    client[f"services/web/{address}"] = json.dumps(value)


@pytest.mark.parametrize("policy", POLICIES)
@pytest.mark.parametrize("weights", [(3, 1), (1, 1, 1, 1, 1), (9, 2, 1, 0)])
def test_many_clients_that_pick_once_spread_their_load(policy: str, weights: tuple) -> None:
    instances = Instances()
    instances.add(*weights)
    balancers = [petcd.Balancer("web", policy, instances, list) for _ in range(3000)]
    for added in ((), (), (2,)):  # The clients must not all turn to a new instance either.
        instances.add(*added)
        instances.assert_even(policy, [each.pick() for each in balancers])


@pytest.mark.parametrize("policy", POLICIES)
@pytest.mark.parametrize("size", [1, 7, 2000])
def test_one_client_picks_every_instance_equally_often(policy: str, size: int) -> None:
    instances = Instances()
    instances.add(*[1] * size)
    balancer, counts = petcd.Balancer("web", policy, instances, list), Counter()
    for _ in range(3 * size):
        with balancer.using() as service:
            counts[service.key] += 1
    assert list(counts.values()) == [3] * size


@pytest.mark.parametrize("policy", POLICIES)
def test_an_instance_that_keeps_moving_gets_only_its_share(policy: str) -> None:
    instances = Instances()
    instances.add(1, 2, 3, 2)
    balancer, picks = petcd.Balancer("web", policy, instances, list), []
    for number in range(2000):
        instances[-1].key = f"moved-{number}"
        instances.changes += 1
        picks.append(balancer.pick())
    instances.assert_even(policy, picks)


@pytest.mark.parametrize("policy", POLICIES)
def test_applications_with_the_same_seed_pick_different_instances(petcd_client, policy) -> None:
    for address in "abc":
        register(petcd_client, address)
    picked, state = set(), random.getstate()
    for _ in range(60):
        random.setstate(state)
        with petcd_client.registry().balancer("web", policy) as balancer:
            picked.add(balancer.pick().address)
    assert picked == set("abc")


def test_a_balancer_reports_invalid_weights_and_an_empty_service(petcd_client, caplog) -> None:
    petcd_client["services/web/admin/a:1"] = '{"Addr": "a:1"}'  # another service
    with petcd_client.registry().balancer("web", "weighted") as balancer:
        assert isinstance(balancer.error, petcd.errors.NotFound)
        register(petcd_client, "b", "heavy")
        register(petcd_client, "c")
        wait_until(lambda: len(balancer.services) == 2, "the instances are missing", timeout_s=30)
        assert (balancer.state, balancer.error) == ("running", None)
        assert balancer.skipped == ["services/web/b"]
        assert caplog.text.count("'services/web/b' counts as weight 0") == 1
        with balancer.using():
            pass
        balancer.using()
        assert caplog.text.count("using() was never used") == 1
