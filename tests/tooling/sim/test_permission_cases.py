"""The `permissions` suite has a request for every RPC of etcd that needs a permission."""

from petcd.wire.rpcs import BY_KEY, OPEN, RPCS
from sim.permissions import cases
from sim.permissions.server import encoded


def test_every_rpc_that_needs_a_permission_has_a_case():
    every = (
        *cases.range_cases(b"k", b""),
        *cases.lease_cases((b"k",)),
        *cases.queue_cases(b"k"),
        *cases.keyless_cases(),
    )
    assert {encoded(case.request)[0] for case in every} == {
        path
        for path, rpc in RPCS.items()
        if rpc.access is BY_KEY or not (rpc.access is OPEN or path.startswith(b"/petcd."))
    }
