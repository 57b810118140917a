"""Encoding and decoding of lease, membership, maintenance and auth requests."""

import pytest

from petcd.client import methods
from petcd.client.codecs import TEXT
from petcd.client.errors import InvalidArgument
from petcd.client.reports import Alarm, KeysHash, LeaseStatus, Member, Permission
from petcd.client.requests import cluster, leases, maintenance, users
from petcd.client.requests.view import View
from petcd.wire import auth, lease
from petcd.wire import cluster as members
from petcd.wire import maintenance as care
from petcd.wire.header import ResponseHeader

VIEW = View(TEXT, "n/")
HEADER = ResponseHeader(member_id=2, revision=9)
PEER = "http://127.0.0.1:2380"


def test_a_lease_has_the_time_that_the_server_gives_it() -> None:
    call = leases.grant(1)
    assert lease.LeaseGrantRequest.decode(call.request) == lease.LeaseGrantRequest(TTL=1)
    assert call.decode(lease.LeaseGrantResponse(ID=7, TTL=2).encode()) == (7, 2)
    with pytest.raises(InvalidArgument, match="ttl=0"):
        leases.grant(0)


def test_a_lease_shows_the_keys_of_the_namespace_only() -> None:
    call = leases.status(VIEW, 7, keys=True)
    keys = [b"n/b", b"other", b"n/a"]
    answer = lease.LeaseTimeToLiveResponse(ID=7, TTL=3, grantedTTL=10, keys=keys)
    expected = LeaseStatus(id=7, ttl=10, remaining_s=3, keys=("a", "b"))
    assert call.decode(answer.encode()) == expected
    assert call.decode(lease.LeaseTimeToLiveResponse(ID=7, TTL=-1).encode()) is None


def test_members_are_added_by_their_peer_urls() -> None:
    call = cluster.add(PEER, learner=True)
    request = members.MemberAddRequest.decode(call.request)
    assert (request.peerURLs, request.isLearner) == ([PEER], True)
    answer = members.MemberAddResponse(member=members.Member(ID=5, peerURLs=[PEER], isLearner=True))
    assert call.decode(answer.encode()) == Member(5, "", (PEER,), (), True)


@pytest.mark.parametrize("url", ["127.0.0.1:2380", "http://localhost", "http://a:1/x"])
def test_a_peer_url_that_cannot_work_is_not_sent(url: str) -> None:
    with pytest.raises(InvalidArgument, match="URL"):
        cluster.add([url])


def test_a_status_response_is_decoded() -> None:
    answer = care.StatusResponse(header=HEADER, version="3.5.1", leader=2, dbSize=5, errors=["x"])
    status = maintenance.status().decode(answer.encode())
    assert status.is_leader and (status.member_id, status.revision) == (2, 9)
    assert (status.version, status.database_bytes, status.errors) == ("3.5.1", 5, ("x",))
    nobody = maintenance.status().decode(care.StatusResponse().encode())
    assert not nobody.is_leader


def test_an_alarm_can_be_disarmed_as_it_was_read() -> None:
    raised = care.AlarmResponse(alarms=[care.AlarmMember(memberID=3, alarm=care.AlarmType.NOSPACE)])
    [alarm] = maintenance.alarms().decode(raised.encode())
    assert alarm == Alarm(3, "NOSPACE")
    sent = care.AlarmRequest.decode(maintenance.disarm(alarm).request)
    expected = care.AlarmRequest(
        action=care.AlarmAction.DEACTIVATE, memberID=3, alarm=care.AlarmType.NOSPACE
    )
    assert sent == expected


@pytest.mark.parametrize(("asked", "of"), [(0, 9), (6, 6)])
def test_a_hash_result_has_its_revision(asked: int, of: int) -> None:
    answer = care.HashKVResponse(header=HEADER, hash=1, compact_revision=4)
    result = maintenance.hash_keys(asked).decode(answer.encode())
    assert result == KeysHash(hash=1, revision=of, compact_revision=4)


@pytest.mark.parametrize(
    ("named", "shown"),
    [
        ({"key": "a"}, {"key": "a"}),
        ({"prefix": "a"}, {"prefix": "a"}),
        ({"prefix": ""}, {"prefix": ""}),
        ({"start": "a"}, {"start": "a"}),
        ({"start": "a", "end": "c"}, {"start": "a", "end": "c"}),
        # This range covers the same keys as the prefix.
        ({"start": "a", "end": "b"}, {"prefix": "a"}),
    ],
    ids=str,
)
def test_permissions_are_shown_as_they_are_granted(named, shown) -> None:
    (write,) = users.grant_permission("role", "write", **named).decode(b"")
    granted = auth.AuthRoleGrantPermissionRequest.decode(write.request).perm
    assert granted is not None
    answer = auth.AuthRoleGetResponse(perm=[granted])
    [permission] = users.permissions("role").decode(answer.encode())
    assert permission == Permission(access="write", **shown)


def test_an_unknown_access_is_rejected() -> None:
    with pytest.raises(InvalidArgument, match="read, write, readwrite"):
        users.grant_permission("role", "all", "a")  # type: ignore[arg-type]


def test_a_user_without_a_password_may_not_log_in_with_one() -> None:
    request = auth.AuthUserAddRequest.decode(users.add_user("ann", None).request)
    assert request.options == auth.UserAddOptions(no_password=True)
    request = auth.AuthUserAddRequest.decode(users.add_user("ann", "x").request)
    assert (request.password, request.options) == ("x", auth.UserAddOptions())


def test_no_password_is_shown_by_an_error() -> None:
    calls = [users.add_user("ann", "secret"), users.set_password("ann", "secret")]
    assert all("ann" in call.what and "secret" not in call.what for call in calls)
    assert {call.path for call in calls} == {methods.USER_ADD, methods.USER_CHANGE_PASSWORD}
