"""A transaction of plain puts takes a way of its own, and ends as on the general one."""

import random

import pytest

from petcd.core.member.apply import ALARM, LEASE_GRANT, TXN
from petcd.core.member.errors import NoSpace
from petcd.core.mvcc.errors import LeaseNotFound, MvccError
from petcd.core.mvcc.txn_response import TxnResult
from petcd.core.mvcc.validation import are_valid_puts, check_txn
from petcd.wire.fast.hot_txn import parse_puts
from petcd.wire.kv import PutRequest, RangeRequest, RequestOp, TxnRequest
from petcd.wire.lease import LeaseGrantRequest
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType

# With this in the branch that is not taken it is no transaction of plain puts.
UNUSED = [RequestOp(request_range=RangeRequest(key=b"k"))]


def some_puts(chance, keys):
    def put():
        lease = chance.choices((0, 1, 2, 3), (20, 4, 4, 1))[0]
        value = b"v" * chance.choice((0, 1, 300))
        return PutRequest(key=chance.choice(keys), value=value, lease=lease)

    return [RequestOp(request_put=put()) for _ in range(chance.randint(1, 5))]


def effects(rig, request):
    """All that can be seen of a transaction."""
    outcome = rig.request(TXN, request)
    store = rig.member.store
    return (
        outcome.encode(b"") if isinstance(outcome, TxnResult) else type(outcome),
        [(c.revision, c.sub, c.kv, c.prev_revision) for c in store.take_changes()],
        [sorted(rig.member.lessor.keys_if_any(lease)) for lease in (1, 2)],
        (store.revision, store.counts.txns, store.counts.puts),
    )


@pytest.mark.parametrize("seed", range(3))
def test_both_ways_have_the_same_effects(make_rig, seed):
    chance, rigs = random.Random(seed), [make_rig(quota_bytes=60_000) for _ in range(2)]
    for rig in rigs:
        for lease in (1, 2):
            rig.request(LEASE_GRANT, LeaseGrantRequest(ID=lease, TTL=60))
    outcomes = set()
    for step in range(200):
        if step == 190:
            alarm = AlarmRequest(action=AlarmAction.ACTIVATE, memberID=7, alarm=AlarmType.NOSPACE)
            for rig in rigs:
                rig.request(ALARM, alarm)
        puts = some_puts(chance, [b"k%d" % number for number in range(20)])
        short, general = TxnRequest(success=puts), TxnRequest(success=puts, failure=UNUSED)
        assert parse_puts(short.encode()) and not parse_puts(general.encode())
        seen = effects(rigs[0], short)
        assert seen == effects(rigs[1], general)
        outcomes.add(bytes if isinstance(seen[0], bytes) else seen[0])
    assert outcomes == {bytes, LeaseNotFound, NoSpace}


def test_both_ways_let_the_same_through():
    chance, verdicts = random.Random(1), set()
    for _ in range(300):
        request = TxnRequest(success=some_puts(chance, [b"", *(b"%d" % n for n in range(12))]))
        try:
            check_txn(request, 3)
            verdict = None
        except MvccError as error:
            verdict = type(error)
        verdicts.add(verdict)
        assert are_valid_puts(parse_puts(request.encode()), 3) == (verdict is None)
    assert len(verdicts) == 4


def test_a_large_transaction_has_the_same_effects_on_the_member_that_decoded_it(make_rig):
    puts = [RequestOp(request_put=PutRequest(key=b"k%d" % number)) for number in range(3_000)]
    request, proposer, other = TxnRequest(success=puts), make_rig(), make_rig()
    body = request.encode()
    proposer.member.applier.remember(1, body, TxnRequest.decode(body))
    assert effects(proposer, request) == effects(other, request)
    assert not proposer.member.applier._decoded
