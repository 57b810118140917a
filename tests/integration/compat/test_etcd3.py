"""The drop-in's own behavior. tests/conformance compares the rest with python-etcd3."""

import copy
import pickle
import socket
import traceback

import pytest

import petcd
import petcd.compat.etcd3 as etcd3
from petcd.client.methods import USER_AGENT
from petcd.compat.etcd3 import connecting, messages
from testkit.ports import free_port


def test_a_login_fails_immediately_on_a_closed_port():
    options = {"user": "ann", "password": "secret", "timeout": 1}
    failed = etcd3.exceptions.ConnectionFailedError
    with etcd3.client("127.0.0.1", free_port(), **options) as client, pytest.raises(failed):
        client.get("a")


def test_a_call_fails_immediately_on_a_closed_port():
    with etcd3.client("127.0.0.1", free_port()) as client:
        for call in (lambda: client.get("a"), lambda: client.put("a", "b")):
            with pytest.raises(etcd3.exceptions.ConnectionFailedError, match="connection failed"):
                call()


@pytest.mark.parametrize(
    "options",
    [{"user": "root"}, {"password": "x"}, {"cert_key": "k"}, {"cert_cert": "c", "cert_key": "k"}],
)
def test_inconsistent_options_are_rejected(options):
    with pytest.raises(ValueError, match="given together"):
        etcd3.client(**options)


def test_a_comparison_without_an_operator_is_rejected():
    with pytest.raises(ValueError, match="op must be"):
        etcd3.Transactions().value("a").build_message()


def test_an_absent_sub_message_is_false_and_results_can_be_pickled():
    with petcd.Server() as server, etcd3.client(port=server.port) as client:
        created, updated = (client.put("a", "1", prev_kv=True) for _ in range(2))
        _, (result,) = client.transaction([], [client.transactions.delete("a")])
    assert not created.prev_kv and updated.prev_kv
    assert not result.response_put and result.response_delete_range
    assert pickle.loads(pickle.dumps(updated)) == updated


def test_a_result_is_wrapped_only_where_it_is_read_and_keeps_its_changes(monkeypatch):
    class Client(etcd3.Etcd3Client):
        def get_all_response(self):
            response = super().get_all_response()
            response.kvs.pop(0)
            response.kvs[0].value = b"changed"
            return response

    with petcd.Server() as server, Client(port=server.port) as client:
        first, second = client.put("a1", "1"), client.put("a2", "2")
        assert [value for value, _ in client.get_all()] == [b"changed"]
        monkeypatch.delitem(messages._CLASSES, "KeyValue")  # Wrapping a key would now fail.
        assert [value for value, _ in client.get_prefix("a")] == [b"1", b"2"]
        monkeypatch.undo()
    first.prev_kv.version = 7
    assert copy.deepcopy(first).prev_kv.version == 7 and not second.prev_kv


def test_a_compaction_error_can_be_pickled():
    error = pickle.loads(pickle.dumps(etcd3.exceptions.RevisionCompactedError(7)))
    assert error.compacted_revision == 7


def test_an_error_with_two_classes_can_be_pickled():
    with petcd.Server() as server, etcd3.client(port=server.port) as client:
        client.close()
        with pytest.raises(etcd3.exceptions.RpcError) as caught:
            client.get("a")
    loaded = pickle.loads(pickle.dumps(caught.value))
    assert isinstance(loaded, ValueError) and loaded.details() == caught.value.details()


def test_each_grpc_option_without_an_effect_is_logged_by_name(caplog):
    options = {"grpc.lb_policy_name": "x", "grpc.keepalive_time_ms": "1"}
    options |= {"grpc.keepalive_timeout_ms": 1000, "grpc.address_http_proxy": "127.0.0.1:1"}
    etcd3.client(grpc_options={**options, "grpc.max_send_message_length": 5}.items()).close()
    assert [record.args[0] for record in caplog.records] == list(options)


