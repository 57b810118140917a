"""Reference counting frees every connection and call, however it ends.

The members run with the cycle collector off. The tables of connections are in `faults.leaks`.
"""

import json
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from faults.leaks.calls import store_data
from faults.leaks.cluster import enable_authentication, running_members
from faults.leaks.connections import CONNECTIONS, complete, reset, run_call
from faults.leaks.protocols import HTTP1
from tests.support.members import uncollected_member

# Classes that have no instance while no client is connected.
PER_CLIENT = {
    *("Call", "JsonCall", "JsonStream", "EventStream", "Http2Exchange", "Http2ServerEngine"),
    *("WatchStream", "V2Watch", "ExportReader"),
}
# uvloop creates this cycle if a peer resets an outgoing connection before its TLS handshake starts.
# The socket is closed, and petcd never gets a reference to either object.
INSIDE_UVLOOP = {"SSLProtocol -> _SSLProtocolTransport"}


def reports(members) -> list[dict]:
    paths = [member.folder / uncollected_member.REPORT for member in members]
    for member, path in zip(members, paths, strict=True):
        path.unlink(missing_ok=True)
        member.process.send_signal(signal.SIGUSR1)
    for member, path in zip(members, paths, strict=True):
        while not path.exists():
            assert member.process.poll() is None, member.log()
            time.sleep(0.005)
    return [json.loads(path.read_text()) for path in paths]


def assert_no_cycles(members) -> set[str]:
    """Returns the names of the classes that have instances."""
    found = reports(members)
    cycles = {cycle for report in found for cycle in report["cycles"]} - INSIDE_UVLOOP
    assert not cycles, "\n".join(sorted(cycles))
    return {name for report in found for name in report["live"]}


@pytest.fixture(scope="module", params=["audited", "anonymous"])
def members(request):
    is_audited = request.param == "audited"
    program = [sys.executable, uncollected_member.__file__]
    with running_members(program, is_audited=is_audited) as members:
        store_data(members[0])
        if is_audited:
            enable_authentication(members)
        reports(members)  # discards the garbage of the startup
        yield members


@pytest.mark.parametrize("kind", CONNECTIONS)
def test_a_closed_connection_leaves_no_reference_cycle(members, kind):
    variants, offset = CONNECTIONS[kind], list(CONNECTIONS).index(kind)
    with ThreadPoolExecutor(8) as pool:
        connections = [
            pool.submit(variants[number % len(variants)], members[(number + offset) % len(members)])
            for number in range(max(len(variants), len(members)))
        ]
    for connection in connections:
        connection.result()
    assert_no_cycles(members)


def test_no_ended_call_stays_reachable(members):
    deadline = time.monotonic() + 15
    while left := assert_no_cycles(members) & PER_CLIENT:
        assert time.monotonic() < deadline, left
        members[0].post("kv/put", key="key")  # Raft cycles remove ended streams from the gate.
        time.sleep(0.2)


def test_lost_and_refused_peer_connections_leave_no_reference_cycle(members):
    *others, restarted = members
    for member in others:  # opens a pooled connection to each peer
        run_call("console members", HTTP1, complete, member)
    restarted.process.send_signal(signal.SIGSTOP)
    for member, pause_s in zip(others, (1.5, 0.2), strict=True):
        run_call("console members", HTTP1, reset, member)
        time.sleep(pause_s)  # The first member's request times out, and the second's is cut off.
    restarted.kill()
    restarted.spawn()
    restarted.wait_until_ready()
    reports([restarted])
    assert_no_cycles(others)
