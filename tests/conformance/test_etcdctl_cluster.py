"""Both etcdctl implementations print for a petcd cluster what etcd's prints for an etcd cluster."""

import contextlib
import time
from dataclasses import replace

import pytest

from testkit.servers import ServerFailed, real_etcd
from tests.support.comparison.cluster_runs import Manager, differences
from tests.support.comparison.etcdctl_runs import Seen

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(300)]


def look_around(manager: Manager) -> None:
    """Run the read-only commands on an idle cluster that `m1` leads."""
    manager.lead("m1")
    manager.do("put a 1")
    for where in ("{m1}", "{m2}", "{m3}", "{all}"):
        manager.do(f"get a --endpoints {where}")
    manager.do("put b 2 --endpoints {m2}")
    for style in ("simple", "json", "fields", "table"):
        manager.do(f"member list -w {style}")
        manager.do(f"endpoint health --cluster -w {style}")
        manager.do(f"endpoint status --cluster -w {style}")
        manager.do(f"endpoint status --endpoints {{all}} -w {style}")
    manager.do("endpoint hashkv --cluster")
    manager.do("endpoint hashkv --endpoints {all} -w json")
    manager.do("alarm list --endpoints {m3}")
    manager.do("defrag --cluster")


def hand_over(manager: Manager) -> None:
    """Transfer leadership from m1 to m2, and try invalid transferees."""
    manager.do("move-leader {m2-id} --endpoints {m3}")
    manager.do("move-leader {m2-id} --endpoints {all}")
    manager.do("endpoint status --cluster -w table")
    manager.do("move-leader {m2-id} --endpoints {m2}")
    manager.do("move-leader 1234 --endpoints {m2}")
    manager.do("move-leader xyz --endpoints {m2}")
    manager.do("move-leader --endpoints {m2}")
    manager.do("put c 3 --endpoints {m1}")


def update(manager: Manager, arguments: str) -> None:
    """Update a member through a follower, once the leader m2 has applied the previous change.

    A follower can apply a change first. Raft then drops the next change, and no server retries it.
    """
    manager.quietly("get a --endpoints {m2}")
    manager.do(f"member update {arguments}")


def change_members(manager: Manager) -> None:
    """Add a fourth member as a learner, then promote, update and remove it."""
    manager.do("member add")
    manager.do("member add m4")
    manager.do("member add m4 --peer-urls=http://127.0.0.1:1:2")
    manager.until("member add m4 --peer-urls={m1-peer}", "already exists")  # after 5 s of health
    manager.do("member add m4 --peer-urls={m1-peer}")
    added = "member add m4 --peer-urls={m4-peer} --learner"
    manager.do(added, save=("m4-id", r"Member\s+([0-9a-f]+) added"))
    manager.learn_ids()
    manager.do("member list")
    manager.do("member list -w table")
    time.sleep(1.1)  # within the same second, the member would get the same ID
    manager.do(added)
    manager.do("member add m5 --peer-urls=http://127.0.0.1:1 --learner")
    manager.do("member promote {m4-id}")
    manager.do("member promote {m1-id}")
    manager.start_fourth()
    manager.until("endpoint status --endpoints {m4}", "true")
    manager.do("endpoint status --endpoints {m4} -w json")
    manager.do("get a --endpoints {m4}")
    manager.do("get a --endpoints {m4} --consistency=s")
    manager.do("put a 2 --endpoints {m4}")
    manager.do("move-leader {m4-id} --endpoints {m2}")
    manager.until("member promote {m4-id}", "promoted")
    manager.do("member promote {m4-id}")
    manager.do("member list")
    manager.do("put a 3 --endpoints {m4}")
    manager.do("endpoint health --cluster")
    manager.until("member update {m4-id} --peer-urls={m4-peer}", "updated")
    update(manager, "{m4-id} --peer-urls={m4-peer},http://127.0.0.1:1")
    update(manager, "{m4-id} --peer-urls={m1-peer}")
    update(manager, "1234 --peer-urls=http://127.0.0.1:1")
    manager.do("member list -w json")
    update(manager, "{m4-id} --peer-urls={m4-peer}")
    manager.do("member remove {m4-id}")
    manager.do("member remove {m4-id}")
    manager.do("member remove 1234")
    manager.do("member list")
    manager.fourth.stop()


def lose_members(manager: Manager) -> None:
    """Changes that would break the quorum are rejected. Then query the remaining members."""
    manager.cluster.members[2].kill()
    manager.do("member add m5 --peer-urls=http://127.0.0.1:1")
    manager.do("member remove {m1-id}")
    manager.do("endpoint health --cluster")
    manager.do("put d 4 --endpoints {m2}")
    manager.cluster.members[0].kill()
    manager.do("get d --endpoints {m2} --command-timeout=1s")
    manager.do("get d --endpoints {m2} --consistency=s")
    manager.do("endpoint health --endpoints {m2} --command-timeout=1s")


CHAPTERS = (look_around, hand_over, change_members, lose_members)


def told(ctl: str, kind: str) -> list[Seen]:
    """The output of an etcdctl over the whole scenario."""
    with contextlib.closing(Manager(ctl, kind)) as manager:
        for chapter in CHAPTERS:
            chapter(manager)
    if ctl == "petcd":  # The reference is etcdctl 3.5.1, which does not mention a learner.
        return [replace(s, out=s.out.replace(" as learner to", " to")) for s in manager.seen]
    return manager.seen


@pytest.fixture(scope="module")
def reference() -> list[Seen]:
    try:
        real_etcd()
    except ServerFailed as error:
        pytest.skip(f"no real etcd to compare with: {error}")
    return told("etcd", "etcd")


@pytest.mark.parametrize("ctl", ["etcd", "petcd"], ids=["real-etcdctl", "our-etcdctl"])
def test_etcdctl_manages_a_petcd_cluster_like_an_etcd_cluster(
    reference: list[Seen], ctl: str
) -> None:
    different = differences(reference, told(ctl, "petcd"))
    assert not different, f"{len(different)} differ\n" + "\n".join(different)
