"""A member that exits or cannot start tells its peers why, since nobody can ask it afterwards.

A notice only selects the finding and the advice for a member that does not respond. No member acts
on it. Its lines are the kind of the `Fault`, the sender's peer URLs, and then fields such as
"error: ...".
"""

import asyncio
import os
import shutil
import threading
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from petcd.base.data_faults import Fault
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.observability.conditions import shareable
from petcd.server.observability.member_state import Connectivity
from petcd.server.process.needed_files import is_data_denied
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


def announce_exit(
    config: ServerConfig,
    error: str,
    fault: Fault = Fault.OTHER,
    peer_urls: Iterable[str] = (),
    wait_s: float = SEND_S,
) -> None:
    """Send a notice to `peer_urls`, or else to the peers that the settings name.

    etcd exits immediately after a failed write, so that it acknowledges nothing that its disk may
    lack. This function keeps that guarantee: it blocks the event loop, for at most `wait_s`. Other
    threads only finish the work that they already have, and cannot respond to anyone.
    """
    with suppress(RuntimeError, ValueError):  # The process may be unable to start a thread.
        urls = {*peer_urls} or initial_peer_urls(config) | peer_urls_on_join_hosts(config)
        thread = threading.Thread(
            target=lambda: asyncio.run(_send(config, urls, notice_of(config, error, fault))),
            daemon=True,
        )
        thread.start()
        thread.join(wait_s)


def notice_of(config: ServerConfig, error: str, fault: Fault) -> bytes:
    """Return the body of this member's notice. Blocks."""
    denied_dir = ""
    with suppress(OSError):  # LMDB's errors have no error number.
        denied_dir = os.path.abspath(config.data_dir) if is_data_denied(config) else ""
        is_unexplained = fault in (Fault.DISK_FAILED, Fault.OTHER)
        if is_unexplained and shutil.disk_usage(config.data_dir).free < FULL_BYTES:
            fault = Fault.DISK_FULL
    fields = {"case": fault, "denied": denied_dir, "error": error}
    lines = [f"{name}: {' '.join(shareable(text).split())}" for name, text in fields.items()]
    return "\n".join((fault.kind, *config.initial_advertise_peer_urls, *lines)).encode()


async def _send(config: ServerConfig, urls: set[str], body: bytes) -> None:
    own = config.initial_advertise_peer_urls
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
    case: str = ""
    denied_dir: str = ""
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
        fields = dict(line.split(": ", 1) for line in lines if ": " in line)
        case, denied_dir, error = (fields.get(name, "") for name in ("case", "denied", "error"))
        for peer in self._membership.members() if fault in list(Fault) else ():
            if not set(lines).isdisjoint(peer.peer_urls):
                if peer.id not in self.by_id:
                    self._loop.call_later(CHECK_S, self._expire, peer.id)
                connected_s = self._network.active_since_s(peer.id)
                self.by_id[peer.id] = Notice(
                    fault, case, denied_dir, error, connected_s, self._loop.time()
                )

    def _expire(self, member_id: int) -> None:
        notice, connected_s = self.by_id[member_id], self._network.active_since_s(member_id)
        is_new = connected_s != notice.connected_s or self._loop.time() > notice.received_s + EXIT_S
        if (connected_s is not None and is_new) or self._membership.get(member_id) is None:
            del self.by_id[member_id]
        else:
            self._loop.call_later(CHECK_S, self._expire, member_id)
