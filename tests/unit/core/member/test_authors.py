"""Each revision has the time and the user of its Raft entry, or says that they are unknown."""

import random

import pytest

from petcd.base.steps import finish
from petcd.core.member.apply import COMPACTION, DELETE_RANGE, LEASE_GRANT, LEASE_REVOKE, PUT, TXN
from petcd.core.member.author_runs import AuthorRuns
from petcd.core.mvcc import authors, key_changes
from petcd.wire.auth import AuthUserAddRequest, UserAddOptions
from petcd.wire.fast.hot import internal_request
from petcd.wire.history import ChangesRequest
from petcd.wire.kv import CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.stamp import OWN_MARK, encode_stamp
from tests.unit.core.member.conftest import Rig

UNKNOWN = (0, None)


def entry(field, message, time_ms, user="", mark=b"", auth_revision=0):
    stamp = encode_stamp(bytes(16), time_ms) if time_ms else b""
    return internal_request(1, field, message.encode(), user, auth_revision) + mark + stamp


def write(rig, *entries):
    rig.member.propose(list(entries))
    rig.settle()
    return rig.member.store.revision


def put(key, time_ms, value=b"v", **fields):
    return entry(PUT, PutRequest(key=key, value=value, **fields), time_ms)


def compact(rig):
    write(rig, entry(COMPACTION, CompactionRequest(revision=rig.member.store.revision), 1))
    finish(rig.member.store.compaction_steps())


def blocks(rig):
    return list(rig.backend.scan(b"meta", authors.AUTHORS, authors.AUTHORS_END))


def listed(rig, key=b"\0", range_end=b"\0"):
    request, found = ChangesRequest(key=key, range_end=range_end), []
    while True:
        page = finish(rig.member.store.changes_steps(request))
        found += page.changes
        request.revision, request.sub_end = page.next_revision, page.next_sub_end
        if not page.next_revision:
            return found


@pytest.fixture
def secure():
    rig = Rig()
    users = rig.member.applier.users
    users.add_role("root")
    for name in ("root", "ann", "x" * 255):
        users.add_user(AuthUserAddRequest(name=name, options=UserAddOptions(no_password=True)))
        users.grant_role(name, "root")
    users.enable()
    return rig


def signed(rig, field, message, time_ms, user, mark=b""):
    return entry(field, message, time_ms, user, mark, rig.member.applier.users.revision)


def test_users_that_share_a_stamp_each_get_their_own_revisions(secure):
    names = ["ann", "ann", "root", "nobody", "ann", "x" * 255]
    write(secure, *(signed(secure, PUT, PutRequest(key=b"k"), 5, name) for name in names))
    write(secure, signed(secure, PUT, PutRequest(key=b"k"), 0, "ann"))  # as etcd proposes it
    assert [authors.author_of(secure.backend, revision) for revision in range(1, 9)] == [
        *(UNKNOWN, (5, "ann"), (5, "ann"), (5, "root"), (5, "ann"), (5, None), (0, "ann"), UNKNOWN)
    ]


def test_an_expiry_is_not_attributed_to_root(secure):
    revocations = []
    # The time 0 stands for etcd, which writes no stamp. petcd 0.7.0 marks a client's revocation.
    origins = (7, OWN_MARK), (7, b""), (0, b""), (7, b"\xf0\x7f\x02"), (7, OWN_MARK)
    for lease, (time_ms, mark) in enumerate(origins, 1):
        write(secure, signed(secure, LEASE_GRANT, LeaseGrantRequest(ID=lease, TTL=9), 1, "root"))
        write(secure, signed(secure, PUT, PutRequest(key=b"%d" % lease, lease=lease), 1, "root"))
        request = LeaseRevokeRequest(ID=lease)
        revocations.append(signed(secure, LEASE_REVOKE, request, time_ms, "root", mark))
    last = write(secure, *revocations, signed(secure, PUT, PutRequest(key=b"k"), 7, "root"))
    users = [authors.author_of(secure.backend, n)[1] for n in range(last - 5, last + 1)]
    assert users == ["", "root", None, "root", "", "root"]


