"""Clients in processes that fork, as gunicorn, Celery and multiprocessing do."""

import subprocess
import sys

from petcd.client import methods
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, KeyValue, RangeResponse
from petcd.wire.watch import WatchRequest, WatchResponse

# Runs in a separate process, because the test process has threads, which do not survive a fork.
PROGRAM = """
import os, sys
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.credentials import Credentials
from petcd.client.blocking.watches import Watches
from petcd.client.endpoint import parse_endpoint
from petcd.wire.watch import WatchCreateRequest

def ask():
    return channel.unary(b"/t.T/Peer", b"", 10.0)

def values(events):
    return [event.kv.value for event in events]

credentials = Credentials(user="", password="")
channel = Channel(endpoints=[parse_endpoint(sys.argv[1])], credentials=credentials)
watch = Watches(channel).open(WatchCreateRequest(key=b"k"), values)
watched, ours = next(watch), ask()
credentials.renewing.acquire()  # as another thread may hold it
child = os.fork()
if not child:
    own, own_watched = [ask(), ask()], next(watch)
    watch.cancel()
    channel.close()
    is_new = own[0] == own[1] and not {own[0], own_watched} & {ours, watched}
    os._exit(0 if is_new and credentials.renewing.acquire(0) else 7)
assert os.waitpid(child, 0)[1] == 0, "the child has used its parent's connection or lock"
credentials.renewing.release()
assert ask() == ours, "the child has closed our connection"
channel.unary(b"/t.T/Event", b"", 10.0)
assert next(watch) == watched, "the child has ended our watch"
watch.cancel()
channel.close()
"""


def test_a_child_makes_its_own_connections_and_leaves_its_parents_alone(serve) -> None:
    streams, written = [], []

    def send_event(call) -> None:
        pair = KeyValue(key=b"k", value=call.peer.encode(), mod_revision=5)
        written.append(pair)
        header = ResponseHeader(revision=5)
        call.send(WatchResponse(header=header, events=[Event(kv=pair)]).encode())

    def watch(call) -> None:
        def on_message(body: bytes) -> None:
            if WatchRequest.decode(body).create_request is not None:
                streams.append(call)
                call.send(WatchResponse(header=ResponseHeader(revision=4), created=True).encode())
                send_event(call)

        call.on_message = on_message

    def event(call, body: bytes) -> None:
        send_event(streams[0])
        call.reply(b"")

    def read(call, body: bytes) -> None:
        call.reply(RangeResponse(kvs=written[:1], count=1).encode())

    server = serve().unary(b"/t.T/Peer", lambda call, body: call.reply(call.peer.encode()))
    server.unary(methods.RANGE, read)
    server.unary(b"/t.T/Event", event).stream(methods.WATCH, watch).start()
    subprocess.run(
        [sys.executable, "-W", "error", "-c", PROGRAM, server.endpoint.text], check=True, timeout=30
    )
