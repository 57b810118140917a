"""An embedded server's clock, compaction and `clear`."""

import statistics
import time

import pytest

import petcd
from petcd.client import methods as m
from petcd.client.errors import ClientError
from petcd.wire import auth
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmResponse, AlarmType
from tests.support.members.embedded_calls import v2


def test_advancing_the_clock_expires_leases_and_their_keys(server, connect):
    client = connect(server)
    short, long = client.grant(30), client.grant(60)
    client.put(b"a", lease=short)
    client.put(b"b", lease=long)
    server.clock.advance(29)
    assert client.keys() == [b"a", b"b"]
    server.clock.advance(2)
    assert (client.keys(), client.leases()) == ([b"b"], [long])
    server.clock.advance(3600)
    assert client.keys() == []


def test_advancing_the_clock_expires_many_leases_together(server, connect):
    client = connect(server)
    for _ in range(50):
        client.put(b"a%d" % _, lease=client.grant(10))
    server.clock.advance(10)
    assert client.keys() == []


def test_a_lease_granted_after_a_clock_advance_gets_its_full_ttl(server, connect):
    server.clock.advance(1000)
    client = connect(server)
    client.put(b"a", lease=client.grant(30))
    server.clock.advance(20)
    assert client.keys() == [b"a"]


def test_advancing_the_clock_expires_v2_nodes(server):
    assert v2(server, "/a", value="1", ttl=30)[0] == 201
    server.clock.advance(20)
    status, answer = v2(server, "/a")
    assert status == 200 and 8 <= answer["node"]["ttl"] <= 10
    server.clock.advance(11)
    assert v2(server, "/a")[0] == 404


def test_advancing_the_clock_expires_tokens(connect):
    with petcd.Server(users={"root": "secret"}) as server:
        client = connect(server, user="root", password="secret")
        token = client.channel.credentials.token
        server.clock.advance(299)
        client.put(b"a")
        assert client.channel.credentials.token == token
        server.clock.advance(301)
        client.put(b"a")
        assert client.channel.credentials.token != token


def test_advancing_the_clock_triggers_auto_compaction(connect):
    with petcd.Server(auto_compaction_retention="1h") as server:
        client = connect(server)
        first = client.put(b"a")
        last = client.put(b"a")
        server.clock.advance(3500)
        assert client.get(b"a", revision=first)
        server.clock.advance(3600)
        with pytest.raises(ClientError, match="has been compacted"):
            client.get(b"a", revision=first)
        assert client.get(b"a", revision=last)


@pytest.mark.parametrize("retention", [None, "auto", "0"])
def test_age_alone_discards_no_history_by_default(connect, retention):
    flags = {} if retention is None else {"auto_compaction_retention": retention}
    with petcd.Server(**flags) as server:
        client = connect(server)
        first = client.put(b"a")
        client.put(b"a")
        server.clock.advance(365 * 86_400)
        assert client.get(b"a", revision=first)


def test_advancing_the_clock_causes_no_election(trio, connect):
    client = connect(trio)
    leader, lease = trio.leader(), client.grant(60)
    client.put(b"a", lease=lease)
    trio.clock.advance(3600)
    assert trio.leader() == leader
    assert client.keys() == []


def test_history_can_be_compacted_now(server, connect):
    client = connect(server)
    first = client.put(b"a", b"1")
    assert client.get(b"a", revision=first) == b"1"
    last = client.put(b"a", b"2")
    assert server.compact() == last
    with pytest.raises(ClientError, match="has been compacted"):
        client.get(b"a", revision=first)
    assert server.compact() == last  # Compacting twice is not an error.


def test_clear_removes_keys_leases_users_roles_and_alarms(server, connect):
    client = connect(server)
    client.put(b"a", lease=client.grant(60))
    client.put(b"\0")
    client.put(b"\xff\xff")
    v2(server, "/dir/file", value="1", ttl=60)
    server_alarm = AlarmRequest(action=AlarmAction.ACTIVATE, memberID=1, alarm=AlarmType.NOSPACE)
    client.call(m.ALARM, server_alarm, AlarmResponse)
    client.call(m.ROLE_ADD, auth.AuthRoleAddRequest(name="root"), auth.AuthRoleAddResponse)
    user = auth.AuthUserAddRequest(name="root", password="secret")
    client.call(m.USER_ADD, user, auth.AuthUserAddResponse)
    grant = auth.AuthUserGrantRoleRequest(user="root", role="root")
    client.call(m.USER_GRANT_ROLE, grant, auth.AuthUserGrantRoleResponse)
    client.call(m.AUTH_ENABLE, auth.AuthEnableRequest(), auth.AuthEnableResponse)
    server.clear()
    assert (client.keys(), client.leases()) == ([], [])
    assert v2(server, "/")[1]["node"] == {"dir": True}
    users = client.call(m.USER_LIST, auth.AuthUserListRequest(), auth.AuthUserListResponse)
    roles = client.call(m.ROLE_LIST, auth.AuthRoleListRequest(), auth.AuthRoleListResponse)
    alarms = client.call(m.ALARM, AlarmRequest(), AlarmResponse)
    assert (users.users, roles.roles, alarms.alarms) == ([], [], [])
    client.put(b"a")


def test_clear_costs_about_as_much_as_a_few_requests(server, connect):
    client, ratios = connect(server), []
    for _ in range(100):
        began_s = time.process_time()
        for _ in range(5):
            client.put(b"a")
        written_s = time.process_time()
        server.clear()
        ratios.append((time.process_time() - written_s) / (written_s - began_s))
    # The median ignores full garbage collections, whose cost depends on earlier tests.
    assert statistics.median(ratios) < 3


def test_an_in_memory_cluster_ignores_a_file_named_ports(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "ports").write_text("the application's own file")
    with petcd.Server(members=3) as server, server.client() as client:
        assert len(client.members.list()) == 3
