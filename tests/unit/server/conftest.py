"""A fixture for clusters on an in-memory network with a simulated clock."""

from collections.abc import Callable, Iterator

import pytest

from tests.support.members.in_memory_cluster import Cluster


@pytest.fixture
def in_memory_cluster(tmp_path) -> Iterator[Callable[..., Cluster]]:
    """A cluster of members in this process, given their names."""
    made: list[Cluster] = []

    def make(*names: str, **settings: object) -> Cluster:
        made.append(Cluster(names, str(tmp_path), **settings))
        return made[-1]

    yield make
    for cluster in made:
        cluster.log.close()
