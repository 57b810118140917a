"""Loopback endpoints with an adjustable round-trip time."""

import asyncio
import random
import threading

from testkit.ports import free_ports
from testkit.proxy import Link, Network, Proxy


class SlowLink:
    """Forwards each of `ports` to one of the `targets`, from its own thread."""

    def __init__(self, *targets: int) -> None:
        self.ports = free_ports(len(targets))
        self.endpoints = [f"127.0.0.1:{port}" for port in self.ports]
        self._link = Link()
        self._network = Network(random.Random(0), self._link)
        self._loop = asyncio.new_event_loop()
        for port, target in zip(self.ports, targets, strict=True):
            self._loop.run_until_complete(Proxy(self._network, "", port, target).start())
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def set_round_trip(self, seconds: float) -> None:
        self._link.delay_s = seconds / 2

    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.run_until_complete(self._network.close())
        self._loop.close()
