"""Whether API 2 may write, by what is known of the members."""

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.kinds import (
    LEVEL,
    OPEN,
    REFUSED,
    WAITING,
    kind_of_petcd,
    level_of,
    v2_writes,
)

NOW, EARLIER, ETCD, UNHEARD = kind_of_petcd("0.1.0"), "0.1.0", "", None


def members(kinds, learners=()):
    """The first is member 1; who has said something has published its URLs."""
    return [
        MemberInfo(
            number,
            (f"http://{number}:2380",),
            f"m{number}",
            () if kind is UNHEARD else ("http://c:2379",),
            number in learners,
        )
        for number, kind in enumerate(kinds, 1)
    ]


@pytest.mark.parametrize(
    ("kinds", "learners", "wanted"),
    [
        ([NOW], (), OPEN),
        ([EARLIER, NOW], (), OPEN),
        ([NOW, ETCD], (), REFUSED),
        ([UNHEARD], (), WAITING),
        ([NOW, UNHEARD], (), WAITING),
        ([NOW, UNHEARD], (2,), OPEN),
        ([NOW, NOW, UNHEARD], (), OPEN),
        ([NOW, NOW, UNHEARD, UNHEARD], (), WAITING),
        ([NOW, EARLIER, UNHEARD], (), OPEN),
        ([NOW, ETCD, UNHEARD], (), REFUSED),
    ],
)
def test_api_2_writes_where_all_who_decide_understand_it(kinds, learners, wanted):
    said = {number: kind for number, kind in enumerate(kinds, 1) if kind is not UNHEARD}
    assert v2_writes(members(kinds, learners), said) == wanted


def test_a_list_that_came_from_etcd_says_nothing_of_started_members():
    assert v2_writes(members([NOW, NOW]), {1: NOW}) == REFUSED


def test_earlier_versions_and_etcd_have_level_0():
    assert [level_of(kind) for kind in (NOW, EARLIER, ETCD, "0.1.0+x")] == [LEVEL, 0, 0, 0]
    assert level_of("0.1.0+" + "9" * 5000) == 0  # too long for int()
