"""Keeping a lease alive."""

import pytest

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.blocking.renewer import renew, renew_once
from petcd.client.renewal_session import RenewalSession
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse


def test_a_renewal_is_due_immediately_and_then_after_a_third_of_the_ttl() -> None:
    """Counting from the send time means the client never sees the expiry later than the server."""
    session = RenewalSession(lease_id=7, now=100.0, ttl_s=3.0)
    assert (session.due, session.deadline) == (100.0, 103.0)
    assert LeaseKeepAliveRequest.decode(session.request(100.5)).ID == 7
    session.received(LeaseKeepAliveResponse(ID=7, TTL=30), 100.5)
    assert (session.due, session.deadline) == (110.5, 130.5)


def test_a_lease_that_is_gone_is_not_alive() -> None:
    session = RenewalSession(lease_id=7, now=0.0, ttl_s=3.0)
    session.received(LeaseKeepAliveResponse(ID=7, TTL=0), 0.0)
    assert not session.alive


def lease_server(*ttls: int | tuple[int, str]):
    """Respond to each renewal with the next TTL, or close the stream with the next status."""
    given = list(ttls)

    def handler(call) -> None:
        def on_message(body: bytes) -> None:
            lease_id = LeaseKeepAliveRequest.decode(body).ID
            ttl = given.pop(0)
            if isinstance(ttl, tuple):
                call.finish(*ttl)
            else:
                call.send(LeaseKeepAliveResponse(ID=lease_id, TTL=ttl).encode())

        call.on_message = on_message

    return handler


def test_a_single_renewal_returns_its_response(serve, open_channel) -> None:
    server = serve().stream(methods.LEASE_KEEP_ALIVE, lease_server(30)).start()
    assert renew_once(open_channel(server), 7) == LeaseKeepAliveResponse(ID=7, TTL=30)


def test_one_renewal_survives_a_broken_stream(serve, open_channel) -> None:
    server = serve().stream(methods.LEASE_KEEP_ALIVE, lease_server((14, "moving"), 30)).start()
    assert renew_once(open_channel(server), 7).TTL == 30


def test_a_single_renewal_of_a_missing_lease_raises_not_found(serve, open_channel) -> None:
    server = serve().stream(methods.LEASE_KEEP_ALIVE, lease_server(0)).start()
    with pytest.raises(e.NotFound, match="requested lease not found"):
        renew_once(open_channel(server), 7)


def test_a_rejected_renewal_raises(serve, open_channel) -> None:
    server = serve().stream(methods.LEASE_KEEP_ALIVE, lease_server((7, "denied"))).start()
    with pytest.raises(e.PermissionDenied):
        renew_once(open_channel(server), 7)


def test_without_a_leader_renewing_ends(serve, open_channel) -> None:
    server = serve().stream(methods.LEASE_KEEP_ALIVE, lease_server((14, e.NO_LEADER))).start()
    assert list(renew(open_channel(server), 7)) == []