def test_a_value_that_looks_like_a_stamp_gives_no_time():
    rig = Rig()
    request = PutRequest(key=b"k", value=encode_stamp(bytes(16), 9)).encode()
    revision = write(rig, bytes([PUT << 3 | 2, len(request)]) + request)
    assert authors.author_of(rig.backend, revision) == (0, "")


def test_the_rows_do_not_depend_on_batches_steps_or_crashes():
    puts = [RequestOp(request_put=PutRequest(key=b"%d" % n)) for n in range(9)]
    entries = [put(b"k", 1 + n // 7) for n in range(70)]
    entries[33] = entry(TXN, TxnRequest(success=puts), 99)
    whole, single = Rig(), Rig()
    write(whole, *entries)
    single.member.applier.step_work = 1
    for number, each in enumerate(entries):
        write(single, each)
        if number in (40, 50):
            single.restart(committed=number == 40)
    assert blocks(whole) == blocks(single) and len(blocks(whole)) == 3
    assert authors.author_of(single.backend, 35) == (99, "")


def test_revisions_that_another_release_applies_are_unknown(monkeypatch):
    rig = Rig()
    write(rig, put(b"k", 5))
    with monkeypatch.context() as patch:
        patch.setattr(AuthorRuns, "begin_entry", lambda *_: None)
        write(rig, put(b"k", 5))
    write(rig, put(b"k", 5))
    assert [(each.time_ms, each.is_user_known) for each in listed(rig)] == [
        *((5, True), (0, False), (5, True))
    ]


def test_a_revision_that_is_used_again_loses_its_old_author():
    rig = Rig()
    authors.record(rig.backend, 2, 9, authors.encode_author(1, "gone"))
    authors.record(rig.backend, 4, 4, authors.encode_author(2, "new"))
    found = [authors.author_of(rig.backend, revision) for revision in (3, 4, 5)]
    assert found == [(1, "gone"), (2, "new"), UNKNOWN]


def test_a_compaction_keeps_only_the_authors_of_the_remaining_rows():
    rig = Rig()
    for _ in range(2):  # The first pass after loading checks every block.
        kept = write(rig, put(b"kept", 3))
        last = write(rig, *(put(b"busy", 4 + n) for n in range(200)))
        compact(rig)
        assert [key for key, _ in blocks(rig)] == [authors.block_key(n) for n in (kept, last)]
        assert [(each.kv.key, each.time_ms) for each in listed(rig)] == [
            *((b"busy", 203), (b"kept", 3))
        ]


@pytest.mark.parametrize("seed", range(5))
def test_the_pages_list_every_change_once(seed, monkeypatch):
    monkeypatch.setattr(key_changes, "PAGE_CHANGES", 3)
    rig, chance, values, expected = Rig(), random.Random(seed), {}, []
    for time_ms in range(1, 60):
        keys = sorted(chance.sample([b"a", b"b", b"c", b"d", b"e"], chance.randint(1, 5)))
        operations = []
        for key in keys:
            value = None if key in values and chance.random() < 0.3 else b"%d" % time_ms
            expected.append((key, value, values.pop(key, None), time_ms))
            if value is None:
                operations.append(RequestOp(request_delete_range=DeleteRangeRequest(key=key)))
            else:
                operations.append(RequestOp(request_put=PutRequest(key=key, value=value)))
                values[key] = value
        write(rig, entry(TXN, TxnRequest(success=operations), time_ms))
    write(rig, entry(DELETE_RANGE, DeleteRangeRequest(key=b"absent"), 99))
    assert [
        (each.kv.key, each.kv.value or None, each.prev_kv and each.prev_kv.value, each.time_ms)
        for each in listed(rig, b"b", b"e")
    ] == [change for change in reversed(expected) if b"b" <= change[0] < b"e"]
