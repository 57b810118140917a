"""Fault injection in embedded servers."""

import socket
import time

import pytest

import petcd
from petcd.client import methods as m
from petcd.client.errors import ClientError, DeadlineExceeded
from petcd.embedded.errors import ServerError
from petcd.wire.cluster import (
    MemberListRequest,
    MemberListResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
)


def endpoint_of(server, member):
    return server.endpoints[server.members.index(member)]


def test_a_killed_server_is_unreachable_and_restarts_with_its_data(server, connect):
    client = connect(server)
    client.put(b"a", b"1")
    port = server.port
    server.kill()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))
    with pytest.raises(ServerError, match="a majority must be running"):
        server.compact()
    server.restart()
    assert client.get(b"a") == b"1"


def test_a_paused_server_responds_after_it_is_resumed(server, connect):
    client = connect(server)
    client.put(b"a", b"1")
    server.pause()
    with pytest.raises(DeadlineExceeded):
        client.put(b"a", b"2", timeout_s=0.1)
    with pytest.raises(DeadlineExceeded):
        connect(server).get(b"a", timeout_s=0.1)
    server.resume()
    client.put(b"b", b"3")
    assert client.get(b"b") == b"3"


def test_a_slow_disk_delays_syncs_by_the_given_time(server, connect):
    client = connect(server)
    server.slow_disk(0.1)
    began_s = time.monotonic()
    client.put(b"a")
    assert time.monotonic() - began_s >= 0.1
    server.slow_disk(0)
    client.put(b"a")
    assert time.monotonic() - began_s < 5


def test_the_cluster_stays_available_when_the_leader_is_killed(trio, connect):
    client = connect(trio)
    client.put(b"a", b"1")
    gone = trio.leader()
    trio.kill(gone)
    assert trio.leader() != gone
    client.put(b"b", b"2")
    trio.restart(gone)
    assert connect(endpoint_of(trio, gone)).keys() == [b"a", b"b"]


def test_a_partitioned_leader_takes_no_writes_until_it_is_healed(trio, connect):
    cut = trio.leader()
    alone = connect(endpoint_of(trio, cut))
    trio.partition(cut)
    assert trio.leader() != cut
    others = [endpoint_of(trio, name) for name in trio.members if name != cut]
    connect(*others).put(b"a", b"1")
    with pytest.raises(ClientError):
        alone.put(b"b", timeout_s=0.2)
    assert alone.get(b"a", serializable=True) is None
    trio.heal()
    assert alone.get(b"a") == b"1"


def test_a_paused_leader_is_replaced(trio, connect):
    connect(trio).put(b"a", b"1")
    paused = trio.leader()
    trio.pause(paused)
    assert trio.leader() != paused
    trio.resume(paused)
    assert connect(endpoint_of(trio, paused)).get(b"a") == b"1"


def test_members_start_one_after_another(trio, connect):
    connect(trio).put(b"a", b"1")
    trio.kill()
    first, second, third = trio.members
    trio.restart(first)  # One member is not a quorum.
    with pytest.raises(ServerError, match="a majority must be running and connected"):
        trio.leader()
    trio.restart(second)
    assert connect(endpoint_of(trio, second)).get(b"a") == b"1"
    trio.restart(third)


def test_clearing_undoes_all_faults(trio, connect):
    connect(trio).put(b"a")
    first, second, third = trio.members
    trio.pause(first)
    trio.partition(second)
    trio.kill(third)
    trio.clear()
    for endpoint in trio.endpoints:
        assert connect(endpoint).keys() == []


def test_an_unknown_member_is_named_in_the_error(trio):
    with pytest.raises(ServerError, match="no member 'm4'; the members are m1, m2, m3"):
        trio.kill("m4")


@pytest.mark.parametrize("on_disk", [False, True])
def test_a_member_that_was_away_for_long_gets_a_snapshot(connect, tmp_path, caplog, on_disk):
    caplog.set_level("INFO", "petcd")
    settings = {"snapshot_count": 10, "snapshot_catchup_entries": 5, "unsafe_no_fsync": True}
    with petcd.Server(members=3, data_dir=tmp_path if on_disk else None, **settings) as server:
        away = next(name for name in server.members if name != server.leader())
        server.kill(away)
        client = connect(server)
        for number in range(30):
            client.put(b"%d" % number)
        server.restart(away)
        assert len(connect(endpoint_of(server, away)).keys()) == 30
        assert f"{away}: installed a snapshot" in caplog.text


def test_a_removed_member_stops(connect, caplog):
    with petcd.Server(members=3, strict_reconfig_check=False) as server:
        client = connect(endpoint_of(server, server.leader()))
        listed = client.call(m.MEMBER_LIST, MemberListRequest(), MemberListResponse).members
        other = next(member for member in listed if member.name != server.leader())
        request = MemberRemoveRequest(ID=other.ID)
        client.call(m.MEMBER_REMOVE, request, MemberRemoveResponse)
        client.put(b"a")
        with pytest.raises(ClientError):
            while True:
                connect(endpoint_of(server, other.name)).get(b"a", timeout_s=3)
        assert (
            f"{other.name}: a member has exited error=was removed from the cluster" in caplog.text
        )
        with pytest.raises(ServerError, match="permanently removed"):
            server.clear()


def test_a_fatal_member_error_does_not_exit_the_application(connect):
    with petcd.Server() as server:
        connect(server).put(b"a")
        guest = server._members_on_loop._members["default"]._guest
        server._loop.call_soon_threadsafe(guest.die, OSError("the disk is gone"))
        with pytest.raises(ServerError, match="default failed: the disk is gone"):
            server.leader()
        server.restart()
        assert connect(server).get(b"a") == b"x"
