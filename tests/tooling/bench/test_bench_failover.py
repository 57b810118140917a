"""The failover benchmark detects lost and repeated writes, and reports failed writes."""

from collections import Counter

from bench.failover.go_writers import Writes, violations
from petcd.wire.kv import KeyValue


def store(**versions: int) -> list[KeyValue]:
    return [KeyValue(key=key.encode(), version=version) for key, version in versions.items()]


def test_an_acknowledged_key_that_one_member_lacks_is_lost() -> None:
    assert violations({b"a", b"b"}, [store(a=1), store(a=1, b=1)]) == ({b"b"}, set())


def test_a_failed_put_may_be_applied_once_but_not_twice() -> None:
    assert violations({b"a"}, [store(a=2, once=1, twice=2)]) == (set(), {b"a", b"twice"})


def test_the_report_has_the_lost_sessions_and_the_failed_requests() -> None:
    writes = Writes({b"a"}, Counter({"get: timed out": 2}), 3, sessions=4, lost_sessions=1)
    assert writes.text() == '1 of 4 sessions lost, 2 of 3 requests failed (2 "get: timed out")'
