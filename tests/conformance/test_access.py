"""Random auth changes and requests of several users get the same responses on petcd and etcd.

    PETCD_DIFF_SEED=7 PETCD_DIFF_OPERATIONS=20000 ./dev test tests/conformance/test_access.py

`HOLES` lists the requests that etcd 3.5.1 allows without the required permission.
"""

import contextlib
import os
import random
from collections.abc import Callable, Iterator

import pytest

from petcd.wire import auth as a
from petcd.wire import cluster, maintenance
from petcd.wire import kv as k
from petcd.wire import lease as le
from petcd.wire.codec import Message
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest
from petcd.wire.maintenance import AlarmAction
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from tests.support.comparison.pair_with_users import (
    DENIED,
    NO_USER,
    OLD_REVISION,
    PairWithUsers,
    turn_on,
)
from tests.support.comparison.peers import Peer
from tests.support.comparison.random_access import (
    NOBODY,
    PASSWORD,
    ROOT,
    WATCH,
    AccessHistory,
    auth_step,
)
from tests.support.comparison.random_histories import Step
from tests.support.comparison.server_pair import follow

OPERATIONS = int(os.environ.get("PETCD_DIFF_OPERATIONS", "2000"))
SEED = os.environ.get("PETCD_DIFF_SEED", "2379")
if SEED == "random":
    SEED = str(random.randrange(1 << 31))
ROUNDS = 20

pytestmark = pytest.mark.real_etcd


@pytest.fixture(scope="module")
def start_pair() -> Iterator[Callable[..., PairWithUsers]]:
    with contextlib.ExitStack() as stack:
        yield lambda *secret: stack.enter_context(contextlib.closing(PairWithUsers(*secret)))


def compare(pair: PairWithUsers, operations: int) -> None:
    """Change users while auth is disabled, then enable it and compare `operations` requests."""
    print(f"PETCD_DIFF_SEED={SEED}")
    history = AccessHistory(random.Random(int(SEED)), users_are_on=False)
    again = f"PETCD_DIFF_SEED={SEED} repeats it"
    follow(pair, history, 100, again)
    turn_on(pair)
    history.users_are_on = True
    follow(pair, history, operations, again)
    print(f"{pair.refused} of {operations} were refused, {pair.watches.ended} watches ended")
    assert operations // 20 < pair.refused < operations * 9 // 10


@pytest.mark.timeout(1800)
def test_random_requests_of_random_users_get_the_same_responses_as_on_etcd(start_pair) -> None:
    compare(start_pair(), OPERATIONS)


