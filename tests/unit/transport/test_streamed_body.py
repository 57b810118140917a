"""A long HTTP body goes out in portions, as fast as its client takes them."""

from types import SimpleNamespace

from petcd.base.scheduler import Scheduler
from petcd.transport.streamed_body import PORTION_BYTES, StreamedBody


class Client:
    """A responder whose client takes bytes only when a test says so."""

    def __init__(self) -> None:
        self.due = []
        loop = SimpleNamespace(call_later=lambda delay_s, callback: self.due.append(callback))
        self.share = Scheduler(loop, lambda: 0.0).new_share()
        self.closed = self.cancelled = self.ended = False
        self.on_drain = None
        self.waiting = bytearray()
        self.taken = bytearray()

    @property
    def queued_bytes(self) -> int:
        return len(self.waiting)

    def start(self, status, headers) -> None: ...

    def write(self, data) -> None:
        assert not self.closed
        self.waiting += data

    def end(self) -> None:
        self.closed = self.ended = True

    def cut(self) -> None:
        self.closed = self.cancelled = True
        self.share.caller_left()

    def run(self) -> None:
        while self.due:
            self.due.pop(0)()

    def take(self) -> None:
        self.taken += self.waiting
        self.waiting.clear()
        self.on_drain()
        self.run()


def send(client, parts):
    body = StreamedBody(client, parts)
    body.send(200, [], body.portions())
    client.run()
    return body


def test_a_long_body_waits_for_its_client():
    client = Client()
    parts = [b"%d" % (number % 10) * 10_000 for number in range(300)]
    body = send(client, parts)
    while not client.ended:
        assert client.queued_bytes < PORTION_BYTES + 10_000
        assert body.queued_bytes == 3_000_000 - len(client.taken)
        client.take()
    assert client.taken + client.waiting == b"".join(parts)


def test_an_aborted_body_is_freed_and_not_completed():
    client = Client()
    body = send(client, [b"x" * 100_000] * 30)
    client.cut()
    client.run()
    assert (body.untaken_bytes, client.ended) == (0, False)
