"""The weighted balancer reads weights as `petcd dns` does."""

from collections import Counter
from contextlib import ExitStack

import petcd


def test_a_weight_stored_as_a_numeric_string_counts_as_that_number() -> None:
    weights = {"10.0.0.1:80": "3", "10.0.0.2:80": 1, "10.0.0.3:80": "heavy"}
    with petcd.Server() as server, petcd.Client(server.endpoint) as client:
        registry = client.registry()
        with ExitStack() as registered:
            for address, weight in weights.items():
                metadata = {"weight": weight}
                registered.enter_context(registry.register("web", address, metadata=metadata))
            with registry.balancer("web", "weighted") as balancer:
                picked = Counter(balancer.pick().address for _ in range(8))
    assert picked == {"10.0.0.1:80": 6, "10.0.0.2:80": 2}
