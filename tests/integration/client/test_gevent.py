"""The blocking client under gevent: a waiting greenlet does not block the others."""

import subprocess
import sys
from importlib.util import find_spec

import pytest

from petcd.client import methods
from petcd.transport.tls.contexts import ServerTls, TlsSettings
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse
from tests.support.tls.certificates import Authority

PROGRAM = """
from gevent import monkey
monkey.patch_all()
import sys, threading
import gevent
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.leases import Leases
from petcd.client.endpoint import parse_endpoint

channel = Channel(endpoints=[parse_endpoint("localhost:" + sys.argv[1])])
leases = Leases(channel)
lease = leases.keep(7, 30)
waiting = [gevent.spawn(channel.unary, b"/t.T/Meet", b"", 20.0) for _ in range(20)]
gevent.joinall(waiting, raise_error=True)
assert {greenlet.value for greenlet in waiting} == {b"all are here"}
while lease.remaining() > 29.99:
    gevent.sleep(0.001)
assert not lease.lost
lease.stop()
channel.close()
leases.close()
assert threading.active_count() == 1, threading.enumerate()
"""


@pytest.mark.skipif(find_spec("gevent") is None, reason="gevent is not installed")
def test_greenlets_wait_side_by_side(serve) -> None:
    """The server responds only after all twenty requests have arrived."""
    here = []

    def meet(call, body: bytes) -> None:
        here.append(call)
        if len(here) == 20:
            for one in here:
                one.reply(b"all are here")

    def renew(call) -> None:
        def on_message(body: bytes) -> None:
            lease_id = LeaseKeepAliveRequest.decode(body).ID
            call.send(LeaseKeepAliveResponse(ID=lease_id, TTL=30).encode())

        call.on_message = on_message

    server = serve().unary(b"/t.T/Meet", meet).stream(methods.LEASE_KEEP_ALIVE, renew).start()
    port = str(server.address[1])
    subprocess.run([sys.executable, "-c", PROGRAM, port], check=True, timeout=30)


TLS_PROGRAM = """
from gevent import monkey
monkey.patch_all()
import sys, time
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Io
from petcd.client.dialing import DialError, connect_any
from petcd.client.endpoint import parse_endpoint
from petcd.client.tls import ClientTls

endpoints = [parse_endpoint("https://localhost:" + sys.argv[1])]
channel = Channel(endpoints=endpoints, io=Io(tls=ClientTls("h2", ca_file=sys.argv[2])))
print(channel.unary(b"/t.T/Echo", b"served", 20.0))
channel.close()
try:
    connect_any(endpoints, None, time.monotonic, ClientTls("h2", ca_file=sys.argv[3]))
except DialError as error:
    print(error)
"""


@pytest.mark.skipif(find_spec("gevent") is None, reason="gevent is not installed")
def test_servers_are_verified_with_the_ssl_module_of_gevent(serve, tmp_path) -> None:
    authority, other = Authority(tmp_path), Authority(tmp_path, "other")
    pair = authority.sign("server")
    tls = ServerTls(TlsSettings(cert_file=pair.cert, key_file=pair.key), print)
    server = serve().unary(b"/t.T/Echo", lambda call, body: call.reply(body)).start(tls)
    command = [sys.executable, "-c", TLS_PROGRAM, str(server.address[1]), authority.ca, other.ca]
    trusted, untrusted = subprocess.check_output(command, text=True, timeout=60).splitlines()
    assert trusted == "b'served'" and "certificate signed by unknown authority" in untrusted
