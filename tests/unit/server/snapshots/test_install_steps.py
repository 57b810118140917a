"""The step that installs a received snapshot does no work per lease or per key."""

from petcd.core.lease import Lessor, lessor
from petcd.core.member.apply import LEASE_GRANT, PUT
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import PutRequest
from petcd.wire.lease import LeaseGrantRequest
from tests.support.members.lagging import put_many


def write(cluster, field_number, request):
    runtime, outcome = cluster[cluster.leader()].engine.runtime, []
    request_id = runtime.next_request_id()
    data = internal_request(request_id, field_number, request.encode())
    runtime.propose(request_id, data, list.append, outcome)
    cluster.run_until(lambda: outcome)


def grant_with_key(cluster, lease_id):
    write(cluster, LEASE_GRANT, LeaseGrantRequest(ID=lease_id, TTL=600))
    write(cluster, PUT, PutRequest(key=b"leased/%d" % lease_id, lease=lease_id))


def test_leases_are_loaded_before_the_installation_and_old_state_is_freed_after(
    in_memory_cluster, monkeypatch
):
    cluster = in_memory_cluster("a", "b", "c", snapshot_count=20, snapshot_catchup_entries=5)
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    grant_with_key(cluster, 1)
    cluster.run(1.0)
    node = cluster[cluster.followers()[0]]
    cluster.net.cut(node.name)
    for lease_id in range(2, 6):
        grant_with_key(cluster, lease_id)
    put_many(cluster, 60)
    work, installs = [], []
    attach, decode, receiver = Lessor.attach, lessor._decode, node.engine.snapshots.receiver
    monkeypatch.setattr(Lessor, "attach", lambda *of: work.append(of) or attach(*of))
    monkeypatch.setattr(lessor, "_decode", lambda *of: work.append(of) or decode(*of))
    install, old_leases = receiver.install, node.member.lessor._leases

    def counted_install(snapshot):
        before = len(work)
        install(snapshot)
        installs.append((before, len(work) - before))

    receiver.install = counted_install
    cluster.net.heal()
    cluster.run_until(lambda: installs)
    cluster.run(1.0)
    assert installs == [(10, 0)] and not old_leases
    write(cluster, PUT, PutRequest(key=b"later", lease=5))
    cluster.run(1.0)
    assert node.member.lessor.keys(1) == [b"leased/1"]
    assert node.member.lessor.keys(5) == [b"later", b"leased/5"]
