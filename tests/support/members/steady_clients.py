"""Clients that put without a pause while something is done to their cluster."""

import contextlib
import threading
import time
from collections.abc import Callable

from petcd.client.blocking.channel import Channel
from petcd.client.errors import ClientError
from petcd.wire.kv import PutRequest
from testkit.ports import free_port

PUT = b"/etcdserverpb.KV/Put"
TIMEOUT_S = 30.0


class Clients:
    """Threads that put without a pause; what fails is kept."""

    def __init__(self) -> None:
        self.faults: list[str] = []
        self.puts: dict[str, int] = {}
        self._over = threading.Event()
        self._threads: list[threading.Thread] = []

    def begin(self, name: str, connect: Callable[[], Channel], *, keeps: bool) -> None:
        """One that `keeps` its first connection, or makes a new one for every put."""
        self.puts[name] = 0
        work = self._put_on_one if keeps else self._put_on_new_ones
        self._threads.append(threading.Thread(target=work, args=(name, connect), daemon=True))
        self._threads[-1].start()

    def _put_on_one(self, name: str, connect: Callable[[], Channel]) -> None:
        with contextlib.closing(connect()) as channel:
            while self._put(name, channel):
                pass

    def _put_on_new_ones(self, name: str, connect: Callable[[], Channel]) -> None:
        while True:
            with contextlib.closing(connect()) as channel:
                if not self._put(name, channel):
                    return

    def _put(self, name: str, channel: Channel) -> bool:
        """Send a put, and return whether to continue."""
        try:
            channel.unary(PUT, PutRequest(key=name.encode(), value=b"1").encode(), TIMEOUT_S)
        except ClientError as error:
            self.faults.append(f"{name}: {error!r}")
            return False
        self.puts[name] += 1
        return not self._over.wait(0.05)

    def all_put(self) -> None:
        """Return when each has put twice from now on: one of them began after this call."""
        before, until = dict(self.puts), time.monotonic() + TIMEOUT_S
        while any(count < before[name] + 2 for name, count in self.puts.items()):
            assert not self.faults and time.monotonic() < until, (self.faults, self.puts)
            time.sleep(0.005)

    def end(self) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join(TIMEOUT_S)


def spaced_ports(count: int) -> list[int]:
    """Some whose next ones are free too."""
    return [free_port(row=2) for _ in range(count)]
