"""A resolver whose results the test provides."""

import asyncio
import socket
from collections.abc import Sequence

from petcd.transport.name_lookups import HostAddress


class FakeNames:
    """For `NameLookups`; `asked` are the names, `running` their last look-ups."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.running: dict[str, asyncio.Future[Sequence[HostAddress]]] = {}

    def look_up(self, host: str) -> asyncio.Future[Sequence[HostAddress]]:
        self.asked.append(host)
        self.running[host] = asyncio.get_running_loop().create_future()
        return self.running[host]

    def answer(self, host: str, *ips: str) -> None:
        self.running[host].set_result([HostAddress(socket.AF_INET, ip) for ip in ips])


class KnownNames:
    """For `NameLookups`: names that are found from a time of the loop on."""

    def __init__(self, **since: tuple[str, float]) -> None:
        """host = (address, seconds)"""
        self._since = since

    def look_up(self, host: str) -> asyncio.Future[Sequence[HostAddress]]:
        loop = asyncio.get_running_loop()
        answer = loop.create_future()
        ip, since_s = self._since.get(host, ("", float("inf")))
        if loop.time() >= since_s:
            answer.set_result([HostAddress(socket.AF_INET, ip)])
        else:
            answer.set_exception(socket.gaierror(-2, "Name or service not known"))
        return answer
