"""The seeds and the verdict of `./dev bench neighbours`."""

import pytest

from bench.neighbours.combinations import NEIGHBOURS, draw_combination
from bench.neighbours.command import Ratio, has_failed, seed_list, worst_ratio
from bench.neighbours.trial import Result
from testkit.conditions import ClientLink

pytestmark = pytest.mark.slow


def test_a_hundred_seeds_combine_every_neighbour_with_every_client_link() -> None:
    drawn = map(draw_combination, range(1, 101))
    pairs = {(name, each.conditions.client_link) for each in drawn for name in each.neighbours}
    assert len(pairs) == len(NEIGHBOURS) * len(ClientLink)


def test_only_the_same_error_of_the_same_operation_on_etcd_excuses_an_error() -> None:
    petcd = Result({}, {"put: timeout": 3}, {"uploaders: rejected": 1})
    assert not has_failed(petcd=petcd, etcd=Result({}, {"put: timeout": 1}, {}))
    assert has_failed(petcd=petcd, etcd=Result({}, {"get: timeout": 1, "put: other": 1}, {}))


def test_the_worst_ratio_ignores_operations_that_never_succeed_on_etcd() -> None:
    petcd = Result({"put": 5, "get": 20, "lock": 0}, {}, {})
    etcd = Result({"put": 10, "get": 10, "lock": 0}, {}, {})
    assert worst_ratio(7, petcd=petcd, etcd=etcd) == Ratio(0.5, 7, "put")


def test_seed_ranges_include_both_ends_and_are_never_empty() -> None:
    assert seed_list("1-3,7") == [1, 2, 3, 7]
    with pytest.raises(ValueError, match="empty"):
        seed_list("3-1")
