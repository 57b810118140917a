"""The index of the leases that unapplied entries grant or revoke."""

from types import SimpleNamespace

from petcd.core.member.apply import LEASE_GRANT, LEASE_REVOKE, PUT
from petcd.core.member.unapplied_leases import ENTRIES_MAX, REQUEST_BYTES_MAX, UnappliedLeases
from petcd.core.raft.log import Log
from petcd.core.raft.types import Entry, EntryType
from petcd.wire.fast.hot import internal_request
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest

GRANT = internal_request(1, LEASE_GRANT, LeaseGrantRequest(ID=5, TTL=9).encode())


def revoke(lease_id, size_bytes=2):
    body = LeaseRevokeRequest(ID=lease_id).encode()
    return internal_request(1, LEASE_REVOKE, body * (size_bytes // len(body)))


def indexed(*payloads, kind=EntryType.NORMAL):
    entries = [Entry(kind, 1, index, data) for index, data in enumerate(payloads, 1)]
    raft = SimpleNamespace(term=1, log=Log())
    raft.log.load(entries, len(entries), 0)
    return UnappliedLeases(raft), raft


def test_a_lease_counts_until_its_last_entry_is_applied():
    leases, raft = indexed(revoke(1), revoke(2), revoke(1), GRANT)
    for applied, expected in ((0, [1, 2, 5]), (2, [1, 5]), (3, [5]), (4, [])):
        raft.log.applied_to(applied)
        assert [each for each in range(1, 10) if leases.may_be_committed(each)] == expected
        assert not leases.may_be_revoked(5)


def test_other_and_undecodable_entries_concern_no_lease():
    assert not indexed(b"\xff", internal_request(1, PUT, b""))[0].may_be_revoked(1)
    assert not indexed(revoke(1), kind=EntryType.CONF_CHANGE)[0].may_be_revoked(1)


def test_a_padded_request_may_concern_any_lease():
    assert not indexed(revoke(1, REQUEST_BYTES_MAX))[0].may_be_revoked(2)
    assert indexed(revoke(1, REQUEST_BYTES_MAX + 2))[0].may_be_revoked(2)


def test_entries_that_are_not_examined_yet_may_concern_any_lease():
    leases, _ = indexed(*[b""] * (ENTRIES_MAX + 1))
    assert [leases.may_be_committed(1) for _ in range(2)] == [True, False]


def test_the_log_is_examined_again_in_a_new_term():
    leases, raft = indexed(revoke(1))
    assert leases.may_be_revoked(1)
    raft.term, raft.log.committed = 2, 0
    raft.log.merge([Entry(0, 2, 1, revoke(2))])
    assert leases.may_be_revoked(2) and not leases.may_be_revoked(1)
