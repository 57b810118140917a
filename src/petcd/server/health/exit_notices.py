"""A member that exits or cannot start tells its peers why, since nobody can ask it afterwards.

A notice only selects the finding and the advice for a member that does not respond. No member acts
on it. Its lines are the `Fault`, the sender's peer URLs, and the error.
"""

import asyncio
import shutil
import threading
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from petcd.base.data_faults import Fault, fault_in
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.observability.conditions import shareable
from petcd.server.observability.member_state import Connectivity
from petcd.server.start.initial_cluster import initial_peer_urls
from petcd.server.start.repair import peer_urls_on_join_hosts
from petcd.transport.http1.client import HttpClient, Response
from petcd.transport.tls.contexts import ClientTls, TlsError

EXIT_PATH = "/petcd/exit"
SEND_S = 2.0
SEND_WHILE_SERVING_S = 0.3  # Clients and peers fail over only when the connections close.
FULL_BYTES = 1 << 20
CHECK_S = 0.1  # A member that has been connected for longer must not keep an earlier notice.
EXIT_S = 10.0  # If the peer stays connected for this long, a second process has sent the notice.
_BODY_BYTES_MAX = 4096
_ERROR = "error: "


def announce_exit(
    config: ServerConfig, error: str, peer_urls: Iterable[str] = (), wait_s: float = SEND_S
) -> None:
    """Send a notice to `peer_urls`, or else to the peers that the settings name.

    etcd exits immediately after a failed write, so that it acknowledges nothing that its disk may
    lack. This function keeps that guarantee: it blocks the event loop, for at most `wait_s`. Other
    threads only finish the work that they already have, and cannot respond to anyone.
    """
    with suppress(RuntimeError, ValueError):  # The process may be unable to start a thread.
        urls = {*peer_urls} or initial_peer_urls(config) | peer_urls_on_join_hosts(config)
        thread = threading.Thread(
            target=lambda: asyncio.run(_send(config, urls, error)), daemon=True
        )
        thread.start()
        thread.join(wait_s)


async def _send(config: ServerConfig, urls: set[str], error: str) -> None:
    fault, own = fault_in(error) or Fault.OTHER, config.initial_advertise_peer_urls
    with suppress(OSError):  # LMDB reports a partial write to a full disk as an I/O error.
        if fault == Fault.DISK_FAILED and shutil.disk_usage(config.data_dir).free < FULL_BYTES:
            fault = Fault.DISK_FULL
    body = "\n".join((fault, *own, _ERROR + " ".join(shareable(error).split()))).encode()
    # The peer certificate may be the cause. The client ports then accept the notice from root.
    for tls, verify, targets in (
        (config.peer_client_tls, not config.peer_auto_tls, urls - set(own)),
        (
            config.join.tls,
            config.join.verify,
            {*config.join.urls} - {*config.advertise_client_urls},
        ),
    ):
        with suppress(TlsError):
            client = HttpClient(SEND_S, ClientTls(tls, lambda why: None, verify=verify))
            posts = (client.fetch(url, "POST", EXIT_PATH, body=body) for url in targets)
            results = await asyncio.gather(*posts, return_exceptions=True)
            await client.close()
            if any(isinstance(each, Response) and each.status != 403 for each in results):
                return


class Notice(NamedTuple):
    """Why a peer has exited, and since when it had been connected."""

    fault: str = ""
    error: str = ""
    connected_s: float | None = None
    received_s: float = 0.0


class ExitNotices:
    """The last notice of each peer in `by_id`, until that peer has connected again."""

    def __init__(self, engine: Engine, network: Connectivity) -> None:
        self.by_id: dict[int, Notice] = {}
        self._membership, self._network = engine.member.membership, network
        self._loop = engine.context.environment.loop

    def record(self, body: bytes) -> None:
        """Record a notice, unless it is malformed or names no member."""
        fault, *lines = body[:_BODY_BYTES_MAX].decode(errors="replace").split("\n")
        error = next((each[len(_ERROR) :] for each in lines if each.startswith(_ERROR)), "")
        for peer in self._membership.members() if fault in list(Fault) else ():
            if not set(lines).isdisjoint(peer.peer_urls):
                if peer.id not in self.by_id:
                    self._loop.call_later(CHECK_S, self._expire, peer.id)
                connected_s = self._network.active_since_s(peer.id)
                self.by_id[peer.id] = Notice(fault, error, connected_s, self._loop.time())

    def _expire(self, member_id: int) -> None:
        notice, connected_s = self.by_id[member_id], self._network.active_since_s(member_id)
        is_new = connected_s != notice.connected_s or self._loop.time() > notice.received_s + EXIT_S
        if (connected_s is not None and is_new) or self._membership.get(member_id) is None:
            del self.by_id[member_id]
        else:
            self._loop.call_later(CHECK_S, self._expire, member_id)