@pytest.mark.parametrize("start", ["http://a:secret", "ftp://a:secret", "http://127.0.0.1:secret/"])
def test_no_message_has_the_password_of_a_proxy(start, caplog, monkeypatch):
    monkeypatch.setenv("no_grpc_proxy", "")
    caplog.set_level("DEBUG")
    options = {"grpc.http_proxy": f"{start}@127.0.0.1:{free_port()}"}
    failed = pytest.raises(etcd3.exceptions.ConnectionFailedError)
    with etcd3.client("127.0.0.1", free_port(), grpc_options=options) as client, failed as caught:
        client.get("a")
    assert "secret" not in caplog.text + "".join(traceback.format_exception(caught.value))
    assert ("ignoring grpc.http_proxy" in caplog.text) == start.startswith("ftp")


@pytest.mark.parametrize("has_proxy", [False, True])
def test_a_request_without_a_timeout_gives_up_on_a_silent_peer(has_proxy, monkeypatch):
    monkeypatch.setenv("no_grpc_proxy", "")
    monkeypatch.setattr(connecting, "CONNECT_S", 0.1)
    for name in ("DIAL_FIRST_S", "DIAL_MAX_S"):
        monkeypatch.setattr(f"petcd.client.blocking.channel.{name}", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        options = {"grpc.http_proxy": f"http://127.0.0.1:{port}" if has_proxy else ""}
        failed = pytest.raises(etcd3.exceptions.ConnectionFailedError)
        with etcd3.client("127.0.0.1", port, grpc_options=options) as client, failed:
            client.get("a")


def test_the_authority_and_the_user_agents_reach_the_request_headers():
    names = ("default_authority", "primary_user_agent", "secondary_user_agent")
    options = [(f"grpc.{name}", name[0]) for name in names]
    with petcd.Server() as server, etcd3.client(port=server.port, grpc_options=options) as client:
        client.put("a", "1")
        headers = client._transport.channel._connected(None).engine.request_headers
        assert (headers.authority, headers.user_agent) == (b"d", b"p %b s" % USER_AGENT)


@pytest.mark.parametrize("value", ["app/1\n", "a\0b", "\udce9", b"\xe9"])
def test_an_unprintable_option_is_logged_instead_of_failing_every_request(value, caplog):
    options = dict.fromkeys(("grpc.default_authority", "grpc.primary_user_agent", "other"), value)
    with petcd.Server() as server, etcd3.client(port=server.port, grpc_options=options) as client:
        client.put("a", "1")
    assert all(f"ignoring {name}: " in caplog.text for name in options)


def test_the_keepalive_options_reach_the_connections():
    options = [("grpc.keepalive_time_ms", 60_000), ("grpc.keepalive_timeout_ms", 30_000)]
    with petcd.Server() as server, etcd3.client(port=server.port, grpc_options=options) as client:
        connection = client._transport.channel._connected(None)
        assert (connection.keepalive_s, connection.keepalive_timeout_s) == (60, 30)


@pytest.mark.parametrize(
    ("name", "call"),
    [
        ("lease", lambda client: client.put("a", "1", lease=object())),
        ("prev_kv", lambda client: client.delete("a", prev_kv="no")),
        ("limit", lambda client: client.get_all(limit="1")),
        ("ttl", lambda client: client.lease(1.5)),
        ("failure", lambda client: client.transaction([], [], ["put"])),
        ("filters", lambda client: client.watch("a", filters=[2])),
        ("callback", lambda client: client.add_watch_callback("a", None)),
        ("range_end", lambda client: client.watch_prefix("a", range_end="b")),
        ("grpc_options", lambda client: etcd3.client(grpc_options=["grpc.lb_policy_name"])),
    ],
)
def test_an_unusable_argument_is_rejected_by_name(name, call):
    rejected = pytest.raises((TypeError, ValueError), match=name)
    with etcd3.client("127.0.0.1", free_port()) as client, rejected:
        call(client)