@pytest.mark.timeout(1800)
def test_random_requests_with_jwts_get_the_same_responses_as_on_etcd(start_pair, tmp_path) -> None:
    (tmp_path / "secret").write_text("a secret of the members")
    pair = start_pair(str(tmp_path / "secret"))
    compare(pair, OPERATIONS // 5)
    assert pair.renewed > OPERATIONS // 100


def step(method: str, request: Message, who: str = "ann") -> Step:
    """A request of KV, Lease, Cluster or Maintenance."""
    room = {"KV": k, "Lease": le, "Cluster": cluster, "Maintenance": maintenance}
    answer = getattr(
        room[method.partition("/")[0]], f"{type(request).__name__.removesuffix('Request')}Response"
    )
    return Step(f"/etcdserverpb.{method}", request, answer, who)


def txn(**operation: Message) -> Step:
    return step("KV/Txn", TxnRequest(success=[RequestOp(**operation)]))


def nested(**operation: Message) -> Step:
    return txn(request_txn=TxnRequest(success=[RequestOp(**operation)]))


BEHIND_B = WatchCreateRequest(key=b"b", range_end=b"\0")
HOLES = {
    "reads in a nested transaction": nested(request_range=RangeRequest(key=b"z")),
    "writes in a nested transaction": nested(request_put=PutRequest(key=b"y")),
    "deletes in a nested transaction": nested(request_delete_range=DeleteRangeRequest(key=b"y")),
    "reads what a transaction overwrites": txn(request_put=PutRequest(key=b"a", prev_kv=True)),
    "joins the lease of others in a transaction": txn(request_put=PutRequest(key=b"a", lease=11)),
    "reads the keys of a lease": step(
        "Lease/LeaseTimeToLive", le.LeaseTimeToLiveRequest(ID=11, keys=True)
    ),
    "lists leases of others": step("Lease/LeaseLeases", le.LeaseLeasesRequest()),
    "keeps a lease of others": step("Lease/LeaseKeepAlive", le.LeaseKeepAliveRequest(ID=11)),
    "watches all keys behind its own": Step(
        WATCH, WatchRequest(create_request=BEHIND_B), WatchResponse, "ann"
    ),
    "compacts": step("KV/Compact", k.CompactionRequest(revision=1)),
    "grants a lease without a user": step("Lease/LeaseGrant", le.LeaseGrantRequest(TTL=60), NOBODY),
    "lists members without a user": step("Cluster/MemberList", cluster.MemberListRequest(), NOBODY),
    "asks for the status without a user": step(
        "Maintenance/Status", maintenance.StatusRequest(), NOBODY
    ),
    "disarms alarms without a user": step(
        "Maintenance/Alarm", maintenance.AlarmRequest(action=AlarmAction.DEACTIVATE), NOBODY
    ),
}


@pytest.fixture(scope="module")
def with_ann(start_pair) -> PairWithUsers:
    """ann writes `a` and reads `b`. `z` is attached to lease 11."""
    pair = start_pair()
    add = auth_step("UserAdd", a.AuthUserAddRequest(name="ann", password=PASSWORD))
    assert pair.both(add)[0][0] == 0
    turn_on(pair)
    for one in (
        step("Lease/LeaseGrant", le.LeaseGrantRequest(ID=11, TTL=600)),
        step("KV/Put", PutRequest(key=b"z", value=b"1", lease=11)),
        step("KV/Put", PutRequest(key=b"a", value=b"1")),
        auth_step("RoleAdd", a.AuthRoleAddRequest(name="r1")),
        auth_step("UserGrantRole", a.AuthUserGrantRoleRequest(user="ann", role="r1")),
        WRITE_A,
        permit(b"b", a.PermissionType.READ),
    ):
        petcd, etcd = pair.both(one._replace(who=ROOT))
        assert petcd == etcd and petcd[0] == 0, one
    return pair


def permit(key: bytes, kind: int) -> Step:
    permission = a.Permission(key=key, permType=kind)
    request = a.AuthRoleGrantPermissionRequest(name="r1", perm=permission)
    return auth_step("RoleGrantPermission", request)


WRITE_A = permit(b"a", a.PermissionType.WRITE)


@pytest.mark.parametrize("hole", HOLES)
def test_petcd_enforces_the_permission_checks_that_etcd_3_5_1_lacks(
    with_ann: PairWithUsers, hole: str
) -> None:
    asked = HOLES[hole]
    assert with_ann.ask(with_ann.petcd, asked) == (DENIED if asked.who else NO_USER)
    assert with_ann.ask(with_ann.etcd, asked)[0] == 0, "this etcd is not that old"


def test_a_revoked_permission_denies_later_writes_under_load(with_ann: PairWithUsers) -> None:
    """Acknowledged writes are applied and denied ones are not. All later writes are denied."""
    put = step("KV/Put", PutRequest(key=b"a", value=b"2"))
    revoke = auth_step(
        "RoleRevokePermission", a.AuthRoleRevokePermissionRequest(role="r1", key=b"a")
    )
    for peer in (with_ann.petcd, with_ann.etcd):
        version = version_of_a(with_ann, peer)
        for _ in range(ROUNDS):
            waits = [with_ann.begin(peer, put) for _ in range(5)]
            revoked = with_ann.begin(peer, revoke._replace(who=ROOT))
            waits += [with_ann.begin(peer, put) for _ in range(5)]
            assert revoked().code == 0
            assert with_ann.ask(peer, put) == DENIED
            codes = [wait()[:2] for wait in waits]
            assert set(codes) <= {(0, ""), DENIED, *OLD_REVISION}
            version += codes.count((0, ""))
            assert version_of_a(with_ann, peer) == version
            assert (
                with_ann.ask(peer, permit(b"a", a.PermissionType.WRITE)._replace(who=ROOT))[0] == 0
            )


def version_of_a(pair: PairWithUsers, peer: Peer) -> int:
    found = pair.begin(peer, step("KV/Range", RangeRequest(key=b"a"), ROOT))()
    return found.message.kvs[0].version
